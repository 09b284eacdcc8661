//! Serves calls: admits the caller, reads and executes the request, and sends the outcome.
//!
//! A refused request was never executed, so the caller can retry safely. Execution starts
//! only once the whole request has arrived. A call whose request is still arriving does not
//! count towards the node's limit on concurrent handshakes.

mod admission;
mod responder;
mod running;

pub(super) use admission::{Caller, allow};
use {
    super::{
        answers::{Claim, KeyLookup},
        keys::{Claiming, SharedClaim},
        quota::QuotaPermit,
        run::{Outcome, Work},
        serving::{CallPermit, Serving},
        shutdown::{OpenCall, Shutdown},
    },
    crate::functions::{Functions, context::CallContext, types::Peer, wire::Ask},
    admission::admit,
    bytes::Bytes,
    core::{pin::pin, time::Duration},
    mosaik_peers::{
        peer::PeerInfo,
        tickets,
        transport::{
            close::{
                Cancelled, HandshakeTimeout, ProtocolViolation, Reason, UnknownPeer,
                functions::{
                    DifferentType, FunctionNotFound, KeyReused, KeyUnknown, NoCapacity, NotAllowed,
                    TooManyKeys, UnknownType,
                },
            },
            links::{Begun, Incoming},
        },
        util::{FunctionId, PeerId, inspection::Cause},
    },
    mosaik_primitives::{ShortFmtExt, codec::Versioned, shape::Reading},
    responder::Responder,
    running::RunningCall,
    std::sync::Arc,
    tokio::{sync::watch, time::Instant},
};

/// Time limit for receiving a request, regardless of the caller's deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// How long to wait for the caller to notice its own timeout, before the handler resets the
/// stream of a call whose deadline has passed.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);
/// How long to wait for a caller to acknowledge the end of a response.
const ACK_TIMEOUT: Duration = Duration::from_secs(10);

struct Call {
    serving: Arc<Serving>,
    caller: PeerInfo,
    ask: Ask,
    /// The part of the request that arrived with the handshake.
    front: Bytes,
    reading: Reading,
    deadline: Option<Instant>,
    quota_permit: QuotaPermit,
}

/// Serves a sub-stream that another node has opened.
pub(in crate::functions) async fn answer(functions: Functions, incoming: Incoming) {
    let mut caller = Caller::new(incoming.peer, incoming.resource);
    let _at_node = functions.0.shutdown.open_substream();
    match admit(&functions, &mut caller, &incoming.greeting).await {
        Ok(first) => serve(&functions, caller, incoming.begin(), first).await,
        Err(reason) => {
            functions.0.meter.rejected.count(reason.text);
            incoming.refuse(reason).await;
        }
    }
}

/// Serves a sub-stream that a caller on this node has opened.
pub(in crate::functions) async fn answer_local(
    functions: Functions,
    function: FunctionId,
    greeting: Bytes,
    begun: Begun,
) {
    let mut caller = Caller::new(functions.0.links.local_id(), function);
    let _at_node = functions.0.shutdown.open_substream();
    match admit(&functions, &mut caller, &greeting).await {
        Ok(first) => serve(&functions, caller, begun, first).await,
        Err(reason) => {
            functions.0.meter.rejected.count(reason.text);
            begun.refuse(reason).await;
        }
    }
}

/// Serves consecutive calls on one sub-stream, until it closes or a call is refused.
async fn serve(
    functions: &Functions,
    mut caller: Caller,
    mut begun: Begun,
    (mut call, mut open): (Call, OpenCall),
) {
    let meter = &functions.0.meter;
    let max = functions.0.links.limits().greeting_bytes;
    let shutdown = call.serving.shutdown.clone();
    let _at_handler = shutdown.open_substream();
    let mut shutdown_begun = pin!(shutdown.begun.cancelled());
    let (refused, reason) = loop {
        begun = match execute(functions, begun, call).await {
            Ok(Some(answered)) => answered,
            Ok(None) => return,
            Err(refused) => {
                drop(open);
                break refused;
            }
        };
        if shutdown.has_begun() {
            return finish(begun, &shutdown).await;
        }
        drop(open);
        let greeting = tokio::select! {
            biased;
            greeting = begun.next(max) => greeting,
            () = &mut shutdown_begun => return finish(begun, &shutdown).await,
        };
        let Some(greeting) = greeting else {
            return;
        };
        match admit(functions, &mut caller, &greeting).await {
            // Refuse the call. A new handler with the same id may have admitted it, but that
            // handler does not track this sub-stream.
            Ok(_) if shutdown.has_begun() => break (begun, FunctionNotFound::REASON),
            Ok(admitted) => (call, open) = admitted,
            Err(reason) => break (begun, reason),
        }
    };
    meter.rejected.count(reason.text);
    refused.refuse(reason).await;
}

