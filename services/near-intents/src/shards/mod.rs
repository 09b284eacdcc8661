//! Markets that run one auction for each set of token pairs, over any number of auctioneers (ADR 71).
//!
//! | module | responsibility |
//! |---|---|
//! | `placement` | which auctioneers hold each shard, and the next change to that; without I/O |
//! | `directory` | the group of all auctioneers that stores the placement, and its leader's planning |
//! | `holder` | an auctioneer's joining, serving and leaving of shards |
//! | `councils` | the replicas of all shards on a gateway or relayer, and the routing among them |
//!
//! `near_intents_core::shards` decides which shard a message belongs to. Each shard is an ordinary
//! auction with a [`Market`] of its own, so most of the service does not know about shards.

mod councils;
mod directory;
mod holder;
mod placement;

use {
    crate::{
        council::Council,
        machine::{Notice, Seat},
        market::Market,
        node,
    },
    mosaik::{GroupKey, Network},
    near_intents_core::shards::Shards,
    std::sync::Arc,
    tokio::sync::broadcast::Receiver,
};

pub(crate) use {councils::Councils, directory::Directory, holder::hold_shards};

impl Market {
    pub(crate) fn has_shards(&self) -> bool {
        self.shards.count() > 1
    }

    /// Returns the market of each shard, in order. A market without shards is its only part.
    pub(crate) fn parts(&self) -> Vec<Arc<Self>> {
        let part = |shard| {
            Arc::new(Self {
                shard: self.has_shards().then_some(shard),
                ..self.clone()
            })
        };
        (0..self.shards.count()).map(part).collect()
    }

    pub(crate) fn shard_number(&self) -> usize {
        self.shard.unwrap_or(Shards::REST)
    }

    /// Returns `None` for a whole market.
    pub(crate) fn shard_name(&self) -> Option<String> {
        let Some(tokens) = self.shards.tokens(self.shard?) else {
            return Some("rest".to_owned());
        };
        let symbols: Vec<_> = tokens.iter().map(|token| self.symbol(token)).collect();
        Some(symbols.join("/"))
    }

    /// Returns what precedes a line of output about this shard. It is empty for a whole market.
    pub(crate) fn prefix(&self) -> String {
        let name = self.shard_name();
        name.map_or_default(|name| format!("shard {name}: "))
    }
}

/// Each attempt to found a shard has a group of its own, so that an abandoned one cannot interfere.
/// Shards differ in their keys too, or the library would take them for one misconfigured group.
fn attempt_key(part: &Market, key: &GroupKey, attempt: u64) -> GroupKey {
    let label = format!("shard {}, attempt {attempt}", part.shard_number());
    GroupKey::new(key.secret().derive(label))
}

fn join_shard(
    network: &Network,
    part: &Arc<Market>,
    key: &GroupKey,
    attempt: u64,
    seat: Seat,
) -> (Council, Receiver<Notice>) {
    node::join_auction(network, part, attempt_key(part, key, attempt), seat)
}
