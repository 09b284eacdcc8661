//! A consumer's worker: keeps one subscription to one producer.

use {
    super::{
        builder::Shared,
        event::ConsumerEvent,
        gap::{Gap, StopAt},
        intake::Intake,
        offsets::{OffsetGuard, Received},
        pauses::Pauses,
        reader::{Read, Reader, ReaderError},
        sources::{SourceState, Sources},
        waits::RetryDelays,
    },
    crate::streams::{
        frame::{Control, Reset},
        greeting::{Reply, Resume, Share, Since, Subscribe, Subscribed},
        producer::expired,
        report::{self, Reporter},
        status::{ChannelInfo, State, Stats},
    },
    bytes::Bytes,
    core::future::poll_fn,
    iroh::endpoint::{ApplicationClose, ConnectionError, ReadError, VarInt, WriteError},
    mosaik_peers::{
        peer::PeerInfo,
        tickets::{Denial, Expiration},
        transport::{
            close::{
                self, DifferentType, GracefulShutdown, NoCapacity, NotAllowed, ProtocolViolation,
                Reason, StreamNotFound, Success, TooManyConnections, UnexpectedClose, UnknownPeer,
            },
            links::{LinkError, Opened, Protocol},
        },
        util::{
            PeerId,
            inspection::{Cause, report::Subject},
        },
    },
    mosaik_primitives::{
        Digest,
        codec::Versioned,
        shape::{Mismatch, Shape},
    },
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::sync::watch,
};

/// The error text for when the producer's node allows no more subscriptions from this node.
const TOO_MANY: &str = "TooManyConnections: the producer's node serves no more subscriptions of this \
     node (Limits::substreams_per_peer)";
/// The refusals that concern this consumer in particular, rather than the producer's state.
const CONSUMER_REFUSALS: [Reason; 5] = [
    NotAllowed::REASON,
    close::functions::NotGranted::REASON,
    close::functions::Unconfirmed::REASON,
    DifferentType::REASON,
    ProtocolViolation::REASON,
];
/// A subscription that lasts this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);
/// How long to keep trying to reconnect after a connection breaks, even if discovery no
/// longer lists the producer. This matches a lossless producer's default resume window.
const RECONNECT_WINDOW: Duration = Duration::from_secs(10);
const RECONNECT_DELAY: Duration = Duration::from_millis(500);
/// Bytes reserved for the handshake fields other than the criteria and the item's schema.
const HANDSHAKE_OVERHEAD: usize = 1 << 10;
/// Timeout for telling the producer how many items were delivered, when a subscription ends.
const FINAL_REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// What the consumer currently knows about a producer, as passed to that producer's worker.
#[derive(Clone, Debug)]
pub(super) struct Target {
    pub(super) info: PeerInfo,
    pub(super) expiration: Expiration,
    /// Why the consumer no longer wants this producer. Set when it cancels the subscription.
    pub(super) unwanted: Option<Unwanted>,
    /// Whether the producer is in the catalog and lists the stream.
    pub(super) advertised: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Unwanted {
    /// The producer does not meet the consumer's requirements.
    Other,
    /// The producer has no valid ticket.
    Denied(Denial),
}

struct SourceGuard<'s> {
    sources: &'s Sources,
    producer: PeerId,
}

impl Drop for SourceGuard<'_> {
    fn drop(&mut self) {
        self.sources.close(&self.producer);
    }
}

