//! Reads the auction's state.

use {
    super::{Auction, MAX_SILENCE_MS, Offer, Request, Settlement, Status},
    crate::{
        ledger::Ledger,
        types::{Deltas, Hash},
        verified::Verified,
    },
};

impl Auction {
    /// Returns whether the auction has applied `Command::Upgrade`.
    ///
    /// The upgrade allows routed quotes and the messages that [need it](Verified::needs_upgrade).
    /// Until then, commands and snapshots mean what they do to members that lack these features.
    pub fn is_upgraded(&self) -> bool {
        self.state.routes.is_some()
    }

    /// Returns the auction's clock: the latest commit time among the applied commands, in
    /// milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.state.now_ms
    }

    /// Returns the configured length of a quote window.
    pub fn window_ms(&self) -> u64 {
        self.config.window_ms
    }

    /// Returns the time by which the next command, such as [`Command::Tick`](super::Command::Tick), must be applied, or
    /// `None` if no window is open.
    ///
    /// The time is at most half a second after the last command, because a long gap between
    /// commands counts as an outage and extends all windows.
    pub fn next_tick_ms(&self) -> Option<u64> {
        let soon = self.state.now_ms.saturating_add(MAX_SILENCE_MS / 2);
        self.index.next_window().map(|closes| closes.min(soon))
    }

    /// Returns whether `hash` identifies a pending intent, a stored quote, or a message that
    /// was recently matched or refused.
    pub fn knows(&self, hash: &Hash) -> bool {
        self.state.quotes.contains_key(hash) || self.status(hash) != Status::Unknown
    }

    /// Returns the status of an intent or of a matched quote.
    pub fn status(&self, hash: &Hash) -> Status {
        if self.state.pending.contains_key(hash) {
            return Status::Pending;
        }
        match self.state.decided.get(hash) {
            Some(decided) => decided.status.clone(),
            None if self.index.is_in_batch(hash) => Status::Pending,
            None => Status::Unknown,
        }
    }

    /// Returns the pending intent with this hash.
    pub fn intent(&self, hash: &Hash) -> Option<&Verified> {
        self.state.pending.get(hash).map(|pending| &pending.signed)
    }

    /// Returns what counterparties must offset to match the pending intent with this hash.
    pub fn imbalance(&self, hash: &Hash) -> Option<&Deltas> {
        self.state.pending.get(hash).map(|one| &one.imbalance)
    }

    /// Returns the pending intents in order of arrival.
    pub fn pending(&self) -> Vec<Verified> {
        let mut pending: Vec<_> = self.state.pending.values().collect();
        pending.sort_unstable_by_key(|pending| pending.sequence);
        pending
            .into_iter()
            .map(|pending| pending.signed.clone())
            .collect()
    }

    /// Returns the request with this id, and whether it still accepts quotes.
    pub fn request(&self, id: &Hash) -> Option<(&Request, bool)> {
        let asked = self.state.requests.get(id);
        asked.map(|asked| (&asked.request, !asked.closed))
    }

    /// Returns when the open quote window of a request or a pending intent closes.
    pub fn closes_ms(&self, subject: &Hash) -> Option<u64> {
        let asked = self.state.requests.get(subject).filter(|it| !it.closed);
        let pending = || self.state.pending.get(subject).map(|it| &it.window);
        Some(asked.map(|it| &it.window).or_else(pending)?.closes_ms)
    }

    /// Returns the quotes received for a request so far, best first.
    pub fn offers(&self, request: &Hash) -> Vec<Offer> {
        let asked = self.state.requests.get(request);
        asked.map_or_default(|asked| self.ranked_offers(asked))
    }

    /// Returns up to `max` settlements in order, starting at index `from`.
    ///
    /// Only the last [`Limits::settlements`](super::Limits::settlements) final settlements are retained.
    pub fn settlements(&self, from: u64, max: usize) -> impl Iterator<Item = &Settlement> {
        self.state
            .settlements
            .range(from..)
            .map(|(_, settlement)| settlement)
            .take(max)
    }

    /// Returns up to `max` of the latest settlements, newest first.
    pub fn latest(&self, max: usize) -> impl Iterator<Item = &Settlement> {
        self.state.settlements.values().rev().take(max)
    }

    /// Returns the settlement with this id.
    pub fn settlement(&self, id: &Hash) -> Option<&Settlement> {
        self.state.settlements.get(&self.index.settlement(id)?)
    }

    /// Returns the relayer that holds the lease to submit settlements, and when the lease expires.
    pub fn relayer(&self) -> Option<(Hash, u64)> {
        self.state
            .lease
            .filter(|(_, until_ms)| *until_ms > self.state.now_ms)
    }

    /// Returns the relayer that held the lease last, even if the lease has expired.
    pub fn last_relayer(&self) -> Option<Hash> {
        self.state.lease.map(|(relayer, _)| relayer)
    }

    /// Returns the sequence number of the last on-chain event recorded by [`Command::Observe`](super::Command::Observe).
    pub fn position(&self) -> u64 {
        self.state.position
    }

    /// Returns the ledger of balances, keys and nonces.
    pub fn ledger(&self) -> &Ledger {
        &self.state.ledger
    }

    /// Returns whether all balances plus the funds held for settlements equal deposits minus
    /// withdrawals.
    pub fn adds_up(&self) -> bool {
        self.state.adds_up()
    }
}
