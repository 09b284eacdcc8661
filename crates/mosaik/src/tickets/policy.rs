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
    super::{Changes, Denial, Expiration, TicketValidator, ask, is_met, judges, validator},
    crate::{
        peer::{PeerEntryVersion, PeerInfo},
        util::{ByReason, NetworkId, PeerId},
    },
    metrics::Unit,
    mosaik_jwt::Listener,
    mosaik_primitives::ShortFmtExt,
    parking_lot::{Condvar, Mutex},
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{
        runtime::Handle,
        sync::{oneshot, watch},
    },
};

/// Time limit for validating one peer. Once it is exceeded, waiting peers are rejected.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(2);
/// Cache lifetime of verdicts that can change without notice: rejections (a ticket may become
/// valid), and all verdicts of validators that do not report changes.
const HOLDS: Duration = Duration::from_secs(2);
/// Interval at which callers must recheck admitted peers even without a notification, to catch
/// clock jumps, suspends and unreported validator changes.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// Capacity of the verdict cache, and of the validation queue.
const PEERS: usize = 65_536;
/// While the queue is busy, watchers are notified after this many verdicts.
const NEWS: usize = 64;

const NOT_REQUIRED: Denial = Denial::fixed("predicate", "it is not what `require` asks for");
const STALLED: Denial = Denial::fixed("stalled", "the ticket validator does not answer");
const CROWDED: Denial = Denial::fixed("crowded", "too many peers wait for the ticket validator");

/// Until when a peer is admitted, or why it is not.
pub(crate) type Verdict = Result<Expiration, Denial>;

type Require = Box<dyn Fn(&PeerInfo) -> bool + Send + Sync>;

/// Admits peers that meet a predicate and hold a valid ticket for each validator. Clones share
/// state.
#[derive(Clone)]
pub(crate) struct Policy(Arc<Inner>);

struct Inner {
    /// The policy's owner, for logs.
    whose: &'static str,
    /// Whether peers without a ticket are expected, and so not reported.
    is_optional: bool,
    require: Require,
    validators: Vec<Arc<dyn TicketValidator>>,
    changes: Changes,
    /// Whether any validator can change without notification.
    is_fickle: bool,
    desk: Mutex<Desk>,
    answered: Condvar,
    news: watch::Sender<()>,
    /// Forwards validator changes to watchers.
    _listener: Arc<Listener>,
    refused: ByReason,
    /// Validators may expect a Tokio runtime context.
    runtime: Option<Handle>,
}

#[derive(Default)]
struct Desk {
    answers: HashMap<PeerId, Answer>,
    /// Pending validations and their waiters.
    questions: HashMap<PeerId, Question>,
    order: VecDeque<PeerId>,
    /// Whether a thread is processing the queue.
    is_served: bool,
    /// When the running validation started.
    asked: Option<Instant>,
}

struct Answer {
    verdict: Verdict,
    /// The entry version that was validated.
    entry: PeerEntryVersion,
    changes: u64,
    given: Instant,
}

struct Question {
    peer: PeerInfo,
    waiting: Vec<oneshot::Sender<Verdict>>,
}

impl Desk {
    fn is_stalled(&self) -> bool {
        self.asked
            .is_some_and(|since| since.elapsed() >= VERDICT_TIMEOUT)
    }
}

impl Policy {
    /// `whose` names the owner in logs, such as "a producer".
    pub(crate) fn new(
        network: &NetworkId,
        whose: &'static str,
        require: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        Self::build(network, (whose, false), require, validators)
    }

    /// Creates the policy that decides which admitted peers may write.
    pub(crate) fn of_writers(
        network: &NetworkId,
        whose: &'static str,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        Self::build(network, (whose, true), |_| true, validators)
    }

