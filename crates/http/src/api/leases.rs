//! [`Lease`]: a job or a lock as a token, which any gateway honours.
//!
//! A lease grants no right. The servers check the caller's, and whether the lease still holds.

use {
    super::{locks, queues, topics},
    crate::{
        caller::Context,
        json::{self, number, object, text},
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{Body, LEASE},
    },
    core::time::Duration,
    data_encoding::BASE64URL_NOPAD,
    mosaik::{
        Digest,
        collections::{self, Token},
        dynamic::{Shape, Value},
        gateway::{Action, LeaseId, LockLease, QueueLease, TopicLease},
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
    tokio::time::Instant,
};

const DEFAULT_LENGTH: Duration = Duration::from_secs(30);
/// Keeps a damaged token from naming another job.
const CHECKSUM_BYTES: usize = 4;

/// Gateways of different versions read each other's tokens, so add variants only at the end.
#[derive(Serialize, Deserialize)]
pub(super) enum Lease {
    /// With the topic's name and the consumer group.
    Topic(String, String, TopicLease),
    Queue(String, QueueLease),
    /// With the lock's name and its key in a set.
    Lock(String, Option<String>, LockLease),
}

pub(super) fn length(request: &Request) -> Duration {
    request.params.millis(&LEASE).unwrap_or(DEFAULT_LENGTH)
}

/// Derives an id from the request's key, if it has one. Two services never share a lease by choosing
/// the same key, and `scope` tells apart the requests that use one object's ids.
pub(super) fn id(request: &Request, scope: &[&str]) -> Result<Option<LeaseId>, Problem> {
    let service = Digest::hash(request.context.caller.service.as_bytes());
    let scope = scope.iter().fold(service, |id, part| id.derive(part));
    Ok(request
        .params
        .idempotency_key()?
        .map(|key| LeaseId(scope.derive(key))))
}

/// The answer to a repeated claim that has come too late.
pub(super) fn ended() -> Problem {
    Kind::Lost
        .because("a claim with this Idempotency-Key has succeeded, and its lease has ended; use a new key")
        .after_running(Some(true))
}

/// Converts the error of a request that may have an id.
pub(super) fn failed(error: collections::Error<()>, id: Option<LeaseId>) -> Problem {
    match error {
        collections::Error::LeaseEnded => ended(),
        other => Problem::of_write(other, id),
    }
}

fn expiry(left: Duration) -> (&'static str, Value) {
    ("expires_in_ms", number(left.as_millis()))
}

impl Lease {
    pub(super) fn parse(token: &str) -> Result<Self, Problem> {
        let bytes = BASE64URL_NOPAD
            .decode(token.trim().as_bytes())
            .unwrap_or_default();
        let parts = bytes.split_last_chunk::<CHECKSUM_BYTES>();
        let sound = parts.filter(|(body, sum)| Digest::hash(body).as_bytes().starts_with(*sum));
        sound
            .and_then(|(body, _)| postcard::from_bytes(body).ok())
            .ok_or_else(|| {
                Kind::NotFound
                    .because("the lease is malformed; pass the `lease` of a claim unchanged")
            })
    }

    pub(super) fn fence(&self) -> Result<Token, Problem> {
        match self {
            Self::Queue(_, it) => Ok(it.token()),
            Self::Lock(.., it) => Ok(it.token()),
            Self::Topic(..) => {
                Err(Kind::Conflict.because("the lease of a topic's item has no fencing token"))
            }
        }
    }

    /// Returns how long a renewal lasts, if the lease still held.
    async fn settle(
        self,
        context: &Context,
        action: Action,
        id: Option<LeaseId>,
    ) -> Result<Option<Duration>, Problem> {
        let failed = |error| failed(error, id);
        let (holds, length) = match self {
            Self::Topic(name, group, lease) => {
                let worker = topics::settler(context, &name, &group).await?;
                let lease = lease.with_id(id);
                worker.settle(&lease, action).await?;
                (true, lease.length())
            }
            Self::Queue(name, lease) => {
                let (queue, _) = queues::open(context, &name, false).await?;
                let holds = queue.with_lease_id(id).settle(&lease, action).await;
                (holds.map_err(failed)?, lease.length())
            }
            Self::Lock(..) if matches!(action, Action::Retry(..) | Action::Reject(_)) => {
                return Err(Kind::Conflict.because("a lock can only be renewed or released"));
            }
            Self::Lock(name, key, lease) => {
                let lock = locks::open(context, &name, key.as_deref(), false).await?;
                let holds = lock
                    .with_id(id)
                    .settle(&key.unwrap_or_default(), &lease, &action)
                    .await;
                (holds.map_err(failed)?, lease.length())
            }
        };
        Ok(holds.then_some(length))
    }

    /// Returns the response to a claim.
    pub(super) fn granted(&self, left: Duration, mut members: Vec<(&'static str, Value)>) -> Reply {
        let mut bytes = postcard::to_allocvec(self).expect("numbers and text can be encoded");
        bytes.extend_from_slice(&Digest::hash(&bytes).as_bytes()[..CHECKSUM_BYTES]);
        members.extend([
            ("lease", text(BASE64URL_NOPAD.encode(&bytes))),
            expiry(left),
        ]);
        members.extend(self.fence().ok().map(|it| ("fence", text(it))));
        object(members).into()
    }
}

/// Returns the shape of a body that has a lease.
pub(crate) fn shape(body: Body) -> Arc<Shape> {
    let text = match body {
        Body::Failure => "{ lease: text, error: optional text, delay_ms: optional u32 }",
        Body::Rejection => "{ lease: text, error: text }",
        _ => "{ lease: text }",
    };
    Arc::new(text.parse().expect("the shapes are constants"))
}

#[derive(Deserialize)]
struct Settlement {
    lease: String,
    error: Option<String>,
    delay_ms: Option<u64>,
}

/// Takes `action`, with the arguments from the request's body.
pub(crate) async fn settle(request: &Request, action: Action) -> Result<Reply, Problem> {
    let body = match action {
        Action::Retry(..) => Body::Failure,
        Action::Reject(_) => Body::Rejection,
        _ => Body::Lease,
    };
    let checked = json::fitted(&request.body, &[shape(body)])?.to_json();
    let Settlement {
        lease,
        error,
        delay_ms,
    } = serde_json::from_str(&checked).map_err(|why| Kind::Malformed.because(why))?;
    let action = match action {
        Action::Retry(..) => Action::Retry(delay_ms.map(Duration::from_millis), error),
        Action::Reject(_) => Action::Reject(error.unwrap_or_default()),
        other => other,
    };
    let (asked, is_renewal) = (Instant::now(), matches!(action, Action::Renew));
    // A renewal must take effect each time.
    let id = id(request, &[lease.trim(), action.name()])?.filter(|_| !is_renewal);
    let lost = || {
        Kind::Lost.because(
            "the lease has expired or has been settled, or the object has been dropped or restored",
        )
    };
    match Lease::parse(&lease)?
        .settle(&request.context, action, id)
        .await
    {
        Ok(Some(length)) if is_renewal => {
            Ok(object([expiry(length.saturating_sub(asked.elapsed()))]).into())
        }
        Ok(Some(_)) => Ok(Reply::Nothing),
        Err(problem) if !matches!(problem.kind, Kind::NotFound | Kind::Lost) => Err(problem),
        _ => Err(lost()),
    }
}
