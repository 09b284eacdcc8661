//! Serves calls: admits the caller, reads and executes the request, and sends the outcome.
//!
//! A refused request was never executed, so the caller can retry safely. Execution starts
//! only once the whole request has arrived. A call whose request is still arriving does not
//! count towards the node's limit on concurrent handshakes.

use {
    super::{
        answers::{Claim, Known},
        keys::{Claiming, SharedClaim},
        quota::QuotaPermit,
        run::{Outcome, Work},
        serving::{CallPermit, Serving},
        shutdown::{OpenCall, Shutdown},
    },
    crate::{
        functions::{
            Functions, admission,
            context::CallContext,
            wire::{Ask, Frame, Reply},
        },
        peer::PeerInfo,
        tickets,
        tickets::Denial,
        transport::{
            close::{
                Cancelled, HandshakeTimeout, ProtocolViolation, Reason, UnknownPeer,
                functions::{
                    AnswerTooLarge, DifferentType, FunctionNotFound, KeyReused, NoCapacity,
                    NotAllowed, RequestTooLarge, UnknownType,
                },
            },
            links::{Begun, Incoming, accepted},
        },
        util::{FunctionId, PeerId, inspection::Cause},
    },
    bytes::{Bytes, BytesMut},
    core::{
        future::{Future, pending},
        pin::pin,
        task::Poll,
        time::Duration,
    },
    futures::{StreamExt, future::BoxFuture, stream::BoxStream},
    iroh::endpoint::{VarInt, WriteError},
    mosaik_primitives::{ShortFmtExt, codec::Versioned, shape::Reading},
    std::sync::Arc,
    tokio::{sync::watch, time::Instant},
};

/// Time limit for receiving a request, regardless of the caller's deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const PEER_CACHE_TTL: Duration = Duration::from_millis(250);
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
            // A new handler may have taken the id over, and it does not track this sub-stream.
            Ok(_) if shutdown.has_begun() => break (begun, FunctionNotFound::REASON),
            Ok(admitted) => (call, open) = admitted,
            Err(reason) => break (begun, reason),
        }
    };
    meter.rejected.count(reason.text);
    refused.refuse(reason).await;
}

