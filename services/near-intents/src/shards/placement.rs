//! [`Placement`]: which auctioneers hold each shard, and the plan that spreads the shards.
//!
//! This only states what is wanted. A shard's own group decides who votes, so a poor plan can cost
//! availability, but no data.

use {
    crate::market::AUCTIONEERS,
    mosaik::PeerId,
    serde::{Deserialize, Serialize},
    std::{
        cmp::Reverse,
        collections::{BTreeMap, BTreeSet},
    },
};

const HOLDERS: usize = AUCTIONEERS as usize;
/// Only a shard without a majority collects this many former holders. Replacing more would not help it.
const MAX_FORMER: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Placement(pub(super) Vec<Entry>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Entry {
    /// Counts the changes of `holders`, so that a change from an older view has no effect.
    pub(super) version: u64,
    /// Counts the sets of founders. It is part of the group's id, and final once `is_founded` is set.
    pub(super) attempt: u64,
    /// Nobody serves the shard before this is set, and nobody may found it afterwards.
    pub(super) is_founded: bool,
    /// Empty until the first assignment. The first holder should lead.
    pub(super) holders: Vec<PeerId>,
    /// Earlier holders that are still members of the group, whose votes the shard may need.
    pub(super) former: BTreeSet<PeerId>,
}

/// Every change is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Assign {
        shard: usize,
        version: u64,
        holders: [PeerId; HOLDERS],
    },
    /// The group of this attempt has had a leader.
    Found { shard: usize, attempt: u64 },
    /// The shard's group has committed the removal of a former holder.
    Release {
        shard: usize,
        version: u64,
        former: PeerId,
    },
}

impl Entry {
    fn assign(&mut self, holders: [PeerId; HOLDERS]) {
        let before = core::mem::replace(&mut self.holders, holders.to_vec());
        self.version += 1;
        if self.is_founded {
            self.former.extend(before);
            self.former.retain(|peer| !holders.contains(peer));
        } else {
            self.attempt += 1;
        }
    }

    fn with(&self, old: PeerId, new: PeerId) -> Vec<PeerId> {
        let swap = |holder: &PeerId| match *holder {
            holder if holder == old => new,
            holder if holder == new => old,
            holder => holder,
        };
        self.holders.iter().map(swap).collect()
    }
}

impl Placement {
    pub(super) fn new(shards: usize) -> Self {
        Self(vec![Entry::default(); shards])
    }

    pub(super) fn is_founded(&self) -> bool {
        self.0.iter().all(|entry| entry.is_founded)
    }

    pub(super) fn apply(&mut self, change: &Change) {
        let (Change::Assign { shard, .. }
        | Change::Found { shard, .. }
        | Change::Release { shard, .. }) = *change;
        let Some(entry) = self.0.get_mut(shard) else {
            return;
        };
        match *change {
            Change::Assign {
                version, holders, ..
            } if version == entry.version => entry.assign(holders),
            Change::Found { attempt, .. } if attempt == entry.attempt => entry.is_founded = true,
            Change::Release {
                version, former, ..
            } if version == entry.version => {
                entry.former.remove(&former);
            }
            _ => {}
        }
    }

