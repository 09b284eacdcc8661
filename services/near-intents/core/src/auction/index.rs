//! [`Index`]: lookup tables that avoid scanning the auction's state.

use {
    super::{
        messages::Settlement,
        state::{Asked, Decided, Pending, State, Window},
    },
    crate::{
        types::{AccountId, Deltas, Hash, Nonce, Payload, TokenId},
        verified::Verified,
    },
    std::collections::{BTreeMap, BTreeSet},
};

/// Lookup tables derived from [`State`]. They are not saved, but rebuilt on restore.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Index {
    /// Quote windows, as `(closing time, sequence number, hash of the request or intent)`.
    windows: BTreeSet<(u64, u64, Hash)>,
    /// The messages that have a final status, as `(time at which to forget it, message hash)`.
    decisions: BTreeSet<(u64, Hash)>,
    /// Pending intents, grouped by their net balance change per token, oldest first in each group.
    imbalances: BTreeMap<Deltas, BTreeMap<u64, Hash>>,
    /// Pending two-token swaps by the token and amount that they sell, oldest first.
    offers: BTreeMap<(TokenId, u128), BTreeMap<u64, Hash>>,
    /// The main intent of the pending batch that uses each nonce.
    nonces: BTreeMap<(AccountId, Nonce), Hash>,
    /// The pending messages that are not the main intent of their batch.
    batched: BTreeSet<Hash>,
    intents: Counts<AccountId>,
    quotes: Counts<AccountId>,
    requests: Counts<Hash>,
    settlements: BTreeMap<Hash, u64>,
    /// The indices of the settlements whose outcome is final.
    finished: BTreeSet<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Counts<K> {
    fn add(&mut self, owner: &K) {
        match self.0.get_mut(owner) {
            Some(count) => *count += 1,
            None => {
                self.0.insert(owner.clone(), 1);
            }
        }
    }

    fn remove(&mut self, owner: &K) {
        match self.0.get_mut(owner) {
            Some(count) if *count > 1 => *count -= 1,
            _ => {
                self.0.remove(owner);
            }
        }
    }

    fn get(&self, owner: &K) -> usize {
        self.0.get(owner).copied().unwrap_or_default()
    }
}

/// Returns the token amounts `(offered, asked)` if the balance changes swap one token for another.
pub(crate) fn exchange(imbalance: &Deltas) -> Option<((TokenId, u128), (TokenId, u128))> {
    let mut sides = imbalance.iter();
    let (Some(first), Some(second), None) = (sides.next(), sides.next(), sides.next()) else {
        return None;
    };
    let (offered, asked) = match (first.1 < 0, second.1 < 0) {
        (true, false) => (first, second),
        (false, true) => (second, first),
        _ => return None,
    };
    let side = |(token, delta): (&TokenId, i128)| (token.clone(), delta.unsigned_abs());
    Some((side(offered), side(asked)))
}

impl Index {
    pub(super) fn of(state: &State) -> Self {
        let mut index = Self::default();
        state
            .requests
            .values()
            .for_each(|asked| index.add_request(asked));
        state
            .pending
            .values()
            .for_each(|pending| index.add_intent(pending, state.messages(pending)));
        state
            .quotes
            .values()
            .for_each(|quote| index.add_quote(&quote.signed));
        state
            .decided
            .iter()
            .for_each(|(hash, decided)| index.add_decision(decided, *hash));
        for settlement in state.settlements.values() {
            index.add_settlement(settlement);
            if settlement.progress.is_final() {
                index.finished.insert(settlement.index);
            }
        }
        index
    }

    pub(super) fn add_window(&mut self, window: &Window, sequence: u64, subject: Hash) {
        self.windows.insert((window.closes_ms, sequence, subject));
    }

    /// Rebuilds the index of quote windows. Call this after changing their closing times in
    /// `state`.
    pub(super) fn set_windows(&mut self, state: &State) {
        let asked = state
            .requests
            .iter()
            .map(|(id, asked)| (&asked.window, asked.sequence, id));
        let pending = state
            .pending
            .iter()
            .map(|(hash, pending)| (&pending.window, pending.sequence, hash));
        let windows = asked.chain(pending);
        self.windows = windows
            .map(|(window, sequence, hash)| (window.closes_ms, sequence, *hash))
            .collect();
    }

    /// Removes the earliest quote window if it has ended. Returns its request or intent hash.
    pub(super) fn pop_window(&mut self, now_ms: u64) -> Option<Hash> {
        self.next_window()
            .filter(|closes_ms| *closes_ms <= now_ms)?;
        self.windows.pop_first().map(|(.., subject)| subject)
    }

    /// Yields the closing time and request or intent hash of each quote window, earliest first.
    pub(super) fn windows(&self) -> impl Iterator<Item = (u64, Hash)> {
        self.windows
            .iter()
            .map(|(closes_ms, _, subject)| (*closes_ms, *subject))
    }

    pub(super) fn next_window(&self) -> Option<u64> {
        self.windows.first().map(|(closes_ms, ..)| *closes_ms)
    }

    pub(super) fn add_request(&mut self, asked: &Asked) {
        self.requests.add(&asked.request.requester);
        self.add_window(&asked.window, asked.sequence, asked.request.id());
    }

