//! [`Shards`]: which of a market's auctions trades a pair of tokens.
//!
//! The auctions know nothing of each other. Only the chain sees all of an account's promises.

use {
    crate::{
        refusal::Refusal,
        types::{Deltas, Intent, TokenId},
    },
    std::collections::BTreeSet,
};

/// Divides the pairs of tokens among shards, which are numbered from 0.
///
/// A listed shard trades all pairs of its tokens. [`Shards::REST`] takes all other pairs, and the
/// messages that trade nothing. The default has only that shard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shards(Vec<BTreeSet<TokenId>>);

/// Why lists of tokens do not describe shards.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidShards {
    /// There are more than [`Shards::MAX_LISTED`] lists.
    #[error("at most {} shards can be listed", Shards::MAX_LISTED)]
    TooMany,
    /// A list has fewer than two different tokens.
    #[error("a shard needs at least two different tokens")]
    NoPair,
    /// Two lists contain both of these tokens.
    #[error("the pair of {0} and {1} is in two shards")]
    SharedPair(TokenId, TokenId),
}

impl Shards {
    /// The shard for everything that no listed shard trades.
    pub const REST: usize = 0;
    /// The most shards beside [`Self::REST`]. Cancellations and status requests go to every shard.
    pub const MAX_LISTED: usize = 63;

    /// Creates a shard for each list. The order of the lists does not matter.
    pub fn new(mut lists: Vec<BTreeSet<TokenId>>) -> Result<Self, InvalidShards> {
        if lists.len() > Self::MAX_LISTED {
            return Err(InvalidShards::TooMany);
        }
        lists.sort();
        for (index, tokens) in lists.iter().enumerate() {
            if tokens.len() < 2 {
                return Err(InvalidShards::NoPair);
            }
            for earlier in &lists[..index] {
                let mut shared = tokens.intersection(earlier).cloned();
                if let (Some(first), Some(second)) = (shared.next(), shared.next()) {
                    return Err(InvalidShards::SharedPair(first, second));
                }
            }
        }
        Ok(Self(lists))
    }

    /// Returns the number of shards, including [`Self::REST`].
    pub fn count(&self) -> usize {
        self.0.len() + 1
    }

    /// Returns the tokens of a listed shard.
    pub fn tokens(&self, shard: usize) -> Option<&BTreeSet<TokenId>> {
        self.0.get(shard.checked_sub(1)?)
    }

    /// Returns the shard that trades these tokens for each other, in either direction.
    pub fn of_pair(&self, one: &TokenId, other: &TokenId) -> usize {
        let has_both = |tokens: &BTreeSet<_>| tokens.contains(one) && tokens.contains(other);
        let listed = self.0.iter().position(has_both);
        listed.map_or(Self::REST, |index| index + 1)
    }

    /// Returns the shard for messages that execute together, given each one's intents.
    ///
    /// Fails with [`Refusal::AcrossShards`] unless one shard has all pairs that each message
    /// trades, and all pairs that are left for a counterparty.
    pub fn of_messages<'m>(
        &self,
        messages: impl IntoIterator<Item = &'m [Intent]>,
    ) -> Result<usize, Refusal> {
        if self.0.is_empty() {
            return Ok(Self::REST);
        }
        let (mut shards, mut total) = (BTreeSet::new(), Deltas::default());
        for intents in messages {
            let mut own = Deltas::default();
            for (token, delta) in intents.iter().flat_map(Intent::deltas) {
                own.add(token, delta).ok_or(Refusal::Balance)?;
                total.add(token, delta).ok_or(Refusal::Balance)?;
            }
            shards.extend(self.of_trade(&own)?);
        }
        shards.extend(self.of_trade(&total)?);
        if shards.len() > 1 {
            return Err(Refusal::AcrossShards);
        }
        Ok(shards.pop_first().unwrap_or(Self::REST))
    }

    /// Returns `None` unless the trade both sells and buys. This avoids listing the pairs, because
    /// a message can name hundreds of tokens.
    fn of_trade(&self, trade: &Deltas) -> Result<Option<usize>, Refusal> {
        let has_pair = |includes: &dyn Fn(&TokenId) -> bool| {
            let has_side = |sign| {
                (trade.iter()).any(|(token, delta)| delta.signum() == sign && includes(token))
            };
            has_side(-1) && has_side(1)
        };
        let mut listed = self.0.iter().zip(1..);
        match listed.find(|(tokens, _)| has_pair(&|token| tokens.contains(token))) {
            Some((tokens, shard)) if trade.iter().all(|(token, _)| tokens.contains(token)) => {
                Ok(Some(shard))
            }
            Some(_) => Err(Refusal::AcrossShards),
            None => Ok(has_pair(&|_| true).then_some(Self::REST)),
        }
    }
}