    /// Returns whether the shards are spread over exactly `count` auctioneers, and none is moving.
    pub(crate) fn is_spread_over(&self, count: usize) -> bool {
        let holders: BTreeSet<_> = self.holders().collect();
        holders.len() == count
            && self.at_rest(&holders).count() == self.0.len()
            && self.plan(&holders, &BTreeSet::new()).is_none()
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = PeerId> {
        self.0.iter().flat_map(|entry| &entry.holders).copied()
    }

    /// Returns the next change. A holder that is neither `running` nor `gone` may be restarting,
    /// so its shards stay as they are.
    pub(super) fn plan(
        &self,
        running: &BTreeSet<PeerId>,
        gone: &BTreeSet<PeerId>,
    ) -> Option<Change> {
        let held = count(running, self.holders());
        let leaders = self.0.iter().filter_map(|entry| entry.holders.first());
        let led = count(running, leaders.copied());
        let (shard, holders) = (self.first_holders(&held, &led))
            .or_else(|| self.replacement(&held, gone))
            .or_else(|| {
                self.best_swap(running, &held, |entry, _, new| !entry.holders.contains(new))
            })
            .or_else(|| {
                self.best_swap(running, &led, |entry, old, new| {
                    entry.holders[0] == *old && entry.holders.contains(new)
                })
            })?;
        Some(Change::Assign {
            shard,
            version: self.0[shard].version,
            holders: holders.try_into().ok()?,
        })
    }

    fn first_holders(&self, held: &Counts, led: &Counts) -> Option<(usize, Vec<PeerId>)> {
        let shard = self.0.iter().position(|entry| entry.holders.is_empty())?;
        let mut holders: Vec<_> = held.keys().copied().collect();
        holders.sort_by_key(|peer| held[peer]);
        holders.truncate(HOLDERS);
        holders.sort_by_key(|peer| led[peer]);
        (holders.len() == HOLDERS).then_some((shard, holders))
    }

    fn replacement(&self, held: &Counts, gone: &BTreeSet<PeerId>) -> Option<(usize, Vec<PeerId>)> {
        self.0.iter().enumerate().find_map(|(shard, entry)| {
            let old = entry.holders.iter().find(|holder| gone.contains(*holder))?;
            let has_room = entry.former.len() < MAX_FORMER;
            // A former holder has the data already.
            let new = (held.keys().filter(|peer| !entry.holders.contains(peer)))
                .filter(|peer| has_room || entry.former.contains(*peer))
                .min_by_key(|peer| (!entry.former.contains(*peer), held[*peer]))?;
            Some((shard, entry.with(*old, *new)))
        })
    }

    /// Returns the allowed exchange of a holder for another auctioneer that evens out `counts` most.
    fn best_swap(
        &self,
        running: &BTreeSet<PeerId>,
        counts: &Counts,
        is_allowed: impl Fn(&Entry, &PeerId, &PeerId) -> bool,
    ) -> Option<(usize, Vec<PeerId>)> {
        let mut swaps = Vec::new();
        for (shard, entry) in self.at_rest(running) {
            for old in &entry.holders {
                let others = running.iter().filter(|new| is_allowed(entry, old, new));
                if let Some(new) = others.min_by_key(|new| counts[*new])
                    && let gap @ 2.. = counts[old].saturating_sub(counts[new])
                {
                    swaps.push((Reverse(gap), shard, *old, *new));
                }
            }
        }
        let (_, shard, old, new) = swaps.into_iter().min()?;
        Some((shard, self.0[shard].with(old, new)))
    }

    /// Returns the shards that can afford a move: no other is under way, and all holders run.
    fn at_rest(&self, running: &BTreeSet<PeerId>) -> impl Iterator<Item = (usize, &Entry)> {
        self.0.iter().enumerate().filter(|(_, entry)| {
            entry.is_founded
                && entry.former.is_empty()
                && entry.holders.iter().all(|holder| running.contains(holder))
        })
    }
}

/// A number of shards for each running auctioneer.
type Counts = BTreeMap<PeerId, usize>;

fn count(running: &BTreeSet<PeerId>, peers: impl Iterator<Item = PeerId>) -> Counts {
    let mut counts: Counts = running.iter().map(|peer| (*peer, 0)).collect();
    for peer in peers {
        counts.entry(peer).and_modify(|count| *count += 1);
    }
    counts
}

#[cfg(test)]
mod tests {
    use {super::*, core::ops::Range, mosaik::SecretKey};

    fn peers(numbers: Range<u8>) -> BTreeSet<PeerId> {
        let peer = |number| SecretKey::from_bytes(&[number; 32]).public();
        numbers.map(peer).collect()
    }

