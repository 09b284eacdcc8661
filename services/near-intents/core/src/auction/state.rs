//! [`State`]: the auction's replicated state and its snapshots.

use {
    super::{
        Auction, Config, QUOTE_GRACE_MS,
        chain::Chain,
        index::Index,
        messages::{Request, Settlement, Status, Terms},
        routes::Routes,
    },
    crate::{
        ledger::{Effects, Ledger},
        types::{Deltas, Hash},
        verified::Verified,
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, io},
};

/// The replicated state. Its maps are ordered, so every member serializes it identically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) now_ms: u64,
    pub(super) swept_ms: u64,
    pub(super) position: u64,
    /// A counter that numbers requests, intents and quotes in order of arrival.
    sequence: u64,
    pub(super) next_settlement: u64,
    pub(super) lease: Option<(Hash, u64)>,
    pub(super) ledger: Ledger,
    pub(super) requests: BTreeMap<Hash, Asked>,
    pub(super) pending: BTreeMap<Hash, Pending>,
    pub(super) quotes: BTreeMap<Hash, Quote>,
    pub(super) decided: BTreeMap<Hash, Decided>,
    pub(super) settlements: BTreeMap<u64, Settlement>,
    /// Saved after the other fields, and only if present, so that an auction that keeps its own
    /// books writes snapshots of version 1.
    #[serde(skip)]
    pub(super) chain: Option<Chain>,
    /// `None` until the upgrade. Saved last, and only if present.
    #[serde(skip)]
    pub(super) routes: Option<Routes>,
}

/// The period during which quotes are accepted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Window {
    pub(super) closes_ms: u64,
    prolonged: bool,
}

/// A request for quotes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Asked {
    pub(super) request: Request,
    pub(super) opened_ms: u64,
    pub(super) sequence: u64,
    /// The period for collecting quotes or, once `closed` is set, for the user to choose one.
    pub(super) window: Window,
    pub(super) closed: bool,
    pub(super) quotes: Vec<Hash>,
}

/// An intent without a match.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pending {
    pub(super) signed: Verified,
    pub(super) terms: Terms,
    /// The balance changes that counterparties must offset.
    pub(super) imbalance: Deltas,
    pub(super) sequence: u64,
    pub(super) rounds: u32,
    pub(super) window: Window,
    pub(super) quotes: Vec<Hash>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Quote {
    pub(super) signed: Verified,
    /// The net balance changes of the quote and its legs.
    pub(super) imbalance: Deltas,
    pub(super) sequence: u64,
    /// The number of requests and intents that reference this quote.
    pub(super) uses: u32,
}

/// The outcome of a message, retained for status queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Decided {
    pub(super) status: Status,
    /// When to evict this entry. `None` while the status can still change.
    pub(super) forget_ms: Option<u64>,
}

impl Asked {
    /// Returns until when the request's quotes can be chosen, however long they are valid.
    pub(super) fn keeps_quotes_until_ms(&self, config: &Config) -> u64 {
        let keep_ms = self.request.min_deadline_ms.saturating_add(QUOTE_GRACE_MS);
        self.opened_ms.saturating_add(keep_ms.min(config.memory_ms))
    }
}

impl Window {
    pub(super) fn new(closes_ms: u64) -> Self {
        Self {
            closes_ms,
            prolonged: false,
        }
    }

    pub(super) fn prolong(&mut self, by_ms: u64) {
        if !core::mem::replace(&mut self.prolonged, true) {
            self.closes_ms = self.closes_ms.saturating_add(by_ms);
        }
    }
}

impl State {
    pub(super) fn new(ledger: Ledger) -> Self {
        Self {
            now_ms: 0,
            swept_ms: 0,
            position: 0,
            sequence: 0,
            next_settlement: 0,
            lease: None,
            ledger,
            requests: BTreeMap::new(),
            pending: BTreeMap::new(),
            quotes: BTreeMap::new(),
            decided: BTreeMap::new(),
            settlements: BTreeMap::new(),
            chain: None,
            routes: None,
        }
    }

    pub(super) fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Returns the messages of a pending intent's batch, in execution order.
    pub(super) fn messages<'s>(&'s self, pending: &'s Pending) -> &'s [Verified] {
        let batches = self.chain.as_ref().map(|chain| &chain.batches);
        match batches.and_then(|batches| batches.get(&pending.signed.hash())) {
            Some(messages) => messages,
            None => core::slice::from_ref(&pending.signed),
        }
    }

