//! The bounded tables that recognise repeated requests and items.

use {
    super::{Outcome, Turn},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

const MAX_IDS: usize = 100_000;
/// A session weighs 64, plus the entries of its outcome. This is room for about 4,000.
const MAX_WEIGHT: u64 = 256 << 10;

/// The latest request of each session, with its outcome.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sessions {
    /// The number and outcome of a request, and its session, by the version that executed it.
    /// They are boxed, because even an idle topic's map has room for eleven.
    requests: BTreeMap<u64, Box<(u64, Outcome, u128)>>,
    versions: BTreeMap<u128, u64>,
    pub(super) weight: u64,
    /// The latest version whose request has been evicted.
    forgotten: u64,
    /// The number of each session's latest request, and the topic's end before it. Snapshots lack
    /// this, so no command may depend on it.
    #[serde(skip)]
    ends: BTreeMap<u128, (u64, u64)>,
}

fn weight(outcome: &Outcome) -> u64 {
    64 + match outcome {
        Outcome::Published(runs, _) => runs.len(),
        Outcome::Claimed { grants, .. } => grants.len(),
        Outcome::Settled(stale) => stale.len(),

        _ => 0,
    } as u64
}

impl Sessions {
    pub fn contains(&self, session: u128) -> bool {
        self.versions.contains_key(&session)
    }

    /// Returns the outcome of a request that must not be executed, because it may have been
    /// already.
    pub fn recall(&self, turn: &Turn) -> Option<Outcome> {
        match self
            .versions
            .get(&turn.session)
            .and_then(|version| self.requests.get(version))
            .map(|request| &**request)
        {
            Some((number, outcome, _)) if *number == turn.number => Some(outcome.clone()),
            Some((number, ..)) => (*number > turn.number).then_some(Outcome::Forgotten),
            None => (turn.after < self.forgotten).then_some(Outcome::Forgotten),
        }
    }

    /// Returns the offset that the request's first new item got, unless this state has the request
    /// from a snapshot.
    pub fn end_before(&self, turn: &Turn) -> Option<u64> {
        let (number, end) = self.ends.get(&turn.session)?;
        (*number == turn.number).then_some(*end)
    }

    pub(super) fn record(&mut self, turn: &Turn, version: u64, end: u64, outcome: Outcome) {
        self.ends.insert(turn.session, (turn.number, end));
        let before = self
            .versions
            .insert(turn.session, version)
            .and_then(|before| self.requests.remove(&before));
        self.weight += weight(&outcome);
        self.weight -= before.map_or(0, |request| weight(&request.1));
        self.requests
            .insert(version, Box::new((turn.number, outcome, turn.session)));
        while self.weight > MAX_WEIGHT
            && let Some((version, request)) = self.requests.pop_first()
        {
            let (_, outcome, session) = *request;
            self.versions.remove(&session);
            self.ends.remove(&session);
            self.weight -= weight(&outcome);
            self.forgotten = version;
        }
    }
}

/// The offsets of the latest items that had an id.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Ids {
    pub(super) latest: VecDeque<(u128, u64)>,
    #[serde(skip)]
    index: BTreeMap<u128, u64>,
}

impl Ids {
    pub(super) fn reindex(&mut self) {
        self.index = self.latest.iter().copied().collect();
    }

    pub(super) fn forget(&mut self, is_lost: impl Fn(u64) -> bool) {
        self.latest.retain(|(_, offset)| !is_lost(*offset));
        self.reindex();
    }

    pub(super) fn get(&self, id: u128) -> Option<u64> {
        self.index.get(&id).copied()
    }

    pub(super) fn insert(&mut self, id: u128, offset: u64) {
        if self.latest.len() == MAX_IDS
            && let Some((oldest, _)) = self.latest.pop_front()
        {
            self.index.remove(&oldest);
        }
        self.latest.push_back((id, offset));
        self.index.insert(id, offset);
    }
}