    fn build(
        network: &NetworkId,
        (whose, is_optional): (&'static str, bool),
        require: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        let (mut changes, mut is_fickle) = (Changes::never(), false);
        for validator in validators {
            match ask("a ticket validator", || validator.changes()).flatten() {
                Some(its) => changes = changes.and(&its),
                None => is_fickle = true,
            }
        }
        let news = watch::Sender::new(());
        let listener: Arc<Listener> = {
            let news = news.clone();
            Arc::new(move || {
                news.send_replace(());
            })
        };
        changes.listen(&listener);
        Self(Arc::new(Inner {
            whose,
            is_optional,
            require: Box::new(require),
            validators: validators.to_vec(),
            changes,
            is_fickle,
            desk: Mutex::default(),
            answered: Condvar::new(),
            news,
            _listener: listener,
            refused: ByReason::new("mosaik.tickets.refused", network.short().to_string()),
            runtime: Handle::try_current().ok(),
        }))
    }

    /// Returns whether tickets are required. If not, watchers are never notified.
    pub(crate) fn needs_tickets(&self) -> bool {
        !self.0.validators.is_empty()
    }

    /// Whether a peer meets the predicate, whatever its tickets.
    pub(crate) fn is_met(&self, peer: &PeerInfo) -> bool {
        is_met(self.0.whose, || (self.0.require)(peer))
    }

    /// Returns the verdict on a peer, waiting for the validators if necessary.
    pub(crate) async fn admit(&self, peer: &PeerInfo) -> Verdict {
        let (to, mut verdict) = oneshot::channel();
        if let Some(known) = self.look_up(peer, Some(to)) {
            return known;
        }
        loop {
            match tokio::time::timeout(VERDICT_TIMEOUT, &mut verdict).await {
                Ok(Ok(verdict)) => return verdict,
                // No validator thread is available.
                Ok(Err(_)) => return Err(STALLED),
                Err(_) if self.0.desk.lock().is_stalled() => return Err(STALLED),
                Err(_) => {}
            }
        }
    }

    /// Blocking version of [`Policy::admit`], for synchronous public APIs. Never call it from the
    /// library's own tasks.
    pub(crate) fn admit_now(&self, peer: &PeerInfo) -> Verdict {
        loop {
            if let Some(known) = self.known(peer) {
                return known;
            }
            let mut desk = self.0.desk.lock();
            // The validation may have finished in the meantime.
            if desk.questions.contains_key(peer.id()) {
                self.0.answered.wait_for(&mut desk, VERDICT_TIMEOUT);
            }
        }
    }

    /// Non-blocking version of [`Policy::admit`]. On a cache miss, starts validation and returns
    /// `None`. Retry after the next [notification](Policy::news) or [`LOOK_AGAIN`], and keep an
    /// admitted peer until then.
    pub(crate) fn known(&self, peer: &PeerInfo) -> Option<Verdict> {
        self.look_up(peer, None)
    }

    /// Notifies when a verdict may have changed.
    pub(crate) fn news(&self) -> watch::Receiver<()> {
        self.0.news.subscribe()
    }

    fn look_up(&self, peer: &PeerInfo, to: Option<oneshot::Sender<Verdict>>) -> Option<Verdict> {
        if !self.is_met(peer) {
            return Some(Err(NOT_REQUIRED));
        }
        if !self.needs_tickets() {
            return Some(Ok(Expiration::Never));
        }
        let mut desk = self.0.desk.lock();
        let known = desk.answers.get(peer.id());
        if let Some(answer) = known.filter(|answer| self.0.holds(answer, peer)) {
            return Some(answer.verdict.clone());
        }
        if desk.is_stalled() {
            // Honour unexpired admissions, or one peer could get all others evicted.
            let promised = known.filter(|answer| self.0.is_promised(answer, peer));
            return Some(promised.map_or(Err(STALLED), |answer| answer.verdict.clone()));
        }
        if let Some(question) = desk.questions.get_mut(peer.id()) {
            if question.peer.update_version() < peer.update_version() {
                question.peer = peer.clone();
            }
            question.waiting.extend(to);
            return None;
        }
        if desk.questions.len() >= PEERS {
            return Some(Err(CROWDED));
        }
        let question = Question {
            peer: peer.clone(),
            waiting: to.into_iter().collect(),
        };
        desk.questions.insert(*peer.id(), question);
        desk.order.push_back(*peer.id());
        if !std::mem::replace(&mut desk.is_served, true) {
            let inner = Arc::clone(&self.0);
            judges::run(move || inner.serve());
        }
        None
    }
}

impl Inner {
    /// Returns whether a cached verdict can be used without revalidating.
    fn holds(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        let may_last = !self.is_fickle && self.is_promised(answer, peer);
        may_last || self.is_about(answer, peer) && answer.given.elapsed() < HOLDS
    }

