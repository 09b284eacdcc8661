//! [`Policy`]: decides which peers are admitted, and until when. All validator calls go through it.
//!
//! Validators are application code, so they run on dedicated threads, one peer at a time per
//! policy. A stalled validator therefore affects only its own policy.
//!
//! A verdict is cached until the peer's entry changes, the validator reports a
//! [change](TicketValidator::changes), or the ticket expires. Expiry uses the wall clock, which
//! keeps running during suspend. Each policy has its own cache, because validators with the same
//! signature may have different keys.

use {
    super::{Changes, Denial, Expiration, TicketValidator, ask, is_met, pool, validator},
    crate::{
        peer::{PeerEntryVersion, PeerInfo},
        util::{
            ByReason, NetworkId, PeerId, SLOW_WARNING_INTERVAL,
            inspection::{Probes, report::Subject},
            label, meter,
        },
    },
    mosaik_jwt::Listener,
    parking_lot::{Condvar, Mutex, MutexGuard},
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, OnceLock},
        time::{Duration, Instant},
    },
    tokio::{
        runtime::Handle,
        sync::{oneshot, watch},
    },
};

/// Time limit for validating one peer. While a validation is overdue, the peers that are
/// waiting for a verdict are rejected.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to cache a verdict that can change without notice. This applies to rejections,
/// since a ticket may become valid later, and to all verdicts of validators that do not
/// report changes.
const VERDICT_TTL: Duration = Duration::from_secs(2);
/// How soon a validator is asked again after [`Denial::UNDECIDED`].
const UNDECIDED_TTL: Duration = Duration::from_millis(50);
/// A policy logs at most one denial as a warning per interval, and the others at the info level.
const DENIAL_WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// Capacity of the verdict cache, and of the validation queue.
const MAX_PEERS: usize = 65_536;
/// To batch wake-ups while the validation queue is not empty, watchers are notified only
/// each time this many peers have been validated.
const NOTIFY_BATCH: usize = 64;

const PREDICATE_FAILED: Denial = Denial::fixed("predicate", "the `require` predicate is not met");
const STALLED: Denial = Denial::fixed("stalled", "the ticket validator timed out");
const QUEUE_FULL: Denial = Denial::fixed("crowded", "too many peers wait for the ticket validator");

/// The expiry of a peer's admission, or the reason for its rejection.
pub(crate) type Verdict = Result<Expiration, Denial>;

/// A predicate that a peer must meet.
pub type Require = Box<dyn Fn(&PeerInfo) -> bool + Send + Sync>;

/// Adds `predicate` to those that `require` combines.
pub fn also_require(require: &mut Require, predicate: Require) {
    let earlier = std::mem::replace(require, Box::new(|_| false));
    *require = Box::new(move |peer| earlier(peer) && predicate(peer));
}

/// Admits peers that meet a predicate and hold a valid ticket for each validator. Clones share
/// state.
#[derive(Clone)]
pub struct Policy(Arc<Inner>);

struct Inner {
    /// The policy's owner, for logs.
    owner: &'static str,
    /// Whether peers are expected to sometimes lack a ticket. If so, a rejection for a missing
    /// ticket is not reported.
    is_optional: bool,
    require: Require,
    validators: Vec<Arc<dyn TicketValidator>>,
    changes: Changes,
    /// Whether a validator may change its verdicts without telling us, so that it must be polled.
    needs_polling: bool,
    /// Whether all validators are the library's own rules for credentials.
    is_builtin: bool,
    state: Mutex<State>,
    verdict_ready: Condvar,
    updates: watch::Sender<()>,
    _listener: Arc<Listener>,
    refused: ByReason,
    /// Where denials are recorded for inspection, and the class and subject to which access is
    /// denied.
    record: OnceLock<(Probes, &'static str, Subject)>,
    /// The runtime to enter during validation, because validators may use Tokio.
    runtime: Option<Handle>,
}

#[derive(Default)]
struct State {
    verdicts: HashMap<PeerId, CachedVerdict>,
    /// Pending validations and their waiters.
    requests: HashMap<PeerId, Request>,
    order: VecDeque<PeerId>,
    has_worker: bool,
    busy_since: Option<Instant>,
    /// When a timeout was last logged.
    warned_at: Option<Instant>,
    warned_of_denial: Option<Instant>,
}

struct CachedVerdict {
    verdict: Verdict,
    /// The entry version that was validated.
    entry: PeerEntryVersion,
    changes: u64,
    cached_at: Instant,
}

struct Request {
    peer: PeerInfo,
    waiting: Vec<oneshot::Sender<Verdict>>,
}

impl Policy {
    /// Creates a policy. `owner` identifies it in logs, for example "a producer".
    pub fn new(
        network: &NetworkId,
        owner: &'static str,
        require: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        Self::build(network, (owner, false), require, validators)
    }