    /// Returns the quotes of a request or of a pending intent.
    pub(super) fn quotes_for(&mut self, subject: &Hash) -> Option<&mut Vec<Hash>> {
        match self.requests.get_mut(subject) {
            Some(asked) => Some(&mut asked.quotes),
            None => Some(&mut self.pending.get_mut(subject)?.quotes),
        }
    }

    pub(super) fn adds_up(&self) -> bool {
        let held = self
            .settlements
            .values()
            .filter_map(|settlement| settlement.held.as_ref());
        self.ledger.adds_up(held)
    }

    /// Validates the references and balances of a restored state, so that the auction can rely on
    /// them afterwards.
    fn is_consistent(&self) -> bool {
        let asked = self.requests.values().flat_map(|asked| &asked.quotes);
        let pending = self.pending.values().flat_map(|pending| &pending.quotes);
        let mut uses = BTreeMap::new();
        for quote in asked.chain(pending) {
            *uses.entry(quote).or_insert(0) += 1;
        }
        let settled = |(index, settlement): (&u64, &Settlement)| {
            *index == settlement.index
                && !settlement.members.is_empty()
                && settlement.held.is_none() == settlement.progress.is_final()
                && settlement.held.as_ref().is_none_or(Effects::adds_up)
        };
        uses.len() == self.quotes.len()
            && self
                .quotes
                .iter()
                .all(|(hash, quote)| uses.get(hash) == Some(&quote.uses))
            && self
                .requests
                .iter()
                .all(|(id, asked)| *id == asked.request.id())
            && self
                .pending
                .iter()
                .all(|(hash, pending)| *hash == pending.signed.hash())
            && self.settlements.iter().all(settled)
            && self.adds_up()
            && (self.routes.iter().flatten()).all(|(hash, _)| self.quotes.contains_key(hash))
            && (self.chain.as_ref()).is_none_or(|chain| chain.is_consistent(self))
    }
}

/// The snapshot format of an auction that keeps its own books: the [`State`] alone.
const OWN_BOOKS: u16 = 1;
/// The snapshot format of an auction that follows the chain: the [`State`], then its [`Chain`].
const ON_CHAIN: u16 = 2;
/// The snapshot format of an upgraded auction: the [`State`], its [`Chain`] and its [`Routes`].
const UPGRADED: u16 = 3;

impl Auction {
    /// Writes the whole state. Members with the same state write the same bytes.
    pub fn save(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let saved = match (&self.state.chain, &self.state.routes) {
            (None, _) => postcard::to_io(&(OWN_BOOKS.to_le_bytes(), &self.state), out),
            (Some(chain), None) => {
                postcard::to_io(&(ON_CHAIN.to_le_bytes(), &self.state, chain), out)
            }
            (Some(chain), Some(routes)) => {
                postcard::to_io(&(UPGRADED.to_le_bytes(), &self.state, chain, routes), out)
            }
        };
        saved.map(drop).map_err(io::Error::other)
    }

    /// Replaces the state with a saved one. On error, the state is unchanged.
    pub fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<()> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why);
        let version = bytes.split_first_chunk();
        let state = match version.map(|(version, rest)| (u16::from_le_bytes(*version), rest)) {
            Some((OWN_BOOKS, rest)) => postcard::from_bytes(rest),
            Some((ON_CHAIN, rest)) => postcard::from_bytes(rest).map(|(state, chain)| State {
                chain: Some(chain),
                ..state
            }),
            Some((UPGRADED, rest)) => {
                postcard::from_bytes(rest).map(|(state, chain, routes)| State {
                    chain: Some(chain),
                    routes: Some(routes),
                    ..state
                })
            }
            _ => return Err(invalid("unsupported snapshot version")),
        };
        let state: State = state.map_err(|why| invalid(&why.to_string()))?;
        if !state.is_consistent() {
            return Err(invalid("inconsistent snapshot"));
        }
        self.index = Index::of(&state);
        self.state = state;
        Ok(())
    }

    /// Returns a hash of the state, for comparing replicas.
    pub fn digest(&self) -> Hash {
        let mut hasher = blake3::Hasher::new();
        self.save(&mut hasher)
            .expect("serializing the state into a hasher cannot fail");
        Hash(*hasher.finalize().as_bytes())
    }
}