    /// Returns whether a cached verdict admits the peer and has not expired.
    fn is_promised(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        answer.verdict.is_ok() && self.is_about(answer, peer)
    }

    /// Returns whether a verdict is unexpired and matches the current entry and validator state.
    fn is_about(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        let is_over = answer.verdict.as_ref().is_ok_and(Expiration::is_expired);
        !is_over && answer.entry == peer.update_version() && answer.changes == self.changes.count()
    }

    /// Validates all queued peers.
    fn serve(&self) {
        let _runtime = self.runtime.as_ref().map(Handle::enter);
        let mut untold = 0;
        while let Some(peer) = self.next() {
            // Read first: the verdict may not reflect a change made during validation.
            let changes = self.changes.count();
            let verdict = self.judge(&peer);
            self.answer(&peer, &verdict, changes);
            untold += 1;
            if untold == NEWS {
                untold = 0;
                self.news.send_replace(());
            }
        }
        self.news.send_replace(());
    }

    fn next(&self) -> Option<PeerInfo> {
        let mut desk = self.desk.lock();
        let next = desk.order.pop_front();
        let peer = next.and_then(|next| Some(desk.questions.get(&next)?.peer.clone()));
        desk.is_served = peer.is_some();
        desk.asked = peer.is_some().then(Instant::now);
        peer
    }

    /// Runs the validators on a peer.
    fn judge(&self, peer: &PeerInfo) -> Verdict {
        let mut until = Expiration::Never;
        for validator in &self.validators {
            until = until.min(validator::judge(&**validator, peer)?);
        }
        Ok(until)
    }

    fn answer(&self, peer: &PeerInfo, verdict: &Verdict, changes: u64) {
        let (id, entry) = (*peer.id(), peer.update_version());
        let answer = Answer {
            verdict: verdict.clone(),
            entry,
            changes,
            given: Instant::now(),
        };
        let mut desk = self.desk.lock();
        if desk.answers.len() >= PEERS && !desk.answers.contains_key(&id) {
            desk.answers.retain(|_, answer| {
                answer.verdict.is_ok() && (!self.is_fickle || answer.given.elapsed() < HOLDS)
            });
            if desk.answers.len() >= PEERS {
                desk.answers.clear();
            }
        }
        let before = desk.answers.insert(id, answer);
        let is_newer = |question: &Question| question.peer.update_version() > entry;
        let waiting = if desk.questions.get(&id).is_some_and(is_newer) {
            // The peer's entry changed during validation, so validate it again.
            desk.order.push_back(id);
            Vec::new()
        } else {
            let question = desk.questions.remove(&id);
            question
                .map(|question| question.waiting)
                .unwrap_or_default()
        };
        drop(desk);
        self.answered.notify_all();
        let was_known = |why: &Denial| {
            let before = before.filter(|before| before.entry == entry);
            before
                .and_then(|before| before.verdict.err())
                .is_some_and(|known| known.label() == why.label())
        };
        if let Err(why) = verdict
            && !was_known(why)
            && !(self.is_optional && *why == Denial::MISSING)
        {
            self.refused.count(why.label());
            let (peer, whose) = (id.fmt_short(), self.whose);
            tracing::info!(%peer, %why, "not admitted by {whose}");
        }
        for one in waiting {
            // The caller may have stopped waiting.
            let _ = one.send(verdict.clone());
        }
    }
}

pub(crate) const COUNTERS: &[(&str, Unit, &str)] = &[(
    "mosaik.tickets.refused",
    Unit::Count,
    "Peers whose tickets were checked and do not admit them, by reason",
)];

#[cfg(test)]
mod tests;
