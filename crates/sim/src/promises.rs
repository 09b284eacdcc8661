//! [`Promises`]: checks that a group has one history, across all of its lineages.

use {
    crate::{failure::Failure, invariants, queue::Nanos, world::World},
    std::collections::{BTreeMap, BTreeSet},
};

/// Requires that an acknowledged command is in the log of every later acknowledgement.
#[derive(Default)]
pub(crate) struct Promises {
    /// The acknowledged commands that must be kept, in the order in which they were noticed.
    pub(crate) promised: Vec<u64>,
    /// For each command in flight, the length of `promised` when it was proposed.
    pub(crate) pending: BTreeMap<u64, usize>,
}

impl Promises {
    /// Proposes a command, and returns its tag.
    pub(crate) fn propose(&mut self, world: &mut World, node: usize) -> Result<u64, Failure> {
        let value = world.number();
        self.swap(world, node, value)
    }

    fn swap(&mut self, world: &mut World, node: usize, value: u64) -> Result<u64, Failure> {
        world.swap(node, 0, value)?;
        let (&tag, _) = world.tags.last_key_value().expect("it was proposed");
        self.pending.insert(tag, self.promised.len());
        Ok(tag)
    }

    /// Like [`Self::propose`], for a command that takes this long to cross a path.
    pub(crate) fn propose_large(
        &mut self,
        world: &mut World,
        node: usize,
        transfer_time: Nanos,
    ) -> Result<u64, Failure> {
        world.network.transfer_time = transfer_time;
        let value = world.number();
        world.large.insert(value);
        self.swap(world, node, value)
    }

    pub(crate) fn check(&mut self, world: &World) -> Result<(), Failure> {
        let is_done = |tag: &u64, _: &mut usize| world.acknowledged.contains_key(tag);
        for (tag, before) in self.pending.extract_if(.., is_done) {
            let lineage = BTreeSet::from([world.acknowledged[&tag]]);
            let earlier = self.promised[..before].iter().copied();
            let missing = invariants::missing(&world.chronicle, &lineage, earlier);
            if !missing.is_empty() {
                let facts = format!("{lineage:?} acknowledges #{tag} without {missing:?}");
                return Err(world.failure("no acknowledged command is lost or forked", facts));
            }
            self.promised.push(tag);
        }
        Ok(())
    }
}
