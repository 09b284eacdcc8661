//! A model of a zone's registry of permits, whose answers the host delays and drops.

use {
    crate::{
        failure::Failure,
        invariants::node_name,
        queue::{MILLI, SECOND},
        rng::Rng,
        world::World,
    },
    mosaik_protocol::consensus::{Event, Input, Permit},
    std::collections::{BTreeMap, BTreeSet},
};

pub(super) struct Warden {
    /// How many more permits to bootstrap may be granted.
    pub(super) bootstraps: u32,
    /// How many more permits to resume may be granted: one for each order of the owner.
    pub(super) resumes: u32,
    granted: BTreeSet<u64>,
    /// The token of each node's latest request.
    latest: BTreeMap<usize, u64>,
    /// The tokens of nodes that have had a leader since they asked.
    outdated: BTreeSet<u64>,
    rng: Rng,
}

impl Warden {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            bootstraps: 0,
            resumes: 0,
            granted: BTreeSet::new(),
            latest: BTreeMap::new(),
            outdated: BTreeSet::new(),
            rng: Rng::split(seed, "warden"),
        }
    }

    /// Answers the requests that have been made since the last call.
    pub(super) fn serve(&mut self, world: &mut World) -> Result<(), Failure> {
        for (node, permit, token) in core::mem::take(&mut world.permits) {
            if self.outdated.contains(&token) {
                let facts = format!("{} asks to {permit:?} with an old token", node_name(node));
                return Err(world.failure("a permit cannot be saved for later", facts));
            }
            self.latest.insert(node, token);
            let left = match permit {
                Permit::Bootstrap => &mut self.bootstraps,
                Permit::Resume => &mut self.resumes,
            };
            if *left > 0 && self.granted.insert(token) {
                *left -= 1;
            }
            if self.granted.contains(&token) && self.rng.chance(700) {
                let delay = self.rng.between(MILLI, 2 * SECOND);
                world.schedule_input(node, delay, Input::Permitted(token));
            }
        }
        for (node, event) in world.told.drain(..) {
            if let Event::Leader {
                leader: Some(_), ..
            } = event
            {
                self.outdated.extend(self.latest.remove(&node));
            }
        }
        Ok(())
    }
}