/// Reads from one producer, resubscribing until it is gone or the consumer no longer wants it.
pub(super) async fn run(shared: Arc<Shared>, mut targets: watch::Receiver<Target>) {
    let mut waits = RetryDelays::new(&shared.config.backoff);
    let producer = *targets.borrow().info.id();
    let guard = SourceGuard {
        sources: &shared.sources,
        producer,
    };
    let mut reconnecting_since: Option<Instant> = None;
    // Whether a type mismatch has already been reported.
    let mut has_reported_mismatch = false;
    let mut has_everything = false;
    let mut was_away = false;
    let mut grants = shared
        .streams
        .owner()
        .access
        .map(|access| access.changed.subscribe());
    loop {
        let target = targets.borrow_and_update().clone();
        if !target.advertised && reconnecting_since.is_none() {
            break;
        }
        if target.expiration.is_expired() {
            // The producer's ticket has expired. Ask the coordinator to check it again: it will
            // either send a renewed expiry through `targets`, or end this task.
            shared.recheck.notify_one();
            if targets.changed().await.is_err() {
                break;
            }
            continue;
        }
        let since = Instant::now();
        let mut attempt = Attempt::new(&shared, target, targets.clone());
        attempt.has_reported_mismatch = has_reported_mismatch;
        attempt.has_everything = has_everything;
        attempt.was_away = was_away;
        let ended = attempt.subscribe(reconnecting_since).await;
        has_reported_mismatch = ended == Ended::Refused(Some(DifferentType::REASON));
        if matches!(ended, Ended::Connected(_)) && since.elapsed() >= STABLE_AFTER {
            waits.reset();
        }
        reconnecting_since = attempt.record(ended, reconnecting_since);
        if reconnecting_since.is_none() {
            attempt.report_gap_if_away();
        }
        was_away = attempt.was_away;
        has_everything = match ended {
            Ended::Unconfirmed => true,
            Ended::Connected(_) => false,
            Ended::Refused(_) => has_everything && reconnecting_since.is_some(),
        };
        // Dropping the attempt updates `Consumer::producers` and then emits the attempt's event.
        drop(attempt);
        if !targets.borrow().advertised && reconnecting_since.is_none() {
            break;
        }
        let mut wait = waits.next(ended == Ended::Refused(Some(NoCapacity::REASON)));
        if reconnecting_since.is_some() {
            wait = wait.min(RECONNECT_DELAY);
        }
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            changed = targets.changed() => {
                if changed.is_err() {
                    break;
                }
                waits.reset();
            }
            () = shared.streams.0.links.may_be_reachable(&producer) => waits.reset(),
            // The producer may admit this consumer now.
            Some(()) = async { grants.as_mut()?.changed().await.ok() } => waits.reset(),
        }
    }
    drop(guard);
    // Drop `targets` before notifying the coordinator, because the coordinator recognizes a
    // finished worker by its closed channel.
    drop(targets);
    shared.recheck.notify_one();
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ended {
    /// There was a subscription, which ended for this reason.
    Connected(Reason),
    /// The whole stream arrived, but the connection broke before the producer confirmed the final
    /// report. The worker resumes the subscription, so that the producer does not count a loss.
    Unconfirmed,
    /// No subscription was established. Holds the producer's reason, if any.
    Refused(Option<Reason>),
}

/// One subscription attempt, listed in `Consumer::producers` while it exists.
struct Attempt<'s> {
    shared: &'s Arc<Shared>,
    target: Target,
    /// Updates about the producer, watched to learn when its tickets expire or are rejected.
    admission: watch::Receiver<Target>,
    producer: PeerId,
    key: Digest,
    state: watch::Sender<State>,
    stats: Arc<Stats>,
    connected: bool,
    /// Whether the previous attempt reported a type mismatch.
    has_reported_mismatch: bool,
    /// Whether this attempt only follows up on [`Ended::Unconfirmed`].
    has_everything: bool,
    /// Whether a lossless subscription broke while this process was suspended, and has not resumed.
    was_away: bool,
    /// Whether the producer is lossless.
    is_lossless: bool,
    /// Whether the consumer has just switched to this producer, whose earlier items it did not
    /// want.
    has_switched: bool,
    started: Instant,
    /// The event to emit once this attempt is no longer listed in `Consumer::producers`.
    outcome: Option<ConsumerEvent>,
}

