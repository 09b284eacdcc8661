//! [`Policy`]: who is admitted, and until when. Whoever admits peers asks one, and nobody else calls a
//! validator.
//!
//! A validator is the program's code. It is asked in threads of its own, about one peer at a time, and what
//! it says is kept for as long as it holds: for this version of the peer's entry, until the validator says
//! that it has [changed](TicketValidator::changes), and until the peer's ticket expires by the wall clock,
//! which goes on while a machine sleeps. So a stalled validator costs its own policy's peers their
//! admission, and nobody else anything.
//!
//! Each policy keeps its own answers. Two validators with the same signature may have other keys.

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

/// How long the program's code may take for one peer. The peers that wait then are refused.
const VERDICT_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an answer holds that may change without notice: refusals, since a ticket may become good, and
/// all answers of validators that do not say when they change.
const HOLDS: Duration = Duration::from_secs(2);
/// How often whoever admits by tickets has to look again, news or not: clocks are set, machines sleep, and
/// validators change their minds.
pub(crate) const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// Peers whose answers are kept, and peers that may wait for one.
const PEERS: usize = 65_536;
/// Answers after which those who listen are told, while there are more to come.
const NEWS: usize = 64;

const NOT_REQUIRED: Denial = Denial::fixed("predicate", "it is not what `require` asks for");
const STALLED: Denial = Denial::fixed("stalled", "the ticket validator does not answer");
const CROWDED: Denial = Denial::fixed("crowded", "too many peers wait for the ticket validator");

/// Until when a peer is admitted, or why it is not.
pub(crate) type Verdict = Result<Expiration, Denial>;

type Require = Box<dyn Fn(&PeerInfo) -> bool + Send + Sync>;

/// Who is admitted: those who meet a predicate, and have a ticket that each of the validators accepts. All
/// clones are one.
#[derive(Clone)]
pub(crate) struct Policy(Arc<Inner>);

struct Inner {
    /// Whose policy it is, for logs.
    whose: &'static str,
    /// Whether a peer without a ticket is nothing to tell of.
    is_optional: bool,
    require: Require,
    validators: Vec<Arc<dyn TicketValidator>>,
    changes: Changes,
    /// Whether a validator may change without a word.
    is_fickle: bool,
    desk: Mutex<Desk>,
    answered: Condvar,
    news: watch::Sender<()>,
    /// Passes the validators' changes on as news.
    _listener: Arc<Listener>,
    refused: ByReason,
    /// Programs' code may expect to run in their runtime.
    runtime: Option<Handle>,
}

#[derive(Default)]
struct Desk {
    answers: HashMap<PeerId, Answer>,
    /// Peers that wait for an answer, and whoever waits for it.
    questions: HashMap<PeerId, Question>,
    order: VecDeque<PeerId>,
    /// Whether a thread is at it.
    is_served: bool,
    /// Since when the program's code has been at one peer.
    asked: Option<Instant>,
}

struct Answer {
    verdict: Verdict,
    /// What it is about.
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
        self.asked.is_some_and(|since| since.elapsed() >= VERDICT_TIMEOUT)
    }
}

impl Policy {
    /// `whose` names for the logs who admits by it, such as "a producer".
    pub(crate) fn new(
        network: &NetworkId,
        whose: &'static str,
        require: impl Fn(&PeerInfo) -> bool + Send + Sync + 'static,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Self {
        Self::build(network, (whose, false), require, validators)
    }

    /// Says which of the peers that are admitted already may write.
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

    /// Whether tickets decide. Where they do not, there is never any news.
    pub(crate) fn needs_tickets(&self) -> bool {
        !self.0.validators.is_empty()
    }

    /// Whether a peer meets the predicate, whatever its tickets.
    pub(crate) fn is_met(&self, peer: &PeerInfo) -> bool {
        is_met(self.0.whose, || (self.0.require)(peer))
    }

    /// Until when a peer is admitted, once the program's code has said so.
    pub(crate) async fn admit(&self, peer: &PeerInfo) -> Verdict {
        let (to, mut verdict) = oneshot::channel();
        if let Some(known) = self.look_up(peer, Some(to)) {
            return known;
        }
        loop {
            match tokio::time::timeout(VERDICT_TIMEOUT, &mut verdict).await {
                Ok(Ok(verdict)) => return verdict,
                // Without a thread to ask it in, nobody answers.
                Ok(Err(_)) => return Err(STALLED),
                Err(_) if self.0.desk.lock().is_stalled() => return Err(STALLED),
                Err(_) => {}
            }
        }
    }

    /// As [`Policy::admit`], for callers that cannot await it. It keeps their thread waiting if the program's
    /// code has to be asked, so this is for calls of the program, and for no task of ours.
    pub(crate) fn admit_now(&self, peer: &PeerInfo) -> Verdict {
        loop {
            if let Some(known) = self.known(peer) {
                return known;
            }
            let mut desk = self.0.desk.lock();
            // It may have been answered since.
            if desk.questions.contains_key(peer.id()) {
                self.0.answered.wait_for(&mut desk, VERDICT_TIMEOUT);
            }
        }
    }

    /// As [`Policy::admit`], at once. `None` if the program's code has to be asked, which it is; the answer
    /// is there by the next [news](Policy::news) or a [while](LOOK_AGAIN) later. Whoever is admitted
    /// stays so until then.
    pub(crate) fn known(&self, peer: &PeerInfo) -> Option<Verdict> {
        self.look_up(peer, None)
    }

    /// Changes when an answer may be another one than before.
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
            // What was promised for longer counts, or one peer could have all others thrown out.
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
    /// Whether an answer need not be asked for again.
    fn holds(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        let may_last = !self.is_fickle && self.is_promised(answer, peer);
        may_last || self.is_about(answer, peer) && answer.given.elapsed() < HOLDS
    }

    /// Whether the program's code has admitted a peer for longer than until now.
    fn is_promised(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        answer.verdict.is_ok() && self.is_about(answer, peer)
    }

    /// Whether an answer is about this entry and what the validators go by now, and is not over.
    fn is_about(&self, answer: &Answer, peer: &PeerInfo) -> bool {
        let is_over = answer.verdict.as_ref().is_ok_and(Expiration::is_expired);
        !is_over && answer.entry == peer.update_version() && answer.changes == self.changes.count()
    }

    /// Answers everybody who waits.
    fn serve(&self) {
        let _runtime = self.runtime.as_ref().map(Handle::enter);
        let mut untold = 0;
        while let Some(peer) = self.next() {
            // Before the question: a change that comes while it is answered may or may not be in the answer.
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

    /// What the program's code says.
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
            // It has another entry by now, and so another question.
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
            // Whoever asked may have stopped waiting.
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
