//! Retries, failover and hedging.
//!
//! A request known not to have run goes to the next handler immediately. Otherwise it is resent
//! only if the function is idempotent, in which case attempts may overlap. A repeat of a request
//! with an idempotency key is marked as such. A handler accepts it only if it would remember the
//! key, had the first request run.

use {
    super::{
        attempt::{Ended, NotRunCause},
        pool::{Choice, Pool, Tried},
        prefer::Preference,
        record::Slot,
        stream::Responses,
    },
    crate::functions::{status::CandidateInfo, trace::TraceContext, types::Readings},
    bytes::Bytes,
    core::{
        future::pending,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    futures::{StreamExt, future::join_all, stream::FuturesUnordered},
    mosaik_peers::{
        transport::{
            close::{
                ProtocolViolation, Reason,
                functions::{
                    DifferentType, FunctionNotFound, HandlerFailure, KeyUnknown, NoCapacity,
                    NotAllowed, NotGranted, RequestTooLarge, TooManyKeys,
                },
            },
            links::LinkError,
        },
        util::{PeerId, sleep_until_some},
    },
    mosaik_primitives::{Digest, EncodeError, shape::Mismatch},
    std::sync::Arc,
    tokio::time::Instant,
};

/// Retry delay for a handler that was unreachable or did not know the function.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long after this node's catalog entry changes a `NotAllowed` refusal is still
/// retried, because the handler may not have received this node's new ticket yet.
const TICKET_PROPAGATION: Duration = Duration::from_secs(2);
const MAX_ATTEMPTS: usize = 3;
/// A handler that refused a call is retried only if the time left is at least `RETRY_TIME_FACTOR`
/// times the duration of the refused attempt. Otherwise the retry might time out, which
/// would turn a definite refusal into an unknown outcome.
const RETRY_TIME_FACTOR: u32 = 4;
/// The time that must be left for a retry (see [`RETRY_TIME_FACTOR`]) is clamped to the range from
/// `timeout / MIN_RESERVE_DIVISOR` to `timeout / MAX_RESERVE_DIVISOR`.
const MIN_RESERVE_DIVISOR: u32 = 16;
const MAX_RESERVE_DIVISOR: u32 = 4;

pub(super) struct EncodedCall {
    pub(super) request: Bytes,
    pub(super) deadline: Instant,
    pub(super) key: Option<Digest>,
    pub(super) trace: Option<TraceContext>,
    pub(super) trace_state: Option<Arc<str>>,
    pub(super) preference: Preference,
    /// Whether the call is streaming.
    pub(super) many: bool,
    /// Whether this only asks a handler for its shapes. `request` is then empty.
    pub(super) asks_shapes: bool,
}

pub(super) enum Answered {
    /// The result of a non-streaming call: the encoded value or the encoded application error.
    One(Result<Bytes, Bytes>, Readings),
    Many(Responses),
}

#[derive(Debug)]
pub(super) enum Failure {
    Timeout,
    Unavailable,
    /// No handler was found, but one has other ticket requirements. Holds the difference.
    DifferentTickets(String),
    /// This caller or the only handlers lack a grant. Holds the explanation.
    NotGranted(String),
    Rejected(Reason),
    Transport(LinkError),
    Encode(EncodeError),
    TooLarge,
    DifferentType(Mismatch),
    Unknown(LinkError),
}

impl Failure {
    /// Returns whether no handler accepted the call, so that none has counted it.
    fn is_unserved(&self) -> bool {
        match self {
            Self::Unavailable
            | Self::DifferentTickets(_)
            | Self::NotGranted(_)
            | Self::Transport(_) => true,
            Self::Rejected(reason) => *reason != HandlerFailure::REASON,
            _ => false,
        }
    }

    /// Returns whether the call failed without learning the outcome of an earlier request with the
    /// same idempotency key, because it reached no handler that could report it.
    fn leaves_key_unchecked(&self) -> bool {
        match self {
            Self::Unavailable | Self::DifferentTickets(_) | Self::Transport(_) => true,
            Self::Rejected(reason) => {
                [KeyUnknown::REASON, NoCapacity::REASON, TooManyKeys::REASON].contains(reason)
            }
            _ => false,
        }
    }
}

struct Progress {
    begun: Instant,
    tried: Tried,
    running: usize,
    refusal: Option<NotRunCause>,
    /// How long the most recently refused attempt took.
    refused_in: Duration,
    /// The error of an attempt whose outcome is unknown.
    unknown: Option<LinkError>,
}

impl Progress {
    fn new() -> Self {
        Self {
            begun: Instant::now(),
            tried: Tried::default(),
            running: 0,
            refusal: None,
            refused_in: Duration::ZERO,
            unknown: None,
        }
    }

    fn failure(&mut self) -> Failure {
        if let Some(error) = self.unknown.take() {
            return Failure::Unknown(error);
        }
        match self.refusal.take() {
            Some(NotRunCause::Rejected(reason)) if reason != FunctionNotFound::REASON => {
                Failure::Rejected(reason)
            }
            Some(NotRunCause::Unreachable(error)) => Failure::Transport(error),
            // An attempt was under way, but the deadline passed before it sent the request.
            None if self.running > 0 => Failure::Transport(LinkError::Timeout),
            _ => Failure::Unavailable,
        }
    }

    fn refused(
        &mut self,
        peer: PeerId,
        retry_at: Option<Instant>,
        refusal: NotRunCause,
        started: Instant,
    ) {
        self.tried.insert(peer, retry_at);
        self.refusal = Some(refusal);
        self.refused_in = started.elapsed();
    }

    /// Returns `true` if `peer` refused and too little time remains to retry it.
    fn is_late(&self, peer: &PeerId, deadline: Instant) -> bool {
        // An unreachable handler never received the request, so retry until the deadline.
        if !matches!(self.refusal, Some(NotRunCause::Rejected(_))) || !self.tried.has(peer) {
            return false;
        }
        let all = deadline.saturating_duration_since(self.begun);
        let left = deadline.saturating_duration_since(Instant::now());
        left < (self.refused_in * RETRY_TIME_FACTOR)
            .clamp(all / MIN_RESERVE_DIVISOR, all / MAX_RESERVE_DIVISOR)
    }
}

impl Pool {
    /// Executes a request on a handler that accepts it.
    #[mosaik_macros::precompiled]
    pub(super) async fn call(&self, encoded_call: &EncodedCall) -> Result<Answered, Failure> {
        let mut progress = Progress::new();
        // Set while a handler may have received the request without having answered it.
        let is_sent = AtomicBool::new(false);
        let settled = self.settle(encoded_call, &mut progress, &is_sent);
        let result = match tokio::time::timeout_at(encoded_call.deadline, settled).await {
            Ok(settled) => settled,
            Err(_) if is_sent.into_inner() => Err(Failure::Timeout),
            Err(_) => Err(match progress.failure() {
                Failure::Unavailable => self.unavailable(),
                failure => failure,
            }),
        };
        let result = result.map_err(|failure| self.explained(failure));
        if result.as_ref().is_err_and(Failure::is_unserved) {
            self.unserved.fetch_add(1, Ordering::Relaxed);
        }
        result.map_err(|failure| match self.handler_of_key(encoded_call) {
            Some(handler) if failure.leaves_key_unchecked() => {
                let handler = handler.fmt_short();
                let why = format!(
                    "{handler} got an earlier request with this key, and cannot tell its outcome"
                );
                Failure::Unknown(LinkError::Lost(why.into()))
            }
            _ => failure,
        })
    }

    /// Returns the failure that best explains why no handler was found.
    fn unavailable(&self) -> Failure {
        let ungranted = self.ungranted.lock().clone().map(Failure::NotGranted);
        ungranted
            .or_else(|| self.mismatch.lock().clone().map(Failure::DifferentTickets))
            .unwrap_or(Failure::Unavailable)
    }

    /// If a handler refused this caller for lack of a grant, returns a failure that names the
    /// grant.
    fn explained(&self, failure: Failure) -> Failure {
        let Failure::Rejected(reason) = failure else {
            return failure;
        };
        let why = self.settings.gate.explain(reason);
        why.map_or(failure, Failure::NotGranted)
    }

    async fn settle(
        &self,
        encoded_call: &EncodedCall,
        progress: &mut Progress,
        is_sent: &AtomicBool,
    ) -> Result<Answered, Failure> {
        if self.settings.config.idempotent && !encoded_call.many {
            return self
                .settle_idempotent(encoded_call, progress, is_sent)
                .await;
        }
        let routes = &self.settings.functions.0.key_routes;
        let key = self.route_key(encoded_call);
        loop {
            let (candidate, slot) = self.next(encoded_call, progress).await?;
            let peer = *candidate.entry().id();
            let keyed = key.map(|key| {
                let keyed = routes.begin(key, peer, is_sent);
                keyed.ok_or(Failure::Rejected(TooManyKeys::REASON))
            });
            let keyed = keyed.transpose()?;
            let repeat = keyed.as_ref().and_then(|keyed| keyed.repeat);
            let started = Instant::now();
            progress.running = 1;
            let ended = self
                .attempt(&candidate, &slot, encoded_call, repeat, is_sent)
                .await;
            progress.running = 0;
            is_sent.store(!matches!(ended, Ended::NotRun(_)), Ordering::Relaxed);
            drop(keyed);
            match ended {
                Ended::Settled(settled) => return settled,
                Ended::Unknown(error) => return Err(Failure::Unknown(error)),
                Ended::NotRun(refusal) => {
                    let retry_at = self.retry_at(&refusal);
                    progress.refused(peer, retry_at, refusal, started);
                }
            }
        }
    }

    /// Tries handlers until one answers. The request is idempotent, so attempts may overlap.
    async fn settle_idempotent(
        &self,
        encoded_call: &EncodedCall,
        progress: &mut Progress,
        is_sent: &AtomicBool,
    ) -> Result<Answered, Failure> {
        self.budget.deposit();
        let mut attempts = FuturesUnordered::new();
        // A call's first retry is always allowed. Later ones draw on the shared retry budget.
        let mut is_free = true;
        let mut may_retry = || std::mem::take(&mut is_free) || self.budget.withdraw();
        let mut should_start = true;
        let mut latest = None;
        loop {
            let next = if attempts.is_empty() {
                Some(self.next(encoded_call, progress).await?)
            } else if should_start {
                match self.choose(encoded_call, &progress.tried) {
                    Choice::Handler(candidate, slot) => Some((candidate, slot)),
                    _ => None,
                }
            } else {
                None
            };
            should_start = false;
            if let Some((candidate, slot)) = next {
                let peer = *candidate.entry().id();
                latest = Some(peer);
                progress.tried.insert(peer, None);
                progress.running += 1;
                let started = Instant::now();
                attempts.push(async move {
                    let ended = self
                        .attempt(&candidate, &slot, encoded_call, None, is_sent)
                        .await;
                    (peer, started, ended)
                });
            }
            tokio::select! {
                biased;
                Some((peer, started, ended)) = attempts.next() => {
                    progress.running -= 1;
                    if attempts.is_empty() {
                        is_sent.store(false, Ordering::Relaxed);
                    }
                    match ended {
                        Ended::Settled(settled) => return settled,
                        Ended::NotRun(refusal) => {
                            progress.refused(peer, self.retry_at(&refusal), refusal, started);
                        }
                        Ended::Unknown(error) => {
                            progress.tried.insert(peer, Some(Instant::now() + RETRY_DELAY));
                            if attempts.is_empty() && !may_retry() {
                                return Err(Failure::Unknown(error));
                            }
                            progress.unknown = Some(error);
                        }
                    }
                }
                () = self.stalls(encoded_call, progress, latest) => should_start = may_retry(),
            }
        }
    }

    #[mosaik_macros::precompiled]
    pub(super) async fn call_all(
        &self,
        encoded_call: &EncodedCall,
    ) -> Vec<(PeerId, Result<Answered, Failure>)> {
        let candidates = Arc::clone(&self.candidates.borrow());
        let attempts = candidates.iter().map(|(peer, candidate)| async move {
            (*peer, self.call_once(candidate, encoded_call).await)
        });
        join_all(attempts).await
    }

    /// Makes one attempt on the given handler.
    #[mosaik_macros::precompiled]
    pub(super) async fn call_once(
        &self,
        candidate: &CandidateInfo,
        encoded_call: &EncodedCall,
    ) -> Result<Answered, Failure> {
        let slot = candidate.record.take(Instant::now(), 0, &self.slot_freed);
        let is_sent = AtomicBool::new(false);
        let attempt = self.attempt(candidate, &slot, encoded_call, None, &is_sent);
        match tokio::time::timeout_at(encoded_call.deadline, attempt).await {
            Ok(Ended::Settled(settled)) => settled,
            Ok(Ended::NotRun(NotRunCause::Rejected(reason))) => {
                Err(self.explained(Failure::Rejected(reason)))
            }
            Ok(Ended::NotRun(NotRunCause::Unreachable(error))) => Err(Failure::Transport(error)),
            Ok(Ended::Unknown(error)) => Err(Failure::Unknown(error)),
            Err(_) if is_sent.into_inner() => Err(Failure::Timeout),
            Err(_) => Err(Failure::Transport(LinkError::Timeout)),
        }
    }

    /// Waits for an available handler. Fails if no handler is worth retrying.
    async fn next(
        &self,
        encoded_call: &EncodedCall,
        progress: &mut Progress,
    ) -> Result<(CandidateInfo, Slot), Failure> {
        let is_late = |candidate: &CandidateInfo, progress: &Progress| {
            progress.is_late(candidate.entry().id(), encoded_call.deadline)
        };
        if let Choice::Handler(candidate, slot) = self.choose(encoded_call, &progress.tried) {
            if is_late(&candidate, progress) {
                return Err(progress.failure());
            }
            return Ok((candidate, slot));
        }
        let mut candidates = self.candidates.subscribe();
        let tasks = self.settings.functions.0.links.tasks();
        loop {
            if tasks.is_cancelled() {
                return Err(Failure::Transport(LinkError::Shutdown));
            }
            // Register before checking, to avoid a missed wakeup.
            let slot_freed = self.slot_freed.notified();
            tokio::pin!(slot_freed);
            slot_freed.as_mut().enable();
            candidates.mark_unchanged();
            let later = match self.choose(encoded_call, &progress.tried) {
                Choice::Handler(candidate, _) if is_late(&candidate, progress) => {
                    return Err(progress.failure());
                }
                Choice::Handler(candidate, slot) => return Ok((candidate, slot)),
                Choice::Exhausted => return Err(progress.failure()),
                Choice::Later(until) => Some(until),
                Choice::NoHandlers => None,
            };
            tokio::select! {
                () = slot_freed => {}
                () = sleep_until_some(later) => {}
                () = tasks.cancelled() => {}
                Ok(()) = candidates.changed() => {
                    // The handlers have changed, so one that refused the call may now accept it.
                    progress.tried.allow_retries();
                }
            }
        }
    }

    /// Returns when to retry after `refusal`, or `None` if retrying is pointless.
    fn retry_at(&self, refusal: &NotRunCause) -> Option<Instant> {
        let now = Instant::now();
        let NotRunCause::Rejected(reason) = refusal else {
            return Some(now + RETRY_DELAY);
        };
        let permanent = [
            DifferentType::REASON,
            KeyUnknown::REASON,
            ProtocolViolation::REASON,
            RequestTooLarge::REASON,
        ];
        if *reason == NoCapacity::REASON {
            // Allow a retry at once. No delay is needed here, because handler selection already
            // skips a handler for a while after it has reported being at capacity.
            return Some(now);
        }
        if [NotAllowed::REASON, NotGranted::REASON].contains(reason) {
            let me = self.settings.functions.0.discovery.me();
            let age = (chrono::Utc::now() - me.updated_at()).to_std();
            let is_recent = age.is_ok_and(|age| age < TICKET_PROPAGATION);
            return is_recent.then_some(now + RETRY_DELAY);
        }
        (!permanent.contains(reason)).then_some(now + RETRY_DELAY)
    }

    /// Resolves when the handler is so slow or silent that an idempotent request should also be
    /// sent to another handler.
    async fn stalls(
        &self,
        encoded_call: &EncodedCall,
        progress: &Progress,
        latest: Option<PeerId>,
    ) {
        let Some(latest) = latest.filter(|_| progress.running < MAX_ATTEMPTS) else {
            return pending().await;
        };
        let mut candidates = self.candidates.subscribe();
        while !self.has_others(&progress.tried) {
            if candidates.changed().await.is_err() {
                return pending().await;
            }
        }
        let usual = self.settings.config.hedge_at;
        let usual = usual.and_then(|share| self.latencies.percentile(share));
        let left = encoded_call
            .deadline
            .saturating_duration_since(Instant::now());
        let hedge_delay = usual.unwrap_or(left / 3).max(Duration::from_millis(1));
        let may_hedge = usual.is_some() || !matches!(encoded_call.preference, Preference::Nearest);
        tokio::select! {
            () = self.settings.functions.0.links.silence(&latest) => {}
            () = tokio::time::sleep(hedge_delay), if may_hedge => {}
        }
    }
}
