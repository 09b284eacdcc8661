//! Keeps half of the auction's capacity for messages that do not stay long.
//!
//! A limit on its rate does not keep a client from slowly filling the auction with messages that never
//! match. These checks are advice for the proposing member; applying a command ignores them.

use {
    super::{Auction, Terms},
    crate::{types::Hash, verified::Verified},
};

/// How long an intent may wait in a crowded auction.
const BRIEF_MS: u64 = 600_000;

impl Auction {
    /// Returns whether the batch may wait for more than ten minutes, although half of the room for
    /// intents is taken.
    pub fn would_crowd(&self, messages: &[Verified], terms: &Terms) -> bool {
        let (now_ms, fee) = (self.state.now_ms, self.state.ledger.fee());
        let lasts =
            |one: &Verified| one.payload().deadline.to_millis() > now_ms.saturating_add(BRIEF_MS);
        let needs_partner = || super::imbalance(fee, messages).is_none_or(|sum| !sum.is_empty());
        self.index.pending_messages() >= self.config.limits.intents / 2
            && messages.iter().all(lasts)
            && (terms.not_before_ms > now_ms || terms.quotes.is_empty() && needs_partner())
    }

    /// Returns whether a quote would wait for an intent that cannot be matched yet, although half of
    /// the room for quotes is taken.
    pub fn quote_would_crowd(&self, subject: &Hash) -> bool {
        let pending = self.state.pending.get(subject);
        self.state.quotes.len() >= self.config.limits.quotes / 2
            && pending.is_some_and(|it| it.terms.not_before_ms > self.state.now_ms)
    }
}
