//! Claims a topic's items for a consumer group.

use {
    super::{check_name, members, topic},
    crate::{
        api::leases::{self, Lease},
        caller::Context,
        dispatch::Reply,
        json::number,
        problem::Problem,
        request::Request,
        routes::{GROUP_START, MAX_ATTEMPTS, WAIT},
    },
    mosaik::{
        dynamic::Value,
        topics::{Start, Worker},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::time::Instant,
};

const MAX_IDLE_WORKERS: usize = 64;
const DEFAULT_ATTEMPTS: u64 = 10;

pub(crate) async fn claim(request: &Request) -> Result<Reply, Problem> {
    let (context, params) = (&request.context, &request.params);
    let (name, group) = (&request.names[0], &request.names[1]);
    check_name("consumer group", group)?;
    let (wait, length) = (
        params.millis(&WAIT).unwrap_or_default(),
        leases::length(request),
    );
    // A topic remembers a limited number of sessions, so requests reuse their workers.
    let kind = if wait.is_zero() {
        "polling workers"
    } else {
        "waiting workers"
    };
    let opening = async { Ok((Mutex::<Vec<Worker<Value>>>::default(), false)) };
    let idle = context.handle(kind, &[name, group], opening).await?;
    let reused = idle.lock().pop();
    let worker = if let Some(worker) = reused {
        worker
    } else {
        context.caller.count_lookup()?;
        let start = if params.get(&GROUP_START) == Some("now") {
            Start::Now
        } else {
            Start::First
        };
        let worker = topic(context, name)?.worker(group).start(start);
        if wait.is_zero() {
            worker.until_empty()
        } else {
            worker
        }
    };
    let attempts = params.integer(&MAX_ATTEMPTS).unwrap_or(DEFAULT_ATTEMPTS);
    let (mut worker, end) = (
        worker.with_lease(length).with_max_attempts(attempts as u32),
        Instant::now() + wait,
    );
    let mut job = worker.try_next().await?;
    while job.is_none() && Instant::now() < end && !context.shared.stopping.is_cancelled() {
        job = worker.try_next().await?;
    }
    let mut reply = Reply::Nothing;
    if let Some(job) = job {
        let (attempt, left) = (
            job.attempt(),
            length.saturating_sub(job.leased_at().elapsed()),
        );
        let (item, lease) = worker.detach(job)?;
        let mut members = members(item, &worker.shapes());
        members.push(("attempt", number(attempt)));
        reply = Lease::Topic(name.clone(), group.clone(), lease).granted(left, members);
    }
    let mut idle = idle.lock();
    if idle.len() < MAX_IDLE_WORKERS {
        idle.push(worker);
    }
    Ok(reply)
}

pub(in crate::api) async fn settler(
    context: &Context,
    name: &str,
    group: &str,
) -> Result<Arc<Worker<Value>>, Problem> {
    let opening = async { Ok((topic(context, name)?.settler(group), false)) };
    context.handle("settler", &[name, group], opening).await
}