    /// Like [`Policy::new`], but shares the predicate with the builder's public configuration,
    /// which keeps a copy in `require`.
    pub fn sharing(
        network: &NetworkId,
        owner: &'static str,
        require: &mut Require,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        let shared = Arc::new(std::mem::replace(require, Box::new(|_| false)));
        let shared = move |peer: &PeerInfo| shared(peer);
        *require = Box::new(shared.clone());
        Self::new(network, owner, shared, validators)
    }

    /// Creates the policy that decides which of a group's admitted members may also write.
    pub fn of_writers(
        network: &NetworkId,
        owner: &'static str,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        Self::build(network, (owner, true), |_| true, validators)
    }

    fn build(
        network: &NetworkId,
        (owner, is_optional): (&'static str, bool),
        require: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        let (mut changes, mut needs_polling) = (Changes::never(), false);
        for validator in validators {
            match ask("a ticket validator", || validator.changes()).flatten() {
                Some(reported) => changes = changes.and(&reported),
                None => needs_polling = true,
            }
        }
        let updates = watch::Sender::new(());
        let listener: Arc<Listener> = {
            let updates = updates.clone();
            Arc::new(move || {
                updates.send_replace(());
            })
        };
        changes.listen(&listener);
        Self(Arc::new(Inner {
            owner,
            is_optional,
            require: Box::new(require),
            validators: validators.to_vec(),
            changes,
            needs_polling,
            is_builtin: validators.iter().all(TicketValidator::is_builtin),
            state: Mutex::default(),
            verdict_ready: Condvar::new(),
            updates,
            _listener: listener,
            refused: Meter::new(&[label("network", network)]).refused,
            record: OnceLock::new(),
            runtime: Handle::try_current().ok(),
        }))
    }

    /// Records the validators' denials as refusals of `subject`, which is a `class` such as `stream`.
    #[must_use]
    pub fn recording(self, probes: &Probes, class: &'static str, subject: Subject) -> Self {
        if self.needs_tickets() {
            self.0
                .record
                .get_or_init(|| (probes.clone(), class, subject));
        }
        self
    }

    /// Returns whether tickets are required. If not, watchers are never notified.
    pub fn needs_tickets(&self) -> bool {
        !self.0.validators.is_empty()
    }

    pub(super) fn needs_polling(&self) -> bool {
        self.0.needs_polling
    }

    /// Returns whether a peer meets the predicate, ignoring its tickets.
    pub fn is_met(&self, peer: &PeerInfo) -> bool {
        is_met(self.0.owner, || (self.0.require)(peer))
    }

    /// Returns the verdict on a peer, waiting for the validators if necessary.
    pub async fn admit(&self, peer: &PeerInfo) -> Verdict {
        loop {
            let verdict = self.ask(peer).await;
            if is_decided(&verdict) {
                return verdict;
            }
            // Ask again early if the validator reports that it has what it needs.
            drop(tokio::time::timeout(UNDECIDED_TTL, self.updates().changed()).await);
        }
    }

    async fn ask(&self, peer: &PeerInfo) -> Verdict {
        let (to, mut verdict) = oneshot::channel();
        if let Some(known) = self.look_up(peer, Some(to)) {
            return known;
        }
        loop {
            match tokio::time::timeout(VERDICT_TIMEOUT, &mut verdict).await {
                Ok(Ok(verdict)) => return verdict,
                // No validator thread is available.
                Ok(Err(_)) => return Err(STALLED),
                Err(_) if self.0.is_stalled(&mut self.0.state.lock()) => return Err(STALLED),
                Err(_) => {}
            }
        }
    }

    /// Blocking version of [`Policy::admit`], for synchronous public APIs. Never call it from the
    /// library's own tasks. It can return [`Denial::UNDECIDED`], because waiting could block the
    /// runtime on which the validator's work runs.
    pub fn admit_now(&self, peer: &PeerInfo) -> Verdict {
        loop {
            if let Some(known) = self.look_up(peer, None) {
                return known;
            }
            let mut state = self.0.state.lock();
            // Wait only if the validation is still pending, since it may have just finished.
            if state.requests.contains_key(peer.id()) {
                self.0.verdict_ready.wait_for(&mut state, VERDICT_TIMEOUT);
            }
        }
    }

    /// Non-blocking version of [`Policy::admit`]. If no verdict is cached, starts validation and
    /// returns `None`. The caller should ask again when a [recheck](Policy::rechecks) is due,
    /// and meanwhile not disconnect a peer that it admitted earlier.
    pub fn known(&self, peer: &PeerInfo) -> Option<Verdict> {
        self.look_up(peer, None).filter(is_decided)
    }

    /// Like [`Policy::known`], but ignores the predicate.
    pub fn known_by_tickets(&self, peer: &PeerInfo) -> Option<Verdict> {
        self.look_up_tickets(peer, None).filter(is_decided)
    }

    /// Returns whether the peer was admitted a moment ago, and nothing has changed since.
    pub(crate) fn has_just_admitted(&self, peer: &PeerId) -> bool {
        self.0
            .state
            .lock()
            .verdicts
            .get(peer)
            .is_some_and(|cached| {
                cached.cached_at.elapsed() < VERDICT_TTL
                    && cached.changes == self.0.changes.count()
                    && cached
                        .verdict
                        .as_ref()
                        .is_ok_and(|until| !until.is_expired())
            })
    }

    /// Notifies when a verdict may have changed.
    pub fn updates(&self) -> watch::Receiver<()> {
        self.0.updates.subscribe()
    }

    fn look_up(&self, peer: &PeerInfo, to: Option<oneshot::Sender<Verdict>>) -> Option<Verdict> {
        if !self.is_met(peer) {
            return Some(Err(PREDICATE_FAILED));
        }
        self.look_up_tickets(peer, to)
    }

    fn look_up_tickets(
        &self,
        peer: &PeerInfo,
        to: Option<oneshot::Sender<Verdict>>,
    ) -> Option<Verdict> {
        if !self.needs_tickets() {
            return Some(Ok(Expiration::Never));
        }
        let mut state = self.0.state.lock();
        let known = state.verdicts.get(peer.id());
        if let Some(answer) = known.filter(|answer| self.0.is_fresh(answer, peer)) {
            return Some(answer.verdict.clone());
        }
        if self.0.is_builtin
            && state.verdicts.len() < MAX_PEERS
            && let Some(answer) = MutexGuard::unlocked(&mut state, || self.0.admit_at_once(peer))
        {
            let verdict = answer.verdict.clone();
            state.verdicts.insert(*peer.id(), answer);
            return Some(verdict);
        }
        if self.0.is_stalled(&mut state) {
            let known = state.verdicts.get(peer.id());
            // The validator is stuck, so reject the peer unless its earlier admission is still
            // valid. This way, a peer that stalls the validator cannot get others evicted.
            let admitted = known.filter(|answer| self.0.still_admits(answer, peer));
            return Some(admitted.map_or(Err(STALLED), |answer| answer.verdict.clone()));
        }
        if let Some(request) = state.requests.get_mut(peer.id()) {
            if request.peer.update_version() < peer.update_version() {
                request.peer = peer.clone();
            }
            request.waiting.extend(to);
            return None;
        }
        if state.requests.len() >= MAX_PEERS {
            return Some(Err(QUEUE_FULL));
        }
        let request = Request {
            peer: peer.clone(),
            waiting: to.into_iter().collect(),
        };
        state.requests.insert(*peer.id(), request);
        state.order.push_back(*peer.id());
        if !std::mem::replace(&mut state.has_worker, true) {
            let inner = Arc::clone(&self.0);
            pool::run(move || inner.serve());
        }
        None
    }
}

fn is_decided(verdict: &Verdict) -> bool {
    *verdict != Err(Denial::UNDECIDED)
}

impl Inner {
    /// Returns whether the running validation is overdue, and reports that at intervals.
    fn is_stalled(&self, state: &mut State) -> bool {
        let elapsed = state.busy_since.map(|since| since.elapsed());
        let Some(elapsed) = elapsed.filter(|elapsed| *elapsed >= VERDICT_TIMEOUT) else {
            return false;
        };
        if state
            .warned_at
            .is_none_or(|at| at.elapsed() >= SLOW_WARNING_INTERVAL)
        {
            state.warned_at = Some(Instant::now());
            self.refused.count(STALLED.label());
            let (elapsed_s, owner) = (elapsed.as_secs(), self.owner);
            warn!(
                elapsed_s,
                "the ticket validator of {owner} timed out; rejecting peers until it returns"
            );
        }
        true
    }