impl<'s> Attempt<'s> {
    fn new(shared: &'s Arc<Shared>, target: Target, admission: watch::Receiver<Target>) -> Self {
        let producer = *target.info.id();
        let (state, watcher) = watch::channel(State::Connecting);
        let key = Digest::from_bytes(*producer.as_bytes());
        let stats = Arc::new(Stats::new(shared.stats.labels().clone()));
        let channel = ChannelInfo {
            stream_id: shared.config.stream_id,
            criteria: Arc::new(shared.config.criteria.clone()),
            producer_id: producer,
            consumer_id: shared.streams.local_id(),
            peer: target.info.clone(),
            state: watcher,
            stats: Arc::clone(&stats),
        };
        shared.channels.insert(key, channel);
        Self {
            shared,
            target,
            admission,
            producer,
            key,
            state,
            stats,
            connected: false,
            has_reported_mismatch: false,
            has_everything: false,
            was_away: false,
            is_lossless: false,
            has_switched: false,
            started: Instant::now(),
            outcome: None,
        }
    }

    /// Subscribes and reads. A reconnect's handshake must finish within `RECONNECT_WINDOW`.
    async fn subscribe(&mut self, reconnecting_since: Option<Instant>) -> Ended {
        let resume = self.shared.offsets.lock().of(&self.producer);
        let max_wait = reconnecting_since
            .map(|since| (since + RECONNECT_WINDOW).saturating_duration_since(Instant::now()));
        let open = self.open(resume);
        let opened = match max_wait {
            Some(max_wait) => tokio::time::timeout(max_wait.max(RECONNECT_DELAY), open)
                .await
                .unwrap_or(Err(LinkError::Timeout)),
            None => open.await,
        };
        let mut opened = match opened {
            Ok(opened) => opened,
            Err(error) => return self.refused(&error),
        };
        let limits = self.shared.streams.0.links.limits();
        let Ok(reply) = Reply::from_versioned(&opened.reply, limits.reply_bytes) else {
            return self.refused(&LinkError::Malformed);
        };
        let reading = match self.shared.wanted.reading(&reply.shape) {
            Ok(reading) => reading,
            Err(mismatch) => return self.handle_mismatch(&mismatch),
        };
        self.warn_of_unknown_field(&reply.shape);
        let mut subscribed = reply.subscribed;
        if let Some(age) = reply.age {
            let since = self.choose_start(age);
            if since == Since::First {
                subscribed.start = 0;
            }
            if opened.send.write_all(&[since.to_byte()]).await.is_err() {
                return self.refused(&LinkError::Lost("the handshake was interrupted".into()));
            }
        }
        self.is_lossless = reply.is_lossless;
        self.has_switched = self.shared.preferred.is_some() && reconnecting_since.is_none();
        self.accepted(resume, &subscribed);
        let mut offset = OffsetGuard {
            offsets: &self.shared.offsets,
            producer: self.producer,
            subscribed,
            received: Received::default(),
        };
        let mut reader = Reader::new(opened.recv, limits.frame_bytes, reading);
        let mut reporter = Reporter::new(opened.send);
        let mut intake = Arc::clone(&self.shared.queue).intake(self.producer);
        let mut admission = self.admission.clone();
        let mut pauses = Pauses::new();
        let is_connected = || opened.link.connection().close_reason().is_none();
        let (reason, event_reason) = tokio::select! {
            biased;
            () = opened.link.expelled() => (NotAllowed::REASON, NotAllowed.into()),
            reason = self.read(&mut reader, &mut reporter, &mut *intake, &mut offset.received) => {
                (reason, reason.into())
            }
            () = expired(&mut admission, |target| target.expiration) => {
                (NotAllowed::REASON, not_allowed(&Denial::EXPIRED))
            }
            never = pauses.watch(is_connected) => match never {},
        };
        let mut ended = Ended::Connected(reason);
        if [Success::REASON, GracefulShutdown::REASON].contains(&reason) {
            // The producer is waiting for the final count of delivered items, so send it now,
            // before this process has a chance to exit.
            let last = reporter.end(offset.received.delivered);
            let reported = tokio::time::timeout(FINAL_REPORT_TIMEOUT, last).await;
            let may_be_lost = match opened.link.connection().close_reason() {
                None => reported.is_err(),
                Some(ConnectionError::ApplicationClosed(close)) => UnexpectedClose == close,
                Some(_) => true,
            };
            if may_be_lost && reason == Success::REASON {
                ended = Ended::Unconfirmed;
            }
        } else {
            reader.stop(VarInt::from_u32(reason.code));
            // A consumer that shares the stream misses nothing while it is away, because its items
            // go to the other consumers.
            self.was_away = self.is_lossless && self.shared.share.is_none() && pauses.check();
        }
        drop(offset);
        debug!(producer = %self.producer.fmt_short(), ?reason, "subscription ended");
        self.outcome = Some(self.disconnected(event_reason));
        ended
    }

