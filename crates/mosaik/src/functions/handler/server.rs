//! Serves calls: admits the caller, reads and executes the request, and sends the outcome.
//!
//! A refused request never started, so the caller can retry safely. A request starts only once it
//! has fully arrived, and holds no handshake permit while arriving.

use {
    super::{
        answers::{Claim, Known},
        keys::{Claiming, SharedClaim},
        room::Share,
        run::{Outcome, Work},
        serving::{Place, Serving},
    },
    crate::{
        discovery::Discovery,
        functions::{
            Functions,
            context::CallContext,
            wire::{Ask, Frame, Reply},
        },
        peer::PeerInfo,
        tickets::{self, LOOK_AGAIN},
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
        util::{FunctionId, PeerId},
    },
    bytes::{Bytes, BytesMut},
    core::{
        future::{Future, pending},
        task::Poll,
        time::Duration,
    },
    futures::{StreamExt, future::BoxFuture, stream::BoxStream},
    iroh::endpoint::{VarInt, WriteError},
    mosaik_primitives::{ShortFmtExt, shape::Reading},
    std::sync::Arc,
    tokio::{sync::watch, time::Instant},
};

/// Time limit for receiving a request, regardless of the caller's deadline.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
/// How long a caller's discovery entry is cached.
const PEER_CACHE_TTL: Duration = Duration::from_millis(250);
/// How much later than the handler a caller may notice its deadline.
const DEADLINE_GRACE: Duration = Duration::from_secs(1);
/// How long a peer may take to confirm the end of an answer.
const CONFIRMATION: Duration = Duration::from_secs(10);

/// An admitted call.
struct Call {
    serving: Arc<Serving>,
    caller: PeerInfo,
    ask: Ask,
    /// The front of the request.
    front: Bytes,
    reading: Reading,
    deadline: Option<Instant>,
    share: Share,
}

/// Admits or refuses a call, and answers it; then the next one on the same sub-stream.
pub(in crate::functions) async fn answer(functions: Functions, incoming: Incoming) {
    let meter = &functions.0.meter;
    let max = functions.0.links.limits().greeting_bytes;
    let mut caller = Caller {
        peer: incoming.peer,
        function: incoming.resource,
        known: None,
    };
    let mut call = match admit(&functions, &mut caller, &incoming.greeting).await {
        Ok(call) => call,
        Err(reason) => {
            meter.rejected.count(reason.text);
            return incoming.refuse(reason).await;
        }
    };
    let mut begun = incoming.begin();
    loop {
        let (refused, reason) = match carry_out(&functions, begun, call).await {
            Ok(None) => return,
            Ok(Some(answered)) => {
                let Some((next, greeting)) = answered.next(max).await else {
                    return;
                };
                match admit(&functions, &mut caller, &greeting).await {
                    Ok(next_call) => {
                        (begun, call) = (next, next_call);
                        continue;
                    }
                    Err(reason) => (next, reason),
                }
            }
            Err(refused) => refused,
        };
        meter.rejected.count(reason.text);
        return refused.refuse(reason).await;
    }
}

/// The remote peer of a sub-stream.
struct Caller {
    peer: PeerId,
    function: FunctionId,
    /// The cached peer info and its lookup time.
    known: Option<(Instant, PeerInfo)>,
}

impl Caller {
    /// Returns the peer info, from the cache if fresh.
    async fn resolve(&mut self, discovery: &Discovery) -> Result<PeerInfo, Reason> {
        if let Some((at, known)) = &self.known
            && at.elapsed() < PEER_CACHE_TTL
        {
            return Ok(known.clone());
        }
        let known = discovery.resolve(self.peer).await;
        let known = known.ok_or(UnknownPeer::REASON)?;
        self.known = Some((Instant::now(), known.clone()));
        Ok(known)
    }
}