/// Ends a sub-stream of a handler that is shutting down, and waits until the caller has received
/// the last answer. A request that is already in transit is refused, so the caller retries it
/// elsewhere.
async fn finish(begun: Begun, shutdown: &Shutdown) {
    let timeout = async {
        shutdown.ended.cancelled().await;
        tokio::time::sleep(ACK_TIMEOUT).await;
    };
    tokio::select! {
        () = begun.finish(FunctionNotFound::REASON) => {}
        () = timeout => debug!("the caller did not acknowledge the response"),
    }
}

/// Tells a caller which tickets this node's handlers of a function require.
pub(in crate::functions) async fn answer_inquiry(functions: Functions, incoming: Incoming) {
    let Ok(base_id) = incoming.greeting[..].try_into().map(FunctionId::from_bytes) else {
        return incoming.refuse(ProtocolViolation).await;
    };
    if functions.0.discovery.resolve(incoming.peer).await.is_none() {
        return incoming.refuse(UnknownPeer).await;
    }
    let reply = functions.variants(&base_id).to_versioned();
    // The reply is complete, so the sub-stream has no further use.
    drop(incoming.accept(reply.expect("ids always encode")).await);
}

/// Checks the caller's types and returns how to decode its requests.
fn reading(
    functions: &Functions,
    serving: &Serving,
    peer: PeerId,
    ask: &Ask,
) -> Result<Reading, Reason> {
    if ask.types == serving.types.fingerprint() {
        return Ok(serving.types.direct_request());
    }
    let described = ask.described.as_ref().ok_or(UnknownType::REASON)?;
    let nested = serving.types.nested_for(Peer::Caller, described);
    nested.as_ref().unwrap_or(&serving.types).admit(described).map_err(|mismatch| {
        functions.refused(&serving.subject, &peer, Cause::TheirType, &mismatch.to_string());
        if serving.logged.should_log(peer) {
            let (caller, function) = (peer.fmt_short(), serving.id.short());
            warn!(%caller, %function, "the caller's types do not match this handler's: {mismatch}");
        }
        DifferentType::REASON
    })
}

/// Reads and executes the request. Returns `Ok(Some(_))` if the sub-stream can carry another call,
/// and `Err` with the sub-stream and the reason if the call was refused.
async fn execute(
    functions: &Functions,
    mut begun: Begun,
    mut call: Call,
) -> Result<Option<Begun>, (Begun, Reason)> {
    let request = match read_request(&mut begun, &mut call).await {
        Ok(request) => request,
        Err(reason) => return Err((begun, reason)),
    };
    let (serving, ask, deadline) = (call.serving, call.ask, call.deadline);
    let context = CallContext::new(call.caller, deadline, &ask);
    let work = || (serving.serve)(&request, &call.reading, context.clone());
    let work = || mosaik_primitives::sharing::from_buffer(&request, work);
    let work = match tickets::ask("decoding a request", work) {
        Some(Ok(work)) => work,
        undecoded => {
            let error = undecoded.and_then(Result::err);
            debug!(?error, "failed to decode a request");
            return Err((begun, ProtocolViolation::REASON));
        }
    };
    // Refuse the call if its connection has closed. The caller's authorization may have been tied
    // to that particular connection.
    if !begun.is_connected() {
        return Err((begun, NotAllowed::REASON));
    }
    let (permit, claims) = match begin(functions, &serving, &ask, &context, &request).await {
        Ok(begins) => begins,
        Err(Skip::Refuse(reason)) => return Err((begun, reason)),
        Err(Skip::Answer(outcome)) => {
            let responder = Responder::new(functions, &serving, &ask, begun, call.quota_permit);
            return Ok(responder.end(outcome).await);
        }
        Err(Skip::Repeat(outcome)) => {
            let responder = Responder::new(functions, &serving, &ask, begun, call.quota_permit);
            return Ok(responder.repeat(outcome, deadline).await);
        }
    };
    let running = RunningCall::new(functions, permit, context);
    let responder = Responder::new(functions, &serving, &ask, begun, call.quota_permit);
    Ok(match work {
        Work::One(work) => running.one(work, claims, responder).await,
        Work::Many(answers) => {
            running.many(answers, responder).await;
            None
        }
    })
}

