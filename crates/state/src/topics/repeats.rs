//! The bounded tables that recognise repeated requests and items.

use {
    super::{Outcome, Turn},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

const MAX_IDS: usize = 100_000;
/// A session weighs 64, plus the entries of its outcome. This is room for about 4,000.
const MAX_WEIGHT: u64 = 256 << 10;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(transparent)]
struct Request {
    /// The request's number and outcome, and its session.
    stored: (u64, Outcome, u128),
    /// The topic's end before the request. Snapshots lack this, so no command may depend on it.
    #[serde(skip)]
    end: Option<u64>,
}

/// The latest request of each session, with its outcome.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sessions {
    /// The requests, by the version that executed them. They are boxed, because even an idle topic's
    /// map has room for eleven.
    requests: BTreeMap<u64, Box<Request>>,
    versions: BTreeMap<u128, u64>,
    pub(super) weight: u64,
    /// The latest version whose request has been evicted.
    forgotten: u64,
}

fn weight(outcome: &Outcome) -> u64 {
    64 + match outcome {
        Outcome::Published(runs, _) => runs.len(),
        Outcome::PublishedExcept(reused, runs, _) => reused.len() + runs.len(),
        Outcome::Claimed { grants, .. } => grants.len(),
        Outcome::Settled(stale) => stale.len(),

        _ => 0,
    } as u64
}

impl Sessions {
    pub fn contains(&self, session: u128) -> bool {
        self.versions.contains_key(&session)
    }

    fn latest(&self, session: u128) -> Option<&Request> {
        Some(self.requests.get(self.versions.get(&session)?)?)
    }

    /// Returns the outcome of a request that must not be executed, because it may have been
    /// already.
    pub fn recall(&self, turn: &Turn) -> Option<Outcome> {
        match self.latest(turn.session).map(|request| &request.stored) {
            Some((number, outcome, _)) if *number == turn.number => Some(outcome.clone()),
            Some((number, ..)) => (*number > turn.number).then_some(Outcome::Forgotten),
            None => (turn.after < self.forgotten).then_some(Outcome::Forgotten),
        }
    }

    /// Returns the offset that the request's first new item got, unless this state has the request
    /// from a snapshot.
    pub fn end_before(&self, turn: &Turn) -> Option<u64> {
        let Request {
            stored: (number, ..),
            end,
        } = self.latest(turn.session)?;
        end.filter(|_| *number == turn.number)
    }

    pub(super) fn record(&mut self, turn: &Turn, version: u64, end: u64, outcome: Outcome) {
        let before = self
            .versions
            .insert(turn.session, version)
            .and_then(|before| self.requests.remove(&before));
        self.weight += weight(&outcome);
        self.weight -= before.map_or(0, |request| weight(&request.stored.1));
        let request = Request {
            stored: (turn.number, outcome, turn.session),
            end: Some(end),
        };
        self.requests.insert(version, Box::new(request));
        while self.weight > MAX_WEIGHT
            && let Some((version, request)) = self.requests.pop_first()
        {
            let (_, outcome, session) = request.stored;
            self.versions.remove(&session);
            self.weight -= weight(&outcome);
            self.forgotten = version;
        }
    }
}

/// The latest ids of a topic that has had no [`KeepIds`](super::Operation::KeepIds), with what has
/// become of them. For items, that is their offset.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename = "Ids")]
pub(super) struct Counted<V = u64> {
    pub(super) latest: VecDeque<(u128, V)>,
    #[serde(skip, default = "BTreeMap::new")]
    index: BTreeMap<u128, V>,
}

impl<V: Copy> Counted<V> {
    pub(super) fn reindex(&mut self) {
        self.index = self.latest.iter().copied().collect();
    }

    pub(super) fn forget(&mut self, is_lost: impl Fn(V) -> bool) {
        self.latest.retain(|(_, value)| !is_lost(*value));
        self.reindex();
    }

    pub(super) fn get(&self, id: u128) -> Option<V> {
        self.index.get(&id).copied()
    }

    pub(super) fn insert(&mut self, id: u128, value: V) {
        if self.latest.len() == MAX_IDS
            && let Some((oldest, _)) = self.latest.pop_front()
        {
            self.index.remove(&oldest);
        }
        self.latest.push_back((id, value));
        self.index.insert(id, value);
    }
}