async fn admit(
    functions: &Functions,
    caller: &mut Caller,
    greeting: &Bytes,
) -> Result<Call, Reason> {
    let peer = caller.peer;
    let serving = functions.serving(&caller.function);
    let serving = serving.ok_or(FunctionNotFound::REASON)?;
    let (ask, front) = Ask::decode(greeting).map_err(|error| {
        tracing::debug!(%error, "a call cannot be read");
        ProtocolViolation::REASON
    })?;
    let deadline = ask.remaining_us.map(Duration::from_micros);
    let deadline = deadline.and_then(|left| Instant::now().checked_add(left));
    let limits = functions.0.links.limits();
    if ask.request_bytes as usize > limits.frame_bytes {
        return Err(RequestTooLarge::REASON);
    }
    let discovery = &functions.0.discovery;
    let caller = caller.resolve(discovery).await?;
    if !discovery.is_eligible(&caller) {
        return Err(NotAllowed::REASON);
    }
    let verdict = match serving.policy.known(&caller) {
        Some(verdict) => verdict,
        None => serving.policy.admit(&caller).await,
    };
    verdict.map_err(|_| NotAllowed::REASON)?;
    let reading = reading(&serving, peer, &ask)?;
    if serving.many && !ask.many {
        return Err(DifferentType::REASON);
    }
    let share = functions.0.room.share(peer, ask.request_bytes as usize);
    let share = share.filter(|_| serving.has_place());
    Ok(Call {
        serving,
        caller,
        ask,
        front,
        reading,
        deadline,
        share: share.ok_or(NoCapacity::REASON)?,
    })
}

/// Checks the caller's types and returns how to decode its requests.
fn reading(serving: &Serving, peer: PeerId, ask: &Ask) -> Result<Reading, Reason> {
    if ask.types == serving.types.fingerprint() {
        return Ok(Reading::default());
    }
    let described = ask.described.as_ref().ok_or(UnknownType::REASON)?;
    serving.types.admit(described).map_err(|mismatch| {
        if serving.told.is_news(peer) {
            let (caller, function) = (peer.fmt_short(), serving.id.short());
            tracing::warn!(%caller, %function, "the caller's types are not this handler's: {mismatch}");
        }
        DifferentType::REASON
    })
}

/// Reads and executes the request. Returns the sub-stream if it is reusable or the call was
/// refused.
async fn carry_out(
    functions: &Functions,
    mut begun: Begun,
    mut call: Call,
) -> Result<Option<Begun>, (Begun, Reason)> {
    let request = match arrive(&mut begun, &mut call).await {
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
            tracing::debug!(?error, "a request cannot be decoded");
            return Err((begun, ProtocolViolation::REASON));
        }
    };
    // Admission may have relied on current connections, so this one must still be open.
    if !begun.is_connected() {
        return Err((begun, NotAllowed::REASON));
    }
    let (place, claims) = match begin(functions, &serving, &ask, &context, &request).await {
        Ok(begins) => begins,
        Err(Instead::Refuse(reason)) => return Err((begun, reason)),
        Err(Instead::Answer(outcome)) => {
            let answering = Answering::new(functions, &serving, &ask, begun, call.share);
            return Ok(answering.end(outcome).await);
        }
        Err(Instead::Repeat(outcome)) => {
            let answering = Answering::new(functions, &serving, &ask, begun, call.share);
            return Ok(answering.repeat(outcome, deadline).await);
        }
    };
    let working = Working::new(functions, place, context);
    let answering = Answering::new(functions, &serving, &ask, begun, call.share);
    Ok(match work {
        Work::One(work) => working.one(work, claims, answering).await,
        Work::Many(answers) => {
            working.many(answers, answering).await;
            None
        }
    })
}

/// What is done with a request that is not executed.
enum Instead {
    Refuse(Reason),
    /// Replay the cached outcome.
    Answer(Outcome),
    /// It is being executed for another call.
    Repeat(watch::Receiver<Option<Outcome>>),
}

/// The local and shared claims on an idempotency key.
#[derive(Default)]
struct Claims<'s> {
    own: Option<Claim>,
    shared: Option<Box<dyn SharedClaim + 's>>,
}