/// Ends a sub-stream of a handler that is shutting down, and waits until the caller has received
/// the last answer. A request that crosses with this is refused, so the caller retries it elsewhere.
async fn finish(begun: Begun, shutdown: &Shutdown) {
    let timeout = async {
        shutdown.ended.cancelled().await;
        tokio::time::sleep(ACK_TIMEOUT).await;
    };
    tokio::select! {
        () = begun.finish(FunctionNotFound::REASON) => {}
        () = timeout => tracing::debug!("the caller did not acknowledge the response"),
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

struct Caller {
    peer: PeerId,
    function: FunctionId,
    /// When the caller was last looked up in discovery, and the result of that lookup.
    known: Option<(Instant, PeerInfo)>,
}

impl Caller {
    const fn new(peer: PeerId, function: FunctionId) -> Self {
        Self {
            peer,
            function,
            known: None,
        }
    }

    async fn resolve(&mut self, functions: &Functions) -> Result<PeerInfo, Reason> {
        if self.peer == functions.0.links.local_id() {
            // Not cached, so that a call sees a ticket that the program has just added or removed.
            return functions.entry(&self.peer).ok_or(UnknownPeer::REASON);
        }
        if let Some((at, known)) = &self.known
            && at.elapsed() < PEER_CACHE_TTL
        {
            return Ok(known.clone());
        }
        let known = functions.0.discovery.resolve(self.peer).await;
        let known = known.ok_or(UnknownPeer::REASON)?;
        self.known = Some((Instant::now(), known.clone()));
        Ok(known)
    }
}

async fn admit(
    functions: &Functions,
    caller: &mut Caller,
    greeting: &Bytes,
) -> Result<(Call, OpenCall), Reason> {
    let peer = caller.peer;
    let serving = functions.serving(&caller.function);
    let serving = serving.ok_or(FunctionNotFound::REASON)?;
    let (ask, front) = Ask::decode(greeting).map_err(|error| {
        tracing::debug!(%error, "malformed call");
        ProtocolViolation::REASON
    })?;
    let deadline = ask.remaining_us.map(Duration::from_micros);
    let deadline = deadline.and_then(|left| Instant::now().checked_add(left));
    let limits = functions.0.links.limits();
    if ask.request_bytes as usize > limits.frame_bytes {
        return Err(RequestTooLarge::REASON);
    }
    let caller = caller.resolve(functions).await?;
    allow(functions, &serving, &caller).await?;
    let reading = reading(functions, &serving, peer, &ask)?;
    let record = |cause, why: &str| functions.refused(&serving.subject, &peer, cause, why);
    if serving.many && !ask.many {
        record(
            Cause::TheirType,
            "the function returns a stream, but the call expects one value",
        );
        return Err(DifferentType::REASON);
    }
    let open = serving.shutdown.open_call(&functions.0.shutdown);
    let open = open.ok_or(FunctionNotFound::REASON)?;
    let quota_permit = functions
        .0
        .quota
        .try_acquire(peer, ask.request_bytes as usize);
    let quota_permit = quota_permit.filter(|_| serving.has_capacity());
    if quota_permit.is_none() {
        record(Cause::Other, "too many calls are running");
    }
    let call = Call {
        serving,
        caller,
        ask,
        front,
        reading,
        deadline,
        quota_permit: quota_permit.ok_or(NoCapacity::REASON)?,
    };
    Ok((call, open))
}

/// Checks that the caller meets the handler's requirements.
pub(super) async fn allow(
    functions: &Functions,
    serving: &Serving,
    caller: &PeerInfo,
) -> Result<(), Reason> {
    let record = |cause, why: &str| functions.refused(&serving.subject, caller.id(), cause, why);
    if !functions.0.discovery.is_eligible(caller) {
        record(Cause::Other, "the peer is too far away");
        return Err(NotAllowed::REASON);
    }
    let limits = functions.0.links.limits();
    let verdict = match serving.policy.known(caller) {
        Some(verdict) if verdict != Err(Denial::PENDING) => verdict,
        _ => serving.policy.admit_when_decided(caller, limits).await,
    };
    verdict.map(drop).map_err(|why| {
        record(why.cause(), &why.to_string());
        NotAllowed::REASON
    })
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
    serving.types.admit(described).map_err(|mismatch| {
        functions.refused(&serving.subject, &peer, Cause::TheirType, &mismatch.to_string());
        if serving.logged.should_log(peer) {
            let (caller, function) = (peer.fmt_short(), serving.id.short());
            tracing::warn!(%caller, %function, "the caller's types do not match this handler's: {mismatch}");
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
    let context = CallContext::new(call.caller, deadline, ask.key, ask.trace);
    let work = || serving.serve.work(&request, &call.reading, context.clone());
    let work = match tickets::ask("decoding a request", work) {
        Some(Ok(work)) => work,
        undecoded => {
            let error = undecoded.and_then(Result::err);
            tracing::debug!(?error, "failed to decode a request");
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
struct Claims<'s> {
    own: Option<Claim>,
    shared: Option<Box<dyn SharedClaim + 's>>,
}

/// Claims the call's idempotency key, if any, and acquires a concurrency permit. Returns
/// `Err` if the request is a duplicate or is refused, and so must not be executed.
async fn begin<'s>(
    functions: &Functions,
    serving: &'s Arc<Serving>,
    ask: &Ask,
    context: &CallContext,
    request: &[u8],
) -> Result<(CallPermit, Claims<'s>), Skip> {
    let refuse = |reason| Err(Skip::Refuse(reason));
    let mut claims = Claims::default();
    let caller = context.caller().id();
    let key = ask.key.as_ref().filter(|_| !serving.many);
    if let Some(key) = key {
        match serving.answers.claim(*caller, *key, request) {
            Known::New(claim) => claims.own = Some(claim),
            Known::Repeated(outcome) => return Err(Skip::Repeat(outcome)),
            Known::Reused => return refuse(KeyReused::REASON),
            Known::Full => return refuse(NoCapacity::REASON),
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

struct RunningCall<'f> {
    functions: &'f Functions,
    permit: CallPermit,
    context: CallContext,
    is_answered: bool,
    /// The call's key in the handler's timing. A stream of responses may rightly run forever.
    timed: Option<usize>,
    /// Whether the function has returned, with a response or an error.
    has_returned: bool,
}

impl<'f> RunningCall<'f> {
    fn new(functions: &'f Functions, permit: CallPermit, context: CallContext) -> Self {
        functions.0.meter.accepted.increment(1);
        functions.0.meter.inflight.increment(1.0);
        let serving = &permit.0;
        Self {
            timed: (!serving.many).then(|| serving.timing.begin(context.deadline())),
            has_returned: false,
            functions,
            permit,
            context,
            is_answered: false,
        }
    }

    async fn admission_lost(&self) {
        let policy = &self.permit.0.policy;
        let admits = |caller: &PeerInfo| Some(policy.known(caller)?.is_ok());
        let caller = self.context.caller_info().clone();
        admission::lost(self.functions, policy, caller, admits).await;
    }

    async fn one(
        mut self,
        mut work: BoxFuture<'static, Outcome>,
        claims: Claims<'_>,
        responder: Responder<'_>,
    ) -> Option<Begun> {
        let mut is_wanted = true;
        // Fast path: most functions complete on the first poll.
        let outcome = match futures::poll!(&mut work) {
            Poll::Ready(outcome) => outcome,
            Poll::Pending => {
                let ended = &self.permit.0.shutdown.ended;
                let admission_lost = self.admission_lost();
                let keeps_running = self.permit.0.config.run_to_completion || claims.own.is_some();
                let abandoned = async {
                    responder.abandoned(self.context.deadline()).await;
                    self.context.cancel();
                    if keeps_running {
                        pending::<()>().await;
                    }
                };
                tokio::select! {
                    biased;
                    () = ended.cancelled() => Outcome::Failure(Cancelled::REASON),
                    () = admission_lost => Outcome::Failure(Cancelled::REASON),
                    outcome = &mut work => outcome,
                    () = abandoned => {
                        is_wanted = false;
                        Outcome::Failure(Cancelled::REASON)
                    }
                }
            }
        };
        drop(work);
        self.is_answered = matches!(outcome, Outcome::Answer(_));
        let was_cancelled = matches!(outcome, Outcome::Failure(Cancelled::REASON));
        self.has_returned = !was_cancelled;
        if let Some(shared) = claims.shared {
            shared.settle(&outcome).await;
        }
        if let Some(claim) = claims.own.filter(|_| !was_cancelled) {
            claim.settle(outcome.clone());
        }
        // Release the concurrency permit before responding. The caller may send its next call as
        // soon as it has the response, and that call must not be refused for lack of a permit.
        drop(self);
        if is_wanted {
            return responder.end(outcome).await;
        }
        responder.give_up().await;
        None
    }

    async fn many(
        mut self,
        mut answers: BoxStream<'static, Outcome>,
        mut responder: Responder<'_>,
    ) {
        let abandoned = responder.abandoned(None);
        let all = async {
            responder.begin().await?;
            while let Some(outcome) = answers.next().await {
                if !responder.send_outcome(outcome).await? {
                    return Ok(false);
                }
            }
            responder.write(Frame::End).await?;
            Ok::<bool, WriteError>(true)
        };
        let ended = &self.permit.0.shutdown.ended;
        let is_complete = tokio::select! {
            biased;
            () = ended.cancelled() => None,
            () = self.admission_lost() => None,
            is_complete = all => is_complete.ok(),
            () = abandoned => Some(false),
        };
        drop(answers);
        self.is_answered = is_complete == Some(true);
        drop(self);
        match is_complete {
            Some(_) => responder.confirmed().await,
            None => responder.reset(),
        }
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.context.cancel();
        let meter = &self.functions.0.meter;
        meter.inflight.decrement(1.0);
        let count = if self.is_answered {
            &meter.completed
        } else {
            &meter.failed
        };
        count.increment(1);
        self.permit.0.stats.ended(self.is_answered);
        if let Some(key) = self.timed {
            self.permit.0.timing.end(key, self.has_returned);
        }
    }
}

struct Responder<'f> {
    functions: &'f Functions,
    serving: Arc<Serving>,
    /// A description of the handler's types, to send to a caller that uses different types.
    described: Bytes,
    /// Whether the caller expects a stream of responses, which must be closed with an end frame.
    many: bool,
    begun: Begun,
    has_begun: bool,
    /// The call's share of the memory quota, resized to fit the response being sent.
    quota_permit: QuotaPermit,
}

impl<'f> Responder<'f> {
    fn new(
        functions: &'f Functions,
        serving: &Arc<Serving>,
        ask: &Ask,
        begun: Begun,
        quota_permit: QuotaPermit,
    ) -> Self {
        let described = if ask.types == serving.types.fingerprint() {
            Bytes::new()
        } else {
            serving.types.to_wire()
        };
        Self {
            functions,
            serving: Arc::clone(serving),
            described,
            many: ask.many,
            begun,
            has_begun: false,
            quota_permit,
        }
    }

    /// Resolves when the caller stops reading or the deadline passes.
    fn abandoned(
        &self,
        deadline: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + 'static + use<> {
        let stopped = self.begun.send.stopped();
        async move {
            let late = async {
                match deadline {
                    Some(deadline) => tokio::time::sleep_until(deadline).await,
                    None => pending().await,
                }
            };
            tokio::select! {
                () = stopped => {}
                () = late => {}
            }
        }
    }

    /// Returns the response header the first time that this method is called, and an empty
    /// buffer afterwards.
    fn front(&mut self) -> BytesMut {
        if std::mem::replace(&mut self.has_begun, true) {
            return BytesMut::new();
        }
        let reply = Reply {
            load: self.serving.stats.inflight() as u32,
            described: std::mem::take(&mut self.described),
        };
        accepted(reply.encode()).into()
    }

    async fn begin(&mut self) -> Result<(), WriteError> {
        let front = self.front().freeze();
        self.begun.send.write_all(&mut [front]).await
    }

    async fn write(&mut self, frame: Frame) -> Result<(), WriteError> {
        let mut chunks = frame.encode(self.front());
        self.begun.send.write_all(&mut chunks).await
    }

    /// Sends one outcome. Returns `true` if more may follow.
    async fn send_outcome(&mut self, outcome: Outcome) -> Result<bool, WriteError> {
        let max = self.functions.0.links.limits().frame_bytes;
        self.quota_permit.resize(outcome.len().min(max));
        let frame = match outcome {
            long if long.len() > max => {
                let (len, function) = (long.len(), self.serving.id.short());
                tracing::debug!(len, max, %function, "response exceeds Limits::frame_bytes");
                Frame::Failure(AnswerTooLarge::REASON.code)
            }
            Outcome::Answer(answer) => Frame::Answer(answer),
            Outcome::Error(error) => Frame::Error(error),
            Outcome::Failure(reason) => Frame::Failure(reason.code),
        };
        let is_answer = matches!(frame, Frame::Answer(_));
        self.write(frame).await?;
        Ok(is_answer)
    }

    /// Sends the final outcome. Returns the sub-stream if it is reusable.
    async fn end(mut self, outcome: Outcome) -> Option<Begun> {
        let sent = async {
            if self.send_outcome(outcome).await? && self.many {
                self.write(Frame::End).await?;
            }
            Ok::<(), WriteError>(())
        };
        sent.await.ok()?;
        if self.many {
            self.confirmed().await;
            return None;
        }
        Some(self.begun)
    }

    /// Answers a duplicate request with the outcome of the original call, once that has finished.
    async fn repeat(
        self,
        mut outcome: watch::Receiver<Option<Outcome>>,
        deadline: Option<Instant>,
    ) -> Option<Begun> {
        let abandoned = self.abandoned(deadline);
        let known = async {
            let known = outcome.wait_for(Option::is_some).await;
            // If the original call ends with no outcome, answer `Cancelled` and do not rerun it.
            known.map_or(None, |known| known.clone())
        };
        tokio::select! {
            outcome = known => {
                self.end(outcome.unwrap_or(Outcome::Failure(Cancelled::REASON))).await
            }
            () = abandoned => {
                self.give_up().await;
                None
            }
        }
    }

    /// Waits until the caller acknowledges the response, disconnects or times out.
    async fn confirmed(mut self) {
        let delivered = self.begun.send.finish();
        if tokio::time::timeout(ACK_TIMEOUT, delivered).await.is_err() {
            tracing::debug!("the caller did not acknowledge the response");
        }
    }

    /// Ends the call without a response, after giving the caller time to notice the deadline.
    async fn give_up(self) {
        // Wait briefly for the caller to stop reading, then reset the stream even if it has not.
        drop(tokio::time::timeout(DEADLINE_GRACE, self.begun.send.stopped()).await);
        self.reset();
    }

    /// Resets the stream so that a partial response cannot look complete.
    fn reset(mut self) {
        self.begun
            .send
            .reset(VarInt::from_u32(Cancelled::REASON.code));
    }
}
