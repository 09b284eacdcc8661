//! Randomized runs of clusters with more servers than copies, which check where the objects are.
//!
//! These runs add a group of real consensus cores for each collection, shard and shared log. `members` and `objects`
//! mirror the library's drivers. The sizes of objects are only numbers.

mod creating;
mod members;
mod objects;
mod oracle;
mod plots;

pub(super) use members::Members;
pub(crate) use objects::describe_collection;
use {
    super::{Checked, GROUPS, Run, server::digest},
    crate::{failure::Failure, queue::Nanos, run::Options, trace::Trace},
    core::ops::Range,
    mosaik_protocol::consensus::Member,
    mosaik_state::cluster::planner::{Inventory, Placing},
    objects::Object,
    std::collections::BTreeMap,
};

pub(super) const PLOTS: &[super::plots::Plot] = &plots::ALL;

/// The objects of a run, and what has happened to them.
#[derive(Default)]
pub(super) struct Placement {
    objects: Vec<Object>,
    /// The number of committed steps that have changed the placement, and of units that they have moved.
    steps: usize,
    moves: usize,
    /// When each group last had a leader.
    led_at: BTreeMap<usize, Nanos>,
    /// When each group was first seen to be recorded.
    founded_at: BTreeMap<usize, Nanos>,
    /// The members whose copies have been erased, with their groups.
    erased: Vec<(usize, Member)>,
    /// The latest plan for which every running server has answered, unless a step has followed.
    plan: Option<(Nanos, Placing)>,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    super::play(&PLOTS[seed as usize % PLOTS.len()], seed, options, trace)
}

impl Run {
    pub(super) fn object_groups(&self) -> Range<usize> {
        GROUPS.len()..self.groups.len()
    }

    /// Asks these servers for their holdings. Some answers are lost.
    fn inventory(&mut self, id: usize, servers: impl IntoIterator<Item = usize>) -> Inventory {
        let mut inventory = Inventory::new();
        for other in servers {
            if self.reaches(id, other) && (other == id || !self.rng.chance(self.lost_reports)) {
                inventory.insert(digest(other), self.holdings(other));
            }
        }
        inventory
    }

    /// Returns the holdings from which the registry's leader plans.
    pub(super) fn gather(&mut self, id: usize) -> Inventory {
        let linked = self.running().filter(|other| self.is_linked(id, *other));
        self.inventory(id, linked.collect::<Vec<_>>())
    }

    /// Writes a value that is slow to transfer, through any member of any object.
    fn write_large_to_object(&mut self) -> Checked {
        let members = self
            .running()
            .flat_map(|id| self.open_groups(id).map(move |group| (group, id)));
        let members: Vec<_> = members.collect();
        if let Some(&(group, id)) = self.rng.pick(&members) {
            self.write_large(group, id)?;
        }
        Ok(())
    }

    /// Writes to a random object through one of its members.
    pub(super) fn write_to_object(&mut self, id: usize) -> Checked {
        let open: Vec<_> = self.open_groups(id).collect();
        if let Some(&group) = self.rng.pick(&open) {
            self.write_or_keep(group, id)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_find_their_servers_in_every_history() {
        for seed in 0..2 * PLOTS.len() as u64 {
            if let Err(failure) = run(seed, &Options::default(), Trace::hashed()) {
                panic!("--placement {seed}: {failure}");
            }
        }
    }
}