/// Acquires a concurrency permit, unless the request is a duplicate.
async fn begin<'s>(
    functions: &Functions,
    serving: &'s Arc<Serving>,
    ask: &Ask,
    context: &CallContext,
    request: &[u8],
) -> Result<(Place, Claims<'s>), Instead> {
    let refuse = |reason| Err(Instead::Refuse(reason));
    let mut claims = Claims::default();
    let caller = context.caller().id();
    let key = ask.key.as_ref().filter(|_| !serving.many);
    if let Some(key) = key {
        match serving.answers.claim(*caller, *key, request) {
            Known::New(claim) => claims.own = Some(claim),
            Known::Repeated(outcome) => return Err(Instead::Repeat(outcome)),
            Known::Reused => return refuse(KeyReused::REASON),
            Known::Full => return refuse(NoCapacity::REASON),
        }
    }
    // Do not start a call that the caller no longer waits for.
    let left = context.remaining();
    if left.is_some_and(|left| left.is_zero()) {
        return refuse(HandshakeTimeout::REASON);
    }
    let Some(place) = serving.place() else {
        return refuse(NoCapacity::REASON);
    };
    let (Some(keys), Some(key)) = (&serving.keys, key) else {
        return Ok((place, claims));
    };
    let discovery = &functions.0.discovery;
    match keys.claim(discovery, caller, key, request).await {
        Claiming::Mine(shared) => claims.shared = Some(shared),
        Claiming::Known(outcome) => {
            let is_known = !matches!(outcome, Outcome::Failure(Cancelled::REASON));
            if let Some(claim) = claims.own.filter(|_| is_known) {
                claim.settle(outcome.clone());
            }
            return Err(Instead::Answer(outcome));
        }
        Claiming::Reused => return refuse(KeyReused::REASON),
        Claiming::Unavailable => return refuse(NoCapacity::REASON),
    }
    Ok((place, claims))
}

/// Waits for the rest of a request.
async fn arrive(begun: &mut Begun, call: &mut Call) -> Result<Bytes, Reason> {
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

/// A call that is being executed.
struct Working<'f> {
    functions: &'f Functions,
    place: Place,
    context: CallContext,
    is_answered: bool,
}

impl<'f> Working<'f> {
    fn new(functions: &'f Functions, place: Place, context: CallContext) -> Self {
        functions.0.meter.accepted.increment(1);
        functions.0.meter.inflight.increment(1.0);
        Self {
            functions,
            place,
            context,
            is_answered: false,
        }
    }

    /// Resolves when the caller loses authorization.
    async fn expelled(&self) {
        let policy = &self.place.0.policy;
        let caller = self.context.caller().id();
        let mut news = policy.news();
        loop {
            tokio::select! {
                () = tokio::time::sleep(LOOK_AGAIN) => {}
                Ok(()) = news.changed() => {}
            }
            // If the caller left the catalog, validate its last known entry.
            let entry = self.functions.0.discovery.entry(caller);
            if entry.is_some_and(|entry| matches!(policy.known(&entry), Some(Err(_)))) {
                return;
            }
        }
    }

    async fn one(
        mut self,
        mut work: BoxFuture<'static, Outcome>,
        claims: Claims<'_>,
        answering: Answering<'_>,
    ) -> Option<Begun> {
        let mut is_wanted = true;
        // Fast path: most functions complete on the first poll.
        let outcome = match futures::poll!(&mut work) {
            Poll::Ready(outcome) => outcome,
            Poll::Pending => {
                let ended = &self.place.0.ended;
                let expelled = self.expelled();
                let goes_on = self.place.0.config.run_to_completion || claims.own.is_some();
                let unwanted = async {
                    answering.unwanted(self.context.deadline()).await;
                    self.context.cancel();
                    if goes_on {
                        pending::<()>().await;
                    }
                };
                tokio::select! {
                    biased;
                    () = ended.cancelled() => Outcome::Failure(Cancelled::REASON),
                    () = expelled => Outcome::Failure(Cancelled::REASON),
                    outcome = &mut work => outcome,
                    () = unwanted => {
                        is_wanted = false;
                        Outcome::Failure(Cancelled::REASON)
                    }
                }
            }
        };
        drop(work);
        self.is_answered = matches!(outcome, Outcome::Answer(_));
        let was_cancelled = matches!(outcome, Outcome::Failure(Cancelled::REASON));
        if let Some(shared) = claims.shared {
            shared.settle(&outcome).await;
        }
        if let Some(claim) = claims.own.filter(|_| !was_cancelled) {
            claim.settle(outcome.clone());
        }
        // Release the permit before responding, since the next call may follow immediately.
        drop(self);
        if is_wanted {
            return answering.end(outcome).await;
        }
        answering.give_up().await;
        None
    }