    impl Placement {
        /// Applies the plan while no shard's group makes progress. Returns the number of changes.
        fn follow_plan(&mut self, running: &BTreeSet<PeerId>, gone: &BTreeSet<PeerId>) -> usize {
            let mut changes = 0;
            while let Some(change) = self.plan(running, gone) {
                self.apply(&change);
                let once = self.clone();
                self.apply(&change);
                assert_eq!(*self, once);
                changes += 1;
                assert!(changes < 1000, "the plan does not end");
            }
            changes
        }

        /// Follows the plan to its end, and reports as the shards' groups would.
        fn settle(&mut self, running: &BTreeSet<PeerId>, gone: &BTreeSet<PeerId>) {
            while self.follow_plan(running, gone) > 0 {
                for (shard, entry) in self.0.clone().into_iter().enumerate() {
                    let (attempt, version) = (entry.attempt, entry.version);
                    self.apply(&Change::Found { shard, attempt });
                    for former in entry.former {
                        self.apply(&Change::Release {
                            shard,
                            version,
                            former,
                        });
                    }
                }
            }
        }

        fn on_three(shards: usize) -> Self {
            let mut placement = Self::new(shards);
            placement.settle(&peers(0..3), &peers(0..0));
            placement
        }
    }

    #[test]
    fn shards_and_leaders_spread_evenly_while_auctioneers_come_and_go() {
        for shards in [2, 5, 12, 64] {
            let mut placement = Placement::on_three(shards);
            for (first, end) in [(0, 4), (0, 9), (2, 9), (2, 40), (37, 40)] {
                let running = peers(first..end);
                placement.settle(&running, &peers(0..first));
                let held = count(&running, placement.holders());
                assert_eq!(held.values().sum::<usize>(), shards * HOLDERS);
                assert!(held.values().max().unwrap() - held.values().min().unwrap() <= 1);
                let led = count(&running, placement.0.iter().map(|entry| entry.holders[0]));
                let fair = shards.div_ceil(running.len());
                assert!(led.values().all(|led| *led <= fair + 1), "{led:?}");
                for entry in &placement.0 {
                    assert_eq!(BTreeSet::from_iter(&entry.holders).len(), HOLDERS);
                    assert_eq!(entry.attempt, 1, "founded again");
                }
            }
        }
    }

    #[test]
    fn a_shard_moves_one_holder_at_a_time_and_not_while_a_holder_may_be_restarting() {
        let mut placement = Placement::on_three(12);
        assert!(placement.is_spread_over(3) && !placement.is_spread_over(9));
        assert_eq!(placement.follow_plan(&peers(1..9), &peers(0..0)), 0);
        placement.follow_plan(&peers(0..9), &peers(0..0));
        assert!(placement.0.iter().all(|entry| entry.former.len() == 1));
        assert!(!placement.is_spread_over(9));
    }

    #[test]
    fn a_late_report_of_replaced_founders_founds_nothing() {
        let mut placement = Placement::new(1);
        assert_eq!(placement.follow_plan(&peers(0..2), &peers(0..0)), 0);
        placement.follow_plan(&peers(0..3), &peers(0..0));
        placement.follow_plan(&peers(1..4), &peers(0..1));
        for (shard, attempt, is_founded) in [(0, 1, false), (7, 2, false), (0, 2, true)] {
            placement.apply(&Change::Found { shard, attempt });
            assert_eq!(placement.is_founded(), is_founded);
        }
    }

    #[test]
    fn a_shard_that_lost_all_holders_stays_founded_and_remembers_them() {
        let mut placement = Placement::on_three(1);
        for first in (3..90).step_by(3) {
            placement.follow_plan(&peers(first..first + 3), &peers(0..first));
        }
        let entry = &placement.0[0];
        assert!(entry.is_founded && entry.attempt == 1);
        assert!(entry.former.is_superset(&peers(0..3)));
        assert_eq!(entry.former.len(), MAX_FORMER);
        placement.follow_plan(&peers(0..3), &peers(3..90));
        assert_eq!(placement.holders().collect::<BTreeSet<_>>(), peers(0..3));
    }
}