    pub(super) fn remove_request(&mut self, asked: &Asked) {
        self.requests.remove(&asked.request.requester);
    }

    pub(super) fn requests_of(&self, requester: &Hash) -> usize {
        self.requests.get(requester)
    }

    pub(super) fn add_intent(&mut self, pending: &Pending, messages: &[Verified]) {
        let hash = pending.signed.hash();
        self.add_window(&pending.window, pending.sequence, hash);
        for message in messages {
            let payload = message.payload();
            self.intents.add(&payload.signer_id);
            (self.nonces).insert((payload.signer_id.clone(), payload.nonce), hash);
            if message.hash() != hash {
                self.batched.insert(message.hash());
            }
        }
        let same = self
            .imbalances
            .entry(pending.imbalance.clone())
            .or_default();
        same.insert(pending.sequence, hash);
        if let Some((offer, _)) = exchange(&pending.imbalance) {
            let same = self.offers.entry(offer).or_default();
            same.insert(pending.sequence, hash);
        }
    }

    pub(super) fn remove_intent(&mut self, pending: &Pending, messages: &[Verified]) {
        let hash = pending.signed.hash();
        self.windows
            .remove(&(pending.window.closes_ms, pending.sequence, hash));
        for message in messages {
            let payload = message.payload();
            self.intents.remove(&payload.signer_id);
            (self.nonces).remove(&(payload.signer_id.clone(), payload.nonce));
            self.batched.remove(&message.hash());
        }
        if let Some(same) = self.imbalances.get_mut(&pending.imbalance) {
            same.remove(&pending.sequence);
            if same.is_empty() {
                self.imbalances.remove(&pending.imbalance);
            }
        }
        if let Some((offer, _)) = exchange(&pending.imbalance)
            && let Some(same) = self.offers.get_mut(&offer)
        {
            same.remove(&pending.sequence);
            if same.is_empty() {
                self.offers.remove(&offer);
            }
        }
    }

    pub(super) fn intents_of(&self, account: &AccountId) -> usize {
        self.intents.get(account)
    }

    /// Returns the main intent of the pending batch that uses the payload's nonce.
    pub(super) fn pending_with_nonce(&self, payload: &Payload) -> Option<Hash> {
        let nonce = (payload.signer_id.clone(), payload.nonce);
        self.nonces.get(&nonce).copied()
    }

    pub(super) fn pending_messages(&self) -> usize {
        self.nonces.len()
    }

    pub(super) fn is_in_batch(&self, hash: &Hash) -> bool {
        self.batched.contains(hash)
    }

    pub(super) fn with_imbalance(&self, imbalance: &Deltas) -> impl Iterator<Item = &Hash> {
        self.imbalances
            .get(imbalance)
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    /// Returns the intents that sell exactly `offer` for one other token, oldest first.
    pub(super) fn offering(&self, offer: &(TokenId, u128)) -> impl Iterator<Item = &Hash> {
        self.offers
            .get(offer)
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    pub(super) fn add_quote(&mut self, quote: &Verified) {
        self.quotes.add(&quote.payload().signer_id);
    }

    pub(super) fn remove_quote(&mut self, quote: &Verified) {
        self.quotes.remove(&quote.payload().signer_id);
    }

    pub(super) fn quotes_of(&self, solver: &AccountId) -> usize {
        self.quotes.get(solver)
    }

    pub(super) fn add_decision(&mut self, decided: &Decided, hash: Hash) {
        if let Some(forget_ms) = decided.forget_ms {
            self.decisions.insert((forget_ms, hash));
        }
    }

    /// Removes a message's status from the eviction queue. Call this when the status is discarded.
    pub(super) fn forget_decision(&mut self, decided: Option<Decided>, hash: Hash) {
        if let Some(forget_ms) = decided.and_then(|decided| decided.forget_ms) {
            self.decisions.remove(&(forget_ms, hash));
        }
    }

    /// Evicts the oldest final message status if it has expired or more than `max` are stored.
    /// Returns the hash of its message.
    pub(super) fn pop_decision(&mut self, now_ms: u64, max: usize) -> Option<Hash> {
        let (forget_ms, hash) = *self.decisions.first()?;
        if forget_ms > now_ms && self.decisions.len() <= max {
            return None;
        }
        self.decisions.pop_first();
        Some(hash)
    }

    pub(super) fn add_settlement(&mut self, settlement: &Settlement) {
        self.settlements.insert(settlement.id, settlement.index);
    }

    pub(super) fn settlement(&self, id: &Hash) -> Option<u64> {
        self.settlements.get(id).copied()
    }

    pub(super) fn forget_settlement(&mut self, id: &Hash) {
        self.settlements.remove(id);
    }

    /// Marks a settlement as final. If more than `max` are then final, returns the index of the
    /// oldest one, for the caller to evict.
    pub(super) fn finish(&mut self, settlement: u64, max: usize) -> Option<u64> {
        self.finished.insert(settlement);
        (self.finished.len() > max)
            .then(|| self.finished.pop_first())
            .flatten()
    }

    pub(super) fn unreported(&self) -> usize {
        self.settlements.len() - self.finished.len()
    }
}
