//! A model of the keepers' registry, whose replicas lag and whose writes can fail.

use {
    crate::{failure::Failure, node::Node, rng::Rng, world::World},
    mosaik_protocol::consensus::{Founding, Input, Keeping, Seating},
    std::collections::BTreeMap,
};

pub(crate) struct Registry {
    pub(super) keepers: Vec<usize>,
    pub(super) record: Option<Founding>,
    /// The incarnation that has got each node's seat. `None` gives geneses as 0.8.0 has stored them.
    claimants: Option<BTreeMap<usize, u64>>,
    pub(super) is_adopting: bool,
    pub(super) is_always_reached: bool,
    /// What each node was last told, and in which of its processes.
    told: BTreeMap<usize, (u32, Keeping)>,
    rng: Rng,
}

impl Registry {
    pub(crate) fn new(seed: u64, keepers: Vec<usize>) -> Self {
        Self {
            keepers,
            record: None,
            claimants: Rng::split(seed, "seats").chance(800).then(BTreeMap::new),
            is_adopting: false,
            is_always_reached: false,
            told: BTreeMap::new(),
            rng: Rng::split(seed, "registry"),
        }
    }

    /// Even a blank keeper counts, which makes the model more available than the real registry.
    fn is_reached_by(&self, node: usize, world: &World) -> bool {
        let reached = self.keepers.iter().filter(|&&keeper| {
            world.nodes[keeper].is_up() && (keeper == node || world.network.connected(node, keeper))
        });
        self.is_always_reached || 2 * reached.count() > self.keepers.len()
    }

    pub(crate) fn serve(&mut self, world: &mut World) -> Result<(), Failure> {
        for (node, genesis) in core::mem::take(&mut world.geneses) {
            if self.is_reached_by(node, world) && self.rng.chance(800) {
                self.record.get_or_insert(Founding::Recorded(genesis));
            }
        }
        for (node, incarnation) in core::mem::take(&mut world.claims) {
            if self.is_reached_by(node, world)
                && self.rng.chance(800)
                && let Some(claimants) = &mut self.claimants
            {
                claimants.entry(node).or_insert(incarnation);
            }
        }
        for (node, mut keeping) in world.roles.clone() {
            let state = &world.nodes[node];
            if !state.is_up() || !self.rng.chance(150) || !self.is_reached_by(node, world) {
                continue;
            }
            if !state.view.commit.is_zero() {
                self.record.get_or_insert(Founding::Adopted);
            }
            keeping.keepers = self.keepers.iter().map(|id| Node::key(*id)).collect();
            if keeping.registry_of.is_some() {
                // The list is the content of this very group.
                if state.view.leader.is_none() {
                    continue;
                }
            } else if !keeping.is_client {
                let open = (!self.is_adopting).then_some(Founding::Open);
                keeping.founding = self.record.clone().or(open).unwrap_or_default();
                keeping.seating = self.claimants.as_ref().map(|claimants| Seating {
                    epoch_time: 1,
                    claimant: claimants.get(&node).copied(),
                });
            }
            let told = (state.life, keeping.clone());
            if self.told.insert(node, told.clone()) != Some(told) {
                world.input(node, Input::Keeping(keeping))?;
            }
        }
        Ok(())
    }
}
