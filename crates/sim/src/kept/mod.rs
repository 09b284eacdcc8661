//! Randomized runs of a group under keepers, with clients that come and go.
//!
//! The registry is a model, except in one plot, in which the simulated group is the registry itself.

mod oracle;
mod plots;
pub(crate) mod registry;

use {
    crate::{
        failure::Failure,
        finale, mutants,
        node::Node,
        promises::Promises,
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        run::Options,
        trace::Trace,
        world::{Habits, World},
    },
    core::ops::Range,
    mosaik_protocol::consensus::{Keeping, Member},
    oracle::Oracle,
    registry::Registry,
};

/// The nodes that may be keepers.
const SERVERS: Range<usize> = 0..6;
const CLIENTS: Range<usize> = 6..9;

struct Run {
    world: World,
    registry: Registry,
    oracle: Oracle,
    promises: Promises,
    rng: Rng,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    mutants::with(options.mutant, || {
        let mut run = Run::new(seed, trace);
        plots::ALL[seed as usize % plots::ALL.len()](&mut run)?;
        Ok(run.world.acknowledged.len())
    })
}

impl Run {
    fn new(seed: u64, trace: Trace) -> Self {
        let mut rng = Rng::split(seed, "kept");
        let nodes = SERVERS.chain(CLIENTS).map(|id| {
            let mut node = Node::random(id, &mut rng);
            node.durable = SERVERS.contains(&id) || rng.chance(300);
            node.sync_time = Some(rng.between(MILLI, 20 * MILLI));
            node
        });
        let nodes = nodes.collect();
        let habits = Habits::maybe_compacting(&mut rng, 400);
        let mut keepers = SERVERS.collect::<Vec<_>>();
        rng.shuffle(&mut keepers);
        keepers.truncate([1, 2, 3, 3, 3, 3, 4, 5][rng.below(8) as usize]);
        Self {
            world: World::new(seed, nodes, habits, trace),
            oracle: Oracle::new(&keepers),
            registry: Registry::new(seed, keepers),
            promises: Promises::default(),
            rng,
        }
    }

    /// Starts a node with its role.
    fn start(&mut self, node: usize) -> Result<(), Failure> {
        self.world.roles.entry(node).or_insert_with(|| {
            let mut role = Keeping::default();
            role.is_client = CLIENTS.contains(&node);
            role
        });
        self.world.start(node)
    }

    fn running(&self) -> Vec<usize> {
        finale::members(&self.world)
    }

    fn step(&mut self) -> Result<(), Failure> {
        finale::pass(&mut self.world, self.rng.between(MILLI, 100 * MILLI))?;
        self.registry.serve(&mut self.world)?;
        self.oracle.check(&mut self.world)?;
        self.promises.check(&self.world)
    }

    /// Lets up to `limit` pass, while the nodes write.
    fn pass(&mut self, limit: Nanos) -> Result<(), Failure> {
        let until = self.world.now() + self.rng.below(limit);
        while self.world.now() < until {
            if self.rng.chance(100)
                && let Some(&node) = self.rng.pick(&self.running())
            {
                self.promises.propose(&mut self.world, node)?;
            }
            self.step()?;
        }
        Ok(())
    }

    fn expect(&mut self, what: &'static str, holds: impl Fn(&Self) -> bool) -> Result<(), Failure> {
        let until = self.world.now() + 90 * SECOND;
        while !holds(self) {
            if self.world.now() > until {
                let views = finale::describe_members(&self.world);
                return Err(self.world.failure(what, views));
            }
            self.step()?;
        }
        Ok(())
    }

    /// Requires that all running nodes come to follow one leader, that exactly `voters` vote, and
    /// that a write succeeds.
    fn expect_voters(&mut self, voters: &[usize]) -> Result<(), Failure> {
        let is_settled = |run: &Self| {
            let nodes = &run.world.nodes;
            // A keeper that has never started has a seat.
            let has_run = |voter: &&Member| nodes[Node::of_key(voter.peer)].life > 0;
            let leader = nodes
                .iter()
                .find(|node| node.leads())
                .map(|node| (node.member, node.view.commit));
            nodes
                .iter()
                .filter_map(|node| node.core.as_ref())
                .all(|core| {
                    let status = core.status();
                    leader.is_some()
                        && status.leader.zip(Some(status.commit)) == leader
                        && status.membership_index <= status.commit
                        && status.membership.standing(&status.me).is_some()
                        && status.membership.counted().filter(has_run).count() == voters.len()
                        && voters
                            .iter()
                            .all(|id| status.membership.is_voter(&nodes[*id].member))
                })
        };
        // Late reports of lost links may still cause an election.
        let calm = self.world.now() + 2 * self.world.habits.link_loss;
        self.expect("the right nodes vote", |run| {
            run.world.now() > calm && is_settled(run)
        })?;
        let node = *self.rng.pick(&self.running()).expect("a leader runs");
        let tag = self.promises.propose(&mut self.world, node)?;
        self.expect("a write succeeds", |run| {
            run.world.acknowledged.contains_key(&tag)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The other keepers' votes then reach the founder before its own vote is stored.
    #[test]
    fn a_group_is_founded_whichever_keeper_has_a_slow_disk() {
        for seed in 0..100 {
            let mut run = Run::new(seed, Trace::hashed());
            let keepers = run.registry.keepers.clone();
            run.world.nodes[keepers[0]].sync_time = Some(400 * MILLI);
            for keeper in keepers {
                run.start(keeper).unwrap();
            }
            let is_led = |run: &Run| run.world.nodes.iter().any(Node::leads);
            run.expect("a keeper leads", is_led).unwrap();
        }
    }
}