    /// Records how the attempt ended. If the worker should keep reconnecting, returns the time from
    /// which `RECONNECT_WINDOW` is measured.
    fn record(&self, ended: Ended, reconnecting_since: Option<Instant>) -> Option<Instant> {
        // After a stream has ended, this worker subscribes again in case the node has a new
        // producer. A node that is shutting down may refuse for any reason or not answer. The
        // stream has still arrived in full, so keep the state `Ended`.
        if matches!(ended, Ended::Refused(why) if why.is_none_or(|reason| !CONSUMER_REFUSALS.contains(&reason)))
            && self.shared.sources.state(&self.producer) == Some(SourceState::Ended)
        {
            return None;
        }
        let (state, torn, reconnecting_since) = match ended {
            Ended::Connected(reason) if reason == Success::REASON => {
                (SourceState::Ended, false, None)
            }
            Ended::Connected(reason)
                if [GracefulShutdown::REASON, NotAllowed::REASON].contains(&reason) =>
            {
                (SourceState::Lost, true, None)
            }
            Ended::Connected(_) => (SourceState::Expected, true, Some(Instant::now())),
            Ended::Unconfirmed => (SourceState::Expected, false, Some(Instant::now())),
            Ended::Refused(Some(StreamNotFound::REASON)) if reconnecting_since.is_none() => {
                return None;
            }
            Ended::Refused(Some(StreamNotFound::REASON)) => (SourceState::Lost, false, None),
            // After a long absence, the producer's node takes a moment to list this node again.
            Ended::Refused(Some(UnknownPeer::REASON))
                if reconnecting_since.is_some_and(|since| since.elapsed() < RECONNECT_WINDOW) =>
            {
                return reconnecting_since;
            }
            Ended::Refused(Some(_)) => (SourceState::Refused, false, None),
            Ended::Refused(None) => {
                let since = reconnecting_since.unwrap_or_else(Instant::now);
                if since.elapsed() < RECONNECT_WINDOW {
                    return Some(since);
                }
                (SourceState::Lost, false, None)
            }
        };
        let state = match ended {
            Ended::Refused(_) if self.has_everything => SourceState::Ended,
            _ => state,
        };
        self.shared.sources.leave(self.producer, state, torn);
        reconnecting_since
    }

    /// Decides where the subscription starts: at the producer's first item if this consumer is at
    /// least as old as the producer (`age`), or else at its next item.
    fn choose_start(&self, age: Duration) -> Since {
        let mut own_age = self.shared.since.elapsed();
        // The producer measured `age` earlier in the handshake, so this consumer can seem to be the
        // older one when it is not. A consumer that asks for history expects to have joined late,
        // so favour that outcome by subtracting the handshake time from its age.
        if self.shared.config.criteria.history() > 0 {
            own_age = own_age.saturating_sub(self.started.elapsed());
        }
        if own_age >= age {
            Since::First
        } else {
            Since::Now
        }
    }

    async fn open(&self, resume: Option<Resume>) -> Result<Opened, LinkError> {
        let mut nested = None;
        loop {
            let opened = self.send_handshake(resume, nested.clone()).await?;
            // If the producer's type nests unions, it has refused the flat form. Retry once with
            // the nested form.
            let reply = Reply::from_versioned(&opened.reply, opened.reply.len()).ok();
            match reply.and_then(|reply| self.shared.wanted.nested_for(&reply.shape)) {
                form @ Some(_) if nested.is_none() => nested = form,
                _ => return Ok(opened),
            }
        }
    }

