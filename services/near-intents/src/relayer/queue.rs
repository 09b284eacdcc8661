//! [`Queue`]: the order in which the active relayer serves settlements.
//!
//! They can start in any order, because the auction lets nobody spend what an open settlement brings.
//! One that must not overtake an older one waits after its start.

use {
    crate::{Failure, council::Council, market},
    near_intents_core::{
        AccountId, Hash, Verified,
        gas::{self, TGAS},
    },
    std::collections::{BTreeMap, HashMap},
};

/// A trade with more gas gets no priority, or a tiny trade would buy it for any call. This suffices
/// for a swap and a withdrawal through a bridge.
const MAX_TRADE_GAS: u64 = 175 * TGAS;

/// The kinds of settlement, from the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Class {
    Trade,
    /// Any other settlement that moves tokens.
    Payment,
    /// It moves no tokens, so anybody can ask for it without funds. Cancellations are like this.
    Free,
}

impl Class {
    fn of(members: &[Verified]) -> Self {
        if members.iter().any(market::sells) && gas::estimate(members) <= MAX_TRADE_GAS {
            Self::Trade
        } else if members.iter().all(|one| one.tokens().is_empty()) {
            Self::Free
        } else {
            Self::Payment
        }
    }
}

/// A settlement's place in the order. The lowest is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    pub(super) class: Class,
    /// How many open settlements its account already had, so that a flood delays only its sender.
    backlog: usize,
    origin: Origin,
}

/// Orders the settlements of all shards by age, and tells them apart while they wait for a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Origin {
    matched_ms: u64,
    shard: usize,
    index: u64,
}

/// The auction's limit on settlements bounds its size.
#[derive(Default)]
pub(super) struct Queue {
    /// The index of the first settlement that has not been seen.
    next: u64,
    waiting: BTreeMap<Rank, Hash>,
    /// The account of each settlement that waits or is in progress, and their number per account.
    open: HashMap<Hash, AccountId>,
    backlogs: HashMap<AccountId, usize>,
}

impl Queue {
    /// Adds the new settlements, given the id of the oldest one that is not final.
    pub(super) async fn fill(&mut self, council: &Council, oldest: Hash) -> Result<(), Failure> {
        if !self.open.contains_key(&oldest)
            && let Some(oldest) = council.settlement(oldest).await?
        {
            self.next = oldest.index;
        }
        loop {
            let page = council.settlements(self.next).await?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            self.next = last.index + 1;
            for one in page.iter().filter(|one| !one.progress.is_final()) {
                let account = &one.members[0].payload().signer_id;
                let origin = Origin {
                    matched_ms: one.matched_ms,
                    shard: council.market.shard_number(),
                    index: one.index,
                };
                self.push(one.id, origin, account, Class::of(&one.members));
            }
        }
    }

    fn push(&mut self, id: Hash, origin: Origin, account: &AccountId, class: Class) {
        if self.open.insert(id, account.clone()).is_none() {
            let count = self.backlogs.entry(account.clone()).or_default();
            let backlog = *count;
            *count += 1;
            self.waiting.insert(
                Rank {
                    class,
                    backlog,
                    origin,
                },
                id,
            );
        }
    }

    /// Returns whether a settlement may start while `free` of the relayer's `slots` are unused.
    pub(super) fn is_ready(&self, free: usize, slots: usize) -> bool {
        self.waiting.keys().next().is_some_and(|first| {
            let reserved = match first.class {
                Class::Trade => 0,
                Class::Payment => slots / 4,
                Class::Free => slots / 2,
            };
            free > reserved
        })
    }

    /// Returns the settlement to start, if one [is ready](Self::is_ready).
    pub(super) fn pop(&mut self, free: usize, slots: usize) -> Option<(Rank, Hash)> {
        self.is_ready(free, slots)
            .then(|| self.waiting.pop_first())?
    }

    pub(super) fn finish(&mut self, id: &Hash) {
        if let Some(account) = self.open.remove(id)
            && let Some(count @ 2..) = self.backlogs.remove(&account)
        {
            self.backlogs.insert(account, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Class::*, *};

    #[test]
    fn trades_go_first_and_no_flood_takes_every_slot_or_delays_other_accounts() {
        let mut queue = Queue::default();
        let classes = [Free, Payment, Payment, Payment, Trade];
        for ((class, account), index) in classes
            .into_iter()
            .zip(["aa", "bb", "bb", "cc", "bb"])
            .zip(0..)
        {
            queue.push(
                Hash([index; 32]),
                Origin {
                    index: index.into(),
                    ..Origin::default()
                },
                &account.parse().unwrap(),
                class,
            );
        }
        for (free, index) in [(1, 4), (3, 1), (3, 3), (3, 2), (5, 0)] {
            assert_eq!(queue.pop(free - 1, 8), None);
            let (rank, id) = queue.pop(free, 8).unwrap();
            assert_eq!(rank.origin.index, index);
            queue.finish(&id);
        }
        assert!(queue.open.is_empty() && queue.backlogs.is_empty());
    }
}
