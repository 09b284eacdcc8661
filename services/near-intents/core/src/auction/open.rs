//! [`Open`]: a view of the requests and intents that are waiting for quotes.

use {
    super::{Auction, messages::Request},
    crate::{types::Hash, verified::Verified},
    serde::{Deserialize, Serialize},
};

/// A request or an intent, and the quotes for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    /// The request's id or the intent's hash.
    pub id: Hash,
    /// The request or intent itself.
    pub subject: Subject,
    /// When the quote window closes, in milliseconds since the Unix epoch. An intent that is still
    /// unmatched then may get another window.
    pub closes_ms: u64,
    /// The quotes received so far, best first.
    pub quotes: Vec<Verified>,
}

/// A request or intent that solvers can quote for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Subject {
    /// A quote request from a user who has not signed yet.
    Request(Request),
    /// A signed intent.
    Intent(Verified),
}

impl Auction {
    /// Returns up to `max` requests and intents that await quotes, ordered by closing time.
    pub fn open(&self, max: usize) -> Vec<Open> {
        let mut open = Vec::new();
        // Closed requests stay in the index while their users choose a quote. Count them towards
        // `max`, although they are skipped, to bound the cost of this call.
        for (closes_ms, id) in self.index.windows().take(max) {
            let (subject, quotes) = if let Some(asked) = self.state.requests.get(&id) {
                if asked.closed {
                    continue;
                }
                let offers = self.ranked_offers(asked).into_iter();
                let quotes = offers.map(|offer| self.state.quotes[&offer.quote].signed.clone());
                (Subject::Request(asked.request.clone()), quotes.collect())
            } else {
                let pending = &self.state.pending[&id];
                let quotes = self.ranked_quotes(pending).into_iter();
                let quotes = quotes.map(|quote| quote.signed.clone());
                (Subject::Intent(pending.signed.clone()), quotes.collect())
            };
            open.push(Open {
                id,
                subject,
                closes_ms,
                quotes,
            });
        }
        open
    }
}