    /// Returns whether to log a denial as a warning: it points to a problem, and no warning was
    /// logged recently. A starting peer briefly lacks its ticket, and strangers must not flood the
    /// log.
    fn is_worth_a_warning(&self, why: &Denial) -> bool {
        if self.is_optional || [Denial::MISSING, Denial::PENDING, Denial::OUTDATED].contains(why) {
            return false;
        }
        let warned_at = &mut self.state.lock().warned_of_denial;
        let is_due = warned_at.is_none_or(|at| at.elapsed() >= DENIAL_WARNING_INTERVAL);
        if is_due {
            *warned_at = Some(Instant::now());
        }
        is_due
    }

    /// Returns whether a cached verdict can be used without revalidating.
    fn is_fresh(&self, answer: &CachedVerdict, peer: &PeerInfo) -> bool {
        let may_last = !self.needs_polling && self.still_admits(answer, peer);
        let ttl = if is_decided(&answer.verdict) {
            VERDICT_TTL
        } else {
            UNDECIDED_TTL
        };
        may_last || self.is_current(answer, peer) && answer.cached_at.elapsed() < ttl
    }

    /// Returns whether a cached verdict admits the peer and has not expired.
    fn still_admits(&self, answer: &CachedVerdict, peer: &PeerInfo) -> bool {
        answer.verdict.is_ok() && self.is_current(answer, peer)
    }