    async fn many(
        mut self,
        mut answers: BoxStream<'static, Outcome>,
        mut answering: Answering<'_>,
    ) {
        let unwanted = answering.unwanted(None);
        let all = async {
            answering.begin().await?;
            while let Some(outcome) = answers.next().await {
                if !answering.say(outcome).await? {
                    return Ok(false);
                }
            }
            answering.write(Frame::End).await?;
            Ok::<bool, WriteError>(true)
        };
        let ended = &self.place.0.ended;
        let is_whole = tokio::select! {
            biased;
            () = ended.cancelled() => None,
            () = self.expelled() => None,
            is_whole = all => is_whole.ok(),
            () = unwanted => Some(false),
        };
        drop(answers);
        self.is_answered = is_whole == Some(true);
        drop(self);
        match is_whole {
            Some(_) => answering.confirmed().await,
            None => answering.reset(),
        }
    }
}

impl Drop for Working<'_> {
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
        self.place.0.stats.ended(self.is_answered);
    }
}

/// Writes the response to a call.
struct Answering<'f> {
    functions: &'f Functions,
    serving: Arc<Serving>,
    /// The handler's types, if the caller's differ.
    described: Bytes,
    /// Whether the caller waits for the end after the last answer.
    many: bool,
    begun: Begun,
    has_begun: bool,
    /// The quota permit, now charged for the response.
    share: Share,
}

impl<'f> Answering<'f> {
    fn new(
        functions: &'f Functions,
        serving: &Arc<Serving>,
        ask: &Ask,
        begun: Begun,
        share: Share,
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
            share,
        }
    }

    /// Resolves when the caller does not wait any more.
    fn unwanted(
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
                // Any result means that the caller stopped reading.
                _ = stopped => {}
                () = late => {}
            }
        }
    }

    /// Returns the bytes that must precede the next frame.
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
        self.begun.send.write_chunk(front).await
    }

    async fn write(&mut self, frame: Frame) -> Result<(), WriteError> {
        let mut chunks = frame.encode(self.front());
        self.begun.send.write_all_chunks(&mut chunks).await
    }

    /// Sends one outcome. Returns `true` if more may follow.
    async fn say(&mut self, outcome: Outcome) -> Result<bool, WriteError> {
        let max = self.functions.0.links.limits().frame_bytes;
        self.share.resize(outcome.len().min(max));
        let frame = match outcome {
            long if long.len() > max => {
                let (len, function) = (long.len(), self.serving.id.short());
                tracing::debug!(len, max, %function, "an answer exceeds Limits::frame_bytes");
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

    /// Sends the final outcome, with a time limit. Returns the sub-stream if it is reusable.
    async fn end(mut self, outcome: Outcome) -> Option<Begun> {
        let said = async {
            if self.say(outcome).await? && self.many {
                self.write(Frame::End).await?;
            }
            Ok::<(), WriteError>(())
        };
        said.await.ok()?;
        if self.many {
            self.confirmed().await;
            return None;
        }
        Some(self.begun)
    }

    /// Waits for the original of a duplicate request, and replays its outcome.
    async fn repeat(
        self,
        mut outcome: watch::Receiver<Option<Outcome>>,
        deadline: Option<Instant>,
    ) -> Option<Begun> {
        let unwanted = self.unwanted(deadline);
        let known = async {
            let known = outcome.wait_for(Option::is_some).await;
            // Never re-execute a request whose outcome is unknown.
            known.map_or(None, |known| known.clone())
        };
        tokio::select! {
            outcome = known => {
                self.end(outcome.unwrap_or(Outcome::Failure(Cancelled::REASON))).await
            }
            () = unwanted => {
                self.give_up().await;
                None
            }
        }
    }

    /// Waits until the caller acknowledges the response, disconnects or times out.
    async fn confirmed(mut self) {
        if self.begun.send.finish().is_ok()
            && tokio::time::timeout(CONFIRMATION, self.begun.send.stopped())
                .await
                .is_err()
        {
            tracing::debug!("a caller has not confirmed its answer");
        }
    }

    /// Sends nothing, and lets the caller time out by its own clock, which may lag slightly.
    async fn give_up(self) {
        // The call is over regardless of the result.
        drop(tokio::time::timeout(DEADLINE_GRACE, self.begun.send.stopped()).await);
        self.reset();
    }

    /// Resets the stream so that a partial response cannot look complete.
    fn reset(mut self) {
        // Fails only where the stream has ended already.
        let _ = self
            .begun
            .send
            .reset(VarInt::from_u32(Cancelled::REASON.code));
    }
}