    async fn send_handshake(
        &self,
        resume: Option<Resume>,
        nested: Option<Arc<Shape>>,
    ) -> Result<Opened, LinkError> {
        let config = &self.shared.config;
        let links = &self.shared.streams.0.links;
        let criteria = config.criteria.to_wire();
        let capacity = links
            .limits()
            .greeting_bytes
            .saturating_sub(criteria.len() + HANDSHAKE_OVERHEAD);
        let greeting = Subscribe {
            criteria,
            resume,
            shape: self.shared.wanted.to_wire(nested, capacity),
        };
        let greeting = match self.shared.share {
            Some(name) => Share {
                subscribe: greeting,
                name,
            }
            .to_versioned(),
            None => greeting.to_versioned(),
        };
        let greeting = greeting.map_err(|_| LinkError::Malformed)?;
        let addr = self.target.info.address().clone();
        links
            .open(addr, Protocol::Stream, config.stream_id, greeting)
            .await
    }

    /// Handles a type mismatch. The producer detects it too and ends the subscription.
    fn handle_mismatch(&mut self, mismatch: &Mismatch) -> Ended {
        self.shared.meter.rejected.increment(1);
        let Shared {
            streams, subject, ..
        } = &**self.shared;
        streams.refused(
            subject,
            &self.producer,
            Cause::OurType,
            &mismatch.to_string(),
        );
        if !self.has_reported_mismatch {
            let producer = self.producer.fmt_short();
            let stream = self.shared.subject.label();
            warn!(%producer, %stream, "this consumer's type cannot read the producer's: {mismatch}");
            let mut reason = ApplicationClose::from(DifferentType);
            reason.reason = mismatch.to_string().into();
            self.outcome = Some(ConsumerEvent::Refused {
                producer: self.producer,
                reason,
            });
        }
        Ended::Refused(Some(DifferentType::REASON))
    }

    fn refused(&mut self, error: &LinkError) -> Ended {
        self.shared.meter.rejected.increment(1);
        let refusal = error.refusal();
        let reason = refusal.unwrap_or(UnexpectedClose::REASON);
        debug!(producer = %self.producer.fmt_short(), %error, "subscription refused");
        let mut close = ApplicationClose::from(reason);
        if reason == TooManyConnections::REASON {
            close.reason = Bytes::from_static(TOO_MANY.as_bytes());
            if self.shared.sources.state(&self.producer) != Some(SourceState::Refused) {
                warn!(producer = %self.producer.fmt_short(), "{TOO_MANY}");
            }
        }
        if let Some(why) = self.shared.gate.explain(reason) {
            if self.shared.sources.state(&self.producer) != Some(SourceState::Refused) {
                warn!(producer = %self.producer.fmt_short(), "the producer refuses this consumer: {why}");
            }
            close = not_allowed(&why);
        }
        self.outcome = Some(ConsumerEvent::Refused {
            producer: self.producer,
            reason: close,
        });
        Ended::Refused(refusal)
    }

    fn accepted(&mut self, resume: Option<Resume>, subscribed: &Subscribed) {
        // A new session id means that the producer has restarted, so treat it as a new producer.
        let is_new = resume.is_none_or(|last| last.subscribed.session != subscribed.session);
        if is_new {
            self.report_gap_if_away();
        }
        self.was_away = false;
        self.shared
            .sources
            .connect(self.producer, &self.stats, is_new);
        self.connected = true;
        self.shared.meter.accepted.increment(1);
        self.shared.meter.producers.increment(1.0);
        self.stats.set_connected(true);
        self.state.send_replace(State::Connected);
        self.shared.update_online();
        self.shared.emit(ConsumerEvent::Connected {
            producer: self.producer,
        });
    }

