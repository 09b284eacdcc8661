//! Adds, removes and claims the jobs of queues.

use {
    super::leases::{self, Lease},
    crate::{
        caller::Context,
        json::{self, number},
        objects::{self, Choice, Shapes},
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{DELAY, IF_NONE_MATCH, MAX_ATTEMPTS, PRIORITY, WAIT},
    },
    core::time::Duration,
    mosaik::collections::{RetryPolicy, dynamic::DynamicQueueClient},
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout},
};

/// How often a waiting claim checks that the name still stands for its queue, and that servers answer.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) fn client(
    context: &Context,
    name: &str,
    choice: Choice,
) -> Result<DynamicQueueClient, Problem> {
    let opened = DynamicQueueClient::open(&context.caller.network, name, &choice.of, choice.config);
    opened.map_err(|why| Kind::Conflict.because(why))
}

pub(super) async fn open(
    context: &Context,
    name: &str,
    creates: bool,
) -> Result<(Arc<DynamicQueueClient>, Shapes), Problem> {
    let opening = async {
        let choice = Box::pin(objects::choose(context, "queue", name, creates)).await?;
        let is_provisional = choice.is_provisional;
        Ok((client(context, name, choice)?, is_provisional))
    };
    let queue = context.handle("queue", &[name], opening).await?;
    let shapes = queue.shapes().await?.into();
    Ok((queue, shapes))
}

fn no_job(request: &Request) -> Problem {
    request.context.confirm();
    let [name, key] = [&request.names[0], &request.names[1]];
    Kind::NotFound.because(format_args!("queue {name:?} has no job {key:?}"))
}

pub(crate) async fn put(request: &Request) -> Result<Reply, Problem> {
    let params = &request.params;
    let priority = params.get(&PRIORITY).unwrap_or("0");
    let malformed = |_| {
        Kind::Malformed.because(format_args!(
            "priority takes an integer, but got {priority:?}"
        ))
    };
    let priority = priority.parse().map_err(malformed)?;
    let id = params.idempotency_key()?;
    let (mut queue, shapes) = open(&request.context, &request.names[0], true).await?;
    if let Some(id) = id {
        queue = Arc::new(queue.with_write_id(id));
    }
    let key = json::key(&request.names[1], &shapes.key)?;
    let value = json::fitted(&request.body, &shapes.values)?;
    let (delay, must_be_absent) = (params.millis(&DELAY), params.get(&IF_NONE_MATCH).is_some());
    let outcome = match delay {
        Some(delay) => queue.insert_after(delay, priority, &key, &value).await,
        None if must_be_absent => queue.insert_if_absent(priority, &key, &value).await,
        None => queue.extend(priority, &[(key.clone(), value)]).await,
    };
    let version = outcome.map_err(|error| Problem::of_write(error, id))?;
    if version.applied() {
        return Ok(Reply::Nothing);
    }
    // The servers give no reason, and a job that was there may be done by now.
    let taken = "the queue has a job with this key, or has reached its capacity";
    Err(match delay {
        _ if must_be_absent => Kind::Unmet.because(taken),
        Some(_) => Kind::Conflict.because(taken),
        None => Kind::Full.because("the queue has reached its capacity"),
    })
}

pub(crate) async fn get(request: &Request) -> Result<Reply, Problem> {
    let (queue, shapes) = open(&request.context, &request.names[0], false).await?;
    let value = queue
        .get(&json::key(&request.names[1], &shapes.key)?)
        .await?;
    Ok(json::shown(value.ok_or_else(|| no_job(request))?, &shapes.values).into())
}

pub(crate) async fn delete(request: &Request) -> Result<Reply, Problem> {
    let id = request.params.idempotency_key()?;
    let (mut queue, shapes) = open(&request.context, &request.names[0], false).await?;
    if let Some(id) = id {
        queue = Arc::new(queue.with_write_id(id));
    }
    let version = queue
        .remove(&json::key(&request.names[1], &shapes.key)?)
        .await
        .map_err(|error| Problem::of_write(error, id))?;
    version
        .applied()
        .then_some(Reply::Nothing)
        .ok_or_else(|| no_job(request))
}

pub(crate) async fn claim(request: &Request) -> Result<Reply, Problem> {
    let (context, params, name) = (&request.context, &request.params, &request.names[0]);
    let attempts = params.integer(&MAX_ATTEMPTS).map(|it| it as u32);
    let policy = attempts
        .into_iter()
        .fold(RetryPolicy::default(), RetryPolicy::with_max_attempts);
    let (length, end) = (
        leases::length(request),
        Instant::now() + params.millis(&WAIT).unwrap_or_default(),
    );
    let id = leases::id(request, &[])?;
    let failed = |error| leases::failed(error, id);
    let (queue, claim) = loop {
        // Creating the queue here would leave an untyped one beside the producer's.
        let queue = match open(context, name, false).await {
            Err(problem) if problem.kind == Kind::NotFound => None,
            opened => Some(opened?.0.with_lease_id(id)),
        };
        // Unlike `claim_next`, this fails without servers, so that an outage does not look like an empty queue.
        if let Some(queue) = &queue
            && let Some(claim) = queue.claim(length, policy).await.map_err(failed)?
        {
            break (queue.clone(), claim);
        }
        let left = end.saturating_duration_since(Instant::now());
        if left.is_zero() || context.shared.stopping.is_cancelled() {
            return Ok(Reply::Nothing);
        }
        let Some(queue) = queue else {
            sleep(left.min(RECHECK_INTERVAL / 4)).await;
            continue;
        };
        if let Ok(claim) =
            timeout(left.min(RECHECK_INTERVAL), queue.claim_next(length, policy)).await
        {
            break (queue, claim.map_err(failed)?);
        }
    };
    let shapes = Shapes::from(queue.shapes().await?);
    let members = vec![
        ("key", json::shown(claim.key().clone(), &shapes.key)),
        ("value", json::shown(claim.value().clone(), &shapes.values)),
        ("attempt", number(claim.attempt())),
    ];
    let left = length.saturating_sub(claim.leased_at().elapsed());
    let lease = claim.detach(length).expect("the claim is a client's");
    Ok(Lease::Queue(name.clone(), lease).granted(left, members))
}
