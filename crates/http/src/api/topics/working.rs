//! Claims a topic's items for a consumer group.

use {
    super::{check_name, members, topic},
    crate::{
        api::leases::{self, Lease},
        caller::Context,
        json::number,
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{GROUP_START, MAX_ATTEMPTS, WAIT},
    },
    core::{pin::pin, time::Duration},
    mosaik::{
        dynamic::Value,
        gateway::LeaseId,
        topics::{Error, Job, Start, Worker},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::time::{Instant, sleep},
};

const MAX_IDLE_WORKERS: usize = 64;
const DEFAULT_ATTEMPTS: u64 = 10;
/// A claim that ends sooner costs no second request. A drop within this time may count as having come before it.
const CONFIRM_AFTER: Duration = Duration::from_millis(100);

/// Claims until `end`. Sets `has_existed` once the group is known to have existed during this request.
async fn next_job(
    context: &Context,
    worker: &mut Worker<Value>,
    end: Instant,
    id: Option<LeaseId>,
    has_existed: &mut bool,
) -> Result<Option<Job<Value>>, Error> {
    let (has_group, is_known) = (worker.has_group(), *has_existed);
    let confirming = async {
        sleep(CONFIRM_AFTER).await;
        has_group.await
    };
    let mut job = {
        let mut claiming = pin!(worker.try_next_with_id(id));
        tokio::select! {
            job = &mut claiming => job?,
            // The claim itself reports any failure.
            Ok(true) = confirming, if !is_known => {
                *has_existed = true;
                claiming.await?
            }
        }
    };
    *has_existed = true;
    while job.is_none() && Instant::now() < end && !context.shared.stopping.is_cancelled() {
        job = worker.try_next_with_id(id).await?;
    }
    Ok(job)
}

pub(crate) async fn claim(request: &Request) -> Result<Reply, Problem> {
    let (context, params) = (&request.context, &request.params);
    let (name, group) = (&request.names[0], &request.names[1]);
    check_name("consumer group", group)?;
    let id = leases::id(request, &[group])?;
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
    // A new worker creates its group.
    let mut has_existed = reused.is_none();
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
    let job = next_job(context, &mut worker, end, id, &mut has_existed).await;
    let failed = |error| match error {
        Error::Stale if id.is_some() => leases::ended(),
        other => Problem::from(other),
    };
    let job = job.map_err(failed).inspect_err(|problem| {
        if has_existed && problem.kind == Kind::NotFound {
            // Otherwise the request would be repeated with a new worker, which would undo the removal.
            context.forget_if_outdated(problem);
        }
    })?;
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