    async fn read(
        &self,
        reader: &mut Reader,
        reporter: &mut Reporter,
        intake: &mut dyn Intake,
        received: &mut Received,
    ) -> Reason {
        loop {
            let mut read = intake.parse(reader);
            // Deliver the items decoded before any error.
            self.deliver(intake, received, reporter).await;
            if self.shared.share.is_some() && reporter.is_behind(received.delivered) {
                poll_fn(|cx| intake.poll_taken(cx)).await;
                // Without the report, the producer gives the remaining items to another consumer.
                if reporter.report_now(received.delivered).await.is_err() {
                    return UnexpectedClose::REASON;
                }
            }
            if matches!(read, Ok(Read::Parsed)) {
                // Report the delivered count before waiting for more data, because the producer may
                // have paused until it gets that report.
                log_report_error(&reporter.report(received.delivered).await);
                read = if reporter.is_behind(received.delivered) {
                    let fetch_briefly = tokio::time::timeout(report::IDLE_DELAY, reader.fetch());
                    if let Ok(read) = fetch_briefly.await {
                        read
                    } else {
                        log_report_error(&reporter.report_now(received.delivered).await);
                        reader.fetch().await
                    }
                } else {
                    reader.fetch().await
                };
            }
            match read {
                Ok(Read::More | Read::Parsed) => {}
                Ok(Read::Control(Control::Missed(count))) => {
                    received.missed += u64::from(count);
                    self.missed(u64::from(count), self.is_lossless && !self.has_switched);
                }
                Ok(Read::Control(Control::End(code))) => return close::known(u64::from(code)),
                Err(ReaderError::Transport(ReadError::ConnectionLost(
                    ConnectionError::ApplicationClosed(close),
                ))) => {
                    // The producer's network has closed before this consumer read the stream's end.
                    if self.is_lossless && GracefulShutdown == close {
                        self.missed(0, true);
                    }
                    return close::known(close.error_code.into_inner());
                }
                Err(ReaderError::Transport(ReadError::Reset(code))) => {
                    let reset = Reset::from_code(code.into_inner());
                    if let Some(count @ 1..) = reset.missed(received.delivered) {
                        received.missed += count;
                        self.missed(count, self.is_lossless);
                    }
                    return close::known(u64::from(reset.code));
                }
                // A dying producer also closes its QUIC stream, so only an end frame means success.
                Ok(Read::Finished) | Err(ReaderError::Transport(_)) => {
                    return UnexpectedClose::REASON;
                }
                Err(error) => {
                    warn!(
                        producer = %self.producer.fmt_short(), %error,
                        "the producer sent data that cannot be decoded",
                    );
                    return ProtocolViolation::REASON;
                }
            }
        }
    }

    /// Moves a batch into the consumer's queue, waiting for capacity.
    async fn deliver(
        &self,
        intake: &mut dyn Intake,
        received: &mut Received,
        reporter: &mut Reporter,
    ) {
        let items = intake.batch_len();
        if items == 0 {
            return;
        }
        let bytes = intake.batch_bytes();
        // Update the stats before delivery, so they never lag behind what the application sees.
        self.stats.add(items, bytes);
        self.shared.stats.add(items, bytes);
        let meter = &self.shared.meter;
        meter.items.increment(items as u64);
        meter.bytes.increment(bytes as u64);
        meter.all_items.increment(items as u64);
        meter.all_bytes.increment(bytes as u64);
        let mut taken = self.shared.taken.get();
        loop {
            let pushed = poll_fn(|cx| {
                let before = intake.batch_len();
                let pushed = intake.poll_push(cx);
                received.delivered += (before - intake.batch_len()) as u64;
                pushed
            });
            if tokio::time::timeout(report::HEARTBEAT_INTERVAL, pushed)
                .await
                .is_ok()
            {
                reporter.add_received_bytes(bytes);
                return;
            }
            // The queue is still full. If the application is still taking items, send a report, so
            // that the producer does not consider this consumer stalled.
            let now = self.shared.taken.get();
            let is_reading = std::mem::replace(&mut taken, now) != now;
            if is_reading || reporter.is_behind(received.delivered) {
                log_report_error(&reporter.report_now(received.delivered).await);
            }
        }
    }