    /// Returns whether a verdict is unexpired and matches the current entry and validator state.
    fn is_current(&self, answer: &CachedVerdict, peer: &PeerInfo) -> bool {
        let has_expired = answer.verdict.as_ref().is_ok_and(Expiration::is_expired);
        !has_expired
            && answer.entry == peer.update_version()
            && answer.changes == self.changes.count()
    }

    /// Validates all queued peers.
    fn serve(&self) {
        let _runtime = self.runtime.as_ref().map(Handle::enter);
        let mut unreported = 0;
        while let Some(peer) = self.next() {
            // Read the counter first, so that a change during validation invalidates the verdict.
            let changes = self.changes.count();
            let verdict = self.validate(&peer);
            self.answer(&peer, &verdict, changes);
            unreported += 1;
            if unreported == NOTIFY_BATCH {
                unreported = 0;
                self.updates.send_replace(());
            }
        }
        self.updates.send_replace(());
    }

    fn next(&self) -> Option<PeerInfo> {
        let mut state = self.state.lock();
        let next = state.order.pop_front();
        let peer = next.and_then(|next| Some(state.requests.get(&next)?.peer.clone()));
        state.has_worker = peer.is_some();
        state.busy_since = peer.is_some().then(Instant::now);
        peer
    }

    fn validate(&self, peer: &PeerInfo) -> Verdict {
        let mut until = Expiration::Never;
        for validator in &self.validators {
            until = until.min(validator::judge(&**validator, peer)?);
        }
        Ok(until)
    }

    /// Validates a peer on the calling thread, because the validator threads' low priority would
    /// delay every request after a change. Returns `None` for a refusal, which still goes to those
    /// threads to be logged.
    fn admit_at_once(&self, peer: &PeerInfo) -> Option<CachedVerdict> {
        let changes = self.changes.count();
        Some(CachedVerdict {
            verdict: Ok(self.validate(peer).ok()?),
            entry: peer.update_version(),
            changes,
            cached_at: Instant::now(),
        })
    }

    fn answer(&self, peer: &PeerInfo, verdict: &Verdict, changes: u64) {
        let (id, entry) = (*peer.id(), peer.update_version());
        let answer = CachedVerdict {
            verdict: verdict.clone(),
            entry,
            changes,
            cached_at: Instant::now(),
        };
        let mut state = self.state.lock();
        if state.verdicts.len() >= MAX_PEERS && !state.verdicts.contains_key(&id) {
            state.verdicts.retain(|_, answer| {
                answer.verdict.is_ok()
                    && (!self.needs_polling || answer.cached_at.elapsed() < VERDICT_TTL)
            });
            if state.verdicts.len() >= MAX_PEERS {
                state.verdicts.clear();
            }
        }
        let before = state.verdicts.insert(id, answer);
        let is_newer = |request: &Request| request.peer.update_version() > entry;
        let waiting = if state.requests.get(&id).is_some_and(is_newer) {
            // The peer's entry changed during validation, so validate it again.
            state.order.push_back(id);
            Vec::new()
        } else {
            let request = state.requests.remove(&id);
            request.map_or_default(|request| request.waiting)
        };
        drop(state);
        self.verdict_ready.notify_all();
        let was_known = |why: &Denial| {
            let before = before.filter(|before| before.entry == entry);
            before
                .and_then(|before| before.verdict.err())
                .is_some_and(|known| known.label() == why.label())
        };
        if let Err(why) = verdict
            && is_decided(verdict)
            && !was_known(why)
            && !(self.is_optional && *why == Denial::MISSING)
        {
            self.refused.count(why.label());
            if let Some((probes, class, subject)) = self.record.get() {
                probes.refused(&id, (class, subject), why.cause(), &why.to_string());
            }
            let (peer, owner) = (id.fmt_short(), self.owner);
            if self.is_worth_a_warning(why) {
                warn!(%peer, %why, "refused a peer for {owner}");
            } else {
                info!(%peer, %why, "refused a peer for {owner}");
            }
        }
        for one in waiting {
            // The caller may have stopped waiting.
            let _ = one.send(verdict.clone());
        }
    }
}

meter! {
    struct Meter {
        refused: ByReason("mosaik.tickets.refused", "Peers rejected by ticket validation, by reason"),
    }
}

#[cfg(test)]
mod tests;