enum Skip {
    Refuse(Reason),
    /// Replay the cached outcome.
    Answer(Outcome),
    /// Wait for the outcome of a call with the same idempotency key that is already running.
    Repeat(watch::Receiver<Option<Outcome>>),
}

/// A call's claims on its idempotency key: one in this handler's cache, and one in the
/// store that handlers share, if there is such a store.
#[derive(Default)]
struct Claims {
    own: Option<Claim>,
    shared: Option<Box<dyn SharedClaim>>,
}

/// Claims the call's idempotency key, if any, and acquires a concurrency permit. Returns
/// `Err` if the request is a duplicate or is refused, and so must not be executed.
async fn begin(
    functions: &Functions,
    serving: &Arc<Serving>,
    ask: &Ask,
    context: &CallContext,
    request: &[u8],
) -> Result<(CallPermit, Claims), Skip> {
    let refuse = |reason| Err(Skip::Refuse(reason));
    let mut claims = Claims::default();
    let caller = context.key_scope(&functions.0.discovery);
    let key = ask.key.as_ref().filter(|_| !serving.many);
    if let Some(key) = key {
        let may_have_run = serving.keys.is_none()
            && ask
                .repeat
                .is_some_and(|repeat| !serving.answers.covers(repeat));
        match serving.answers.claim(caller, *key, request) {
            KeyLookup::New(_) | KeyLookup::Full if may_have_run => {
                return refuse(KeyUnknown::REASON);
            }
            KeyLookup::New(claim) => claims.own = Some(claim),
            KeyLookup::Running(outcome) => return Err(Skip::Repeat(outcome)),
            KeyLookup::Answered(outcome) => return Err(Skip::Answer(outcome)),
            KeyLookup::Reused => return refuse(KeyReused::REASON),
            KeyLookup::Full => return refuse(TooManyKeys::REASON),
        }
    }
    // Do not start a call that the caller no longer waits for.
    let left = context.remaining();
    if left.is_some_and(|left| left.is_zero()) {
        return refuse(HandshakeTimeout::REASON);
    }
    let Some(permit) = serving.try_acquire() else {
        return refuse(NoCapacity::REASON);
    };
    let (Some(keys), Some(key)) = (&serving.keys, key) else {
        return Ok((permit, claims));
    };
    let discovery = &functions.0.discovery;
    match keys.claim(discovery, context, key, request).await {
        Claiming::Mine(shared) => claims.shared = Some(shared),
        Claiming::Known(outcome) => {
            let is_known = !matches!(outcome, Outcome::Failure(Cancelled::REASON));
            if let Some(claim) = claims.own.filter(|_| is_known) {
                claim.settle(outcome.clone());
            }
            return Err(Skip::Answer(outcome));
        }
        Claiming::Reused => return refuse(KeyReused::REASON),
        Claiming::Unavailable => return refuse(NoCapacity::REASON),
    }
    Ok((permit, claims))
}

async fn read_request(begun: &mut Begun, call: &mut Call) -> Result<Bytes, Reason> {
    let front = std::mem::take(&mut call.front);
    let missing = call.ask.request_bytes as usize - front.len();
    if missing == 0 {
        return Ok(front);
    }
    let latest = Instant::now() + REQUEST_TIMEOUT;
    let latest = call
        .deadline
        .map_or(latest, |deadline| deadline.min(latest));
    match tokio::time::timeout_at(latest, begun.recv.take(missing)).await {
        Ok(Ok(rest)) if front.is_empty() => Ok(rest),
        Ok(Ok(rest)) => Ok([front, rest].concat().into()),
        // A truncated request means that the caller disconnected or cancelled.
        Ok(Err(_)) => Err(Cancelled::REASON),
        Err(_) => Err(HandshakeTimeout::REASON),
    }
}