    fn disconnected(&self, reason: impl Into<ApplicationClose>) -> ConsumerEvent {
        ConsumerEvent::Disconnected {
            producer: self.producer,
            reason: reason.into(),
        }
    }

    /// Warns if the criteria test a field that the producer's items lack. A misspelled field is
    /// null in every item, so the stream would otherwise just look quiet.
    fn warn_of_unknown_field(&self, offered: &[u8]) {
        let config = &self.shared.config;
        if !config.criteria.wants_everything()
            && let Ok(shape) = Shape::from_wire(offered)
            && let Some(field) = config.criteria.unknown_field(&shape)
        {
            warn!(
                producer = %self.producer.fmt_short(), stream = %Subject::of(config.stream_id).label(),
                "the criteria test the field {field:?}, which the producer's items lack: {shape}"
            );
        }
    }

    /// Returns the close reason for an attempt that the consumer cancelled.
    fn cancel_reason(&self) -> ApplicationClose {
        match &self.admission.borrow().unwanted {
            Some(Unwanted::Denied(why)) => not_allowed(why),
            Some(Unwanted::Other) => NotAllowed.into(),
            None if self.shared.streams.0.closing.is_cancelled() => GracefulShutdown.into(),
            None => Success.into(),
        }
    }

    /// Reports a gap if this process was suspended and the subscription cannot be resumed. The
    /// producer can no longer report that gap itself.
    fn report_gap_if_away(&mut self) {
        if std::mem::take(&mut self.was_away) {
            self.missed(0, true);
        }
    }

    /// Reports `count` lost items, or an unknown number if it is 0. `were_promised` says whether
    /// the program expects every one of them.
    fn missed(&self, count: u64, were_promised: bool) {
        self.stats.add_missed(count as usize);
        self.shared.stats.add_missed(count as usize);
        self.shared.emit(ConsumerEvent::Missed {
            producer: self.producer,
            count,
        });
        let gap = Gap {
            producer: self.producer,
            missed: (count > 0).then_some(count),
        };
        let stream = self.shared.subject.label();
        match self.shared.config.stop_at {
            StopAt::Lossless if were_promised => {
                error!(%stream, "{gap}, and stops at the gap");
                self.shared.queue.push_gap(gap);
            }
            StopAt::Any => self.shared.queue.push_gap(gap),
            StopAt::Nothing if were_promised => warn!(%stream, "{gap}"),
            StopAt::Lossless | StopAt::Nothing => {}
        }
    }
}

pub(super) fn not_allowed(why: &impl core::fmt::Display) -> ApplicationClose {
    let mut reason = ApplicationClose::from(NotAllowed);
    reason.reason = format!("{NotAllowed}: {why}").into();
    reason
}

/// Logs a failure to send a progress report. No other handling is needed, because reading
/// from the producer will reveal why the subscription ended.
fn log_report_error(reported: &Result<(), WriteError>) {
    if reported.is_err() {
        trace!("the producer stopped reading reports");
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if self.shared.sources.state(&self.producer) == Some(SourceState::Connected) {
            // An attempt that ends normally changes the state from `Connected`, so this attempt
            // must have been cancelled.
            self.shared.sources.close(&self.producer);
        }
        self.state.send_replace(State::Terminated);
        self.stats.set_connected(false);
        self.shared.channels.remove(&self.key, &self.stats);
        if self.connected {
            self.shared.meter.producers.decrement(1.0);
        }
        self.shared.update_online();
        let outcome = self.outcome.take();
        let dropped = || {
            self.connected
                .then(|| self.disconnected(self.cancel_reason()))
        };
        if let Some(outcome) = outcome.or_else(dropped) {
            self.shared.emit(outcome);
        }
    }
}
