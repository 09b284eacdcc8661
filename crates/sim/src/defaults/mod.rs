//! Randomized runs of a map and a lock on several machines, with a key, seeds or servers and otherwise default settings.
//!
//! A seed plays both collections at the same site. Members apply the library's rule for founding, and the committed
//! logs are replayed into the library's states.

mod holders;
mod replay;
mod site;
mod writers;

use {
    crate::{
        failure::Failure,
        finale,
        kept::registry::Registry,
        mutants,
        nemesis::Unsynced,
        node::Node,
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        run::Options,
        trace::Trace,
        world::{Habits, STOP_TIMEOUT, World},
    },
    holders::Holders,
    mosaik_protocol::consensus::Input,
    site::{Collection, Site},
    writers::Writers,
};

/// The faults that can be planted in the simulator's version of the handles.
pub(crate) const PLANTED: [&str; 3] = [
    "defaults-displaces-silently",
    "defaults-outlives-lease",
    "defaults-lock-voters-in-memory",
];

const EVENTS: usize = 16;
/// More events than this in 100 ms mean that members answer each other without end.
const FLOOD: u64 = 3_000;

/// What happened in a run without a violation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Report {
    /// The number of acknowledged writes to the map.
    pub writes: usize,
    /// How many of those a merge discarded.
    pub displaced: usize,
    /// How often the lock was acquired.
    pub acquisitions: usize,
}

/// The programs that use one collection, and the checks of what they are told.
trait Programs {
    const COLLECTION: Collection;

    /// Hears what has happened since the last call, and makes the next calls.
    fn step(&mut self, world: &mut World, site: &Site, rng: &mut Rng) -> Result<(), Failure>;

    /// Fails until the programs have made progress after `since`.
    fn progress(&self, world: &World, since: Nanos) -> Result<(), String>;
}

struct Run<P> {
    world: World,
    site: Site,
    registry: Option<Registry>,
    programs: P,
    rng: Rng,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    report(seed, options, trace).map(|report| report.writes)
}

/// Runs a seed.
pub fn report(seed: u64, options: &Options, trace: Trace) -> Result<Report, Failure> {
    mutants::with(options.mutant, || {
        let mut report = Report::default();
        let mut map = Run::<Writers>::play(seed, trace)?;
        map.programs.finish(&map.world, &map.site, &mut report)?;
        let lock = Run::<Holders>::play(seed, map.world.trace)?;
        lock.programs.finish(&mut report);
        Ok(report)
    })
}

impl<P: Programs + Default> Run<P> {
    fn play(seed: u64, trace: Trace) -> Result<Self, Failure> {
        Self::play_at(Site::new(seed, P::COLLECTION), seed, trace)
    }

    fn play_at((site, nodes): (Site, Vec<Node>), seed: u64, trace: Trace) -> Result<Self, Failure> {
        let habits = Habits {
            stalled_reads: 0,
            ..Habits::default()
        };
        let mut run = Self {
            world: World::new(seed, nodes, habits, trace),
            registry: site.keepers().map(|keepers| Registry::new(seed, keepers)),
            site,
            programs: P::default(),
            rng: Rng::split(seed, "defaults"),
        };
        run.site.prepare(&mut run.world);
        run.open()?;
        for _ in 0..EVENTS {
            run.event()?;
            let limit = [SECOND, 4 * SECOND, 20 * SECOND][run.rng.below(3) as usize];
            let gap = run.rng.below(limit);
            run.pass(gap)?;
        }
        run.settle()?;
        Ok(run)
    }

    fn pass(&mut self, time: Nanos) -> Result<(), Failure> {
        let until = self.world.now() + time;
        loop {
            self.site.review(&mut self.world)?;
            let before = self.world.trace.events();
            finale::pass(&mut self.world, self.rng.between(MILLI, 100 * MILLI))?;
            let events = self.world.trace.events() - before;
            if events > FLOOD {
                let facts = format!("{events} events in one step");
                return Err(self.site.failure(
                    &self.world,
                    "members do not flood each other",
                    &facts,
                ));
            }
            if let Some(registry) = &mut self.registry {
                registry.serve(&mut self.world)?;
            }
            self.site.check(&self.world)?;
            self.programs
                .step(&mut self.world, &self.site, &mut self.rng)?;
            if self.world.now() >= until {
                return Ok(());
            }
        }
    }

    /// Starts most of the nodes, often on the two sides of a partition.
    fn open(&mut self) -> Result<(), Failure> {
        if self.rng.chance(600) {
            self.divide();
        }
        let mut members: Vec<_> = self.site.members().collect();
        self.rng.shuffle(&mut members);
        for node in members {
            if self.rng.chance(850) {
                self.world.start(node)?;
            }
            let gap = self.rng.below(2 * SECOND);
            self.pass(gap)?;
        }
        let gap = self.rng.below(25 * SECOND);
        self.pass(gap)?;
        self.site.check_opening(&self.world)
    }

    /// Partitions the network between machines.
    fn divide(&mut self) {
        let nodes = &self.world.nodes;
        let of_host: Vec<_> = nodes.iter().map(|_| self.rng.below(2) as usize).collect();
        let sides: Vec<_> = nodes.iter().map(|node| of_host[node.host]).collect();
        self.world.tell(0, || format!("PARTITION {sides:?}"));
        self.world.network.divide(&sides);
        self.world.refresh_links();
    }

    fn heal(&mut self) {
        self.world.tell(0, || "THE PARTITION ENDS".to_owned());
        self.world.network.heal();
        self.world.refresh_links();
    }

    fn event(&mut self) -> Result<(), Failure> {
        let node = self.rng.below(self.site.members().end as u64) as usize;
        match self.rng.below(12) {
            0 | 1 => self.divide(),
            2..=4 => self.heal(),
            _ if !self.world.nodes[node].is_up() => self.world.start(node)?,
            5 | 6 => self.end(node)?,
            7 | 8 => {
                // A partition begins, and the node's whole side loses power. Most of it comes back.
                self.divide();
                let mut members: Vec<_> = self.site.members().collect();
                members
                    .retain(|other| *other == node || self.world.network.connected(node, *other));
                for &member in &members {
                    self.world.crash(member, Unsynced::Torn);
                }
                members.retain(|_| self.rng.chance(750));
                for member in members {
                    self.world.start(member)?;
                }
            }
            _ => {
                self.end(node)?;
                self.world.start(node)?;
            }
        }
        Ok(())
    }

    /// Kills a process, or stops it cleanly.
    fn end(&mut self, node: usize) -> Result<(), Failure> {
        if self.rng.chance(500) {
            let until = self.world.now() + STOP_TIMEOUT;
            self.world.stop(node)?;
            while self.world.nodes[node].is_up() && self.world.now() < until {
                self.pass(0)?;
            }
        }
        self.world.crash(node, Unsynced::Lost);
        Ok(())
    }

    /// Ends all faults, and requires that the members agree and that their programs then make progress.
    fn settle(&mut self) -> Result<(), Failure> {
        self.heal();
        let members: Vec<_> = self.site.members().collect();
        members
            .iter()
            .try_for_each(|node| self.world.start(*node))?;
        let agrees = |run: &Self| run.world.agreement(&members, false);
        if P::COLLECTION == Collection::Map {
            let until = self.world.now() + finale::RECOVERY;
            while agrees(self).is_err() && self.world.now() < until {
                self.pass(0)?;
            }
            self.recover_if_stalled()?;
        }
        self.expect("the members agree after the faults", agrees)?;
        let since = self.world.now();
        self.expect("the programs make progress after the faults", |run| {
            run.programs.progress(&run.world, since)?;
            agrees(run)
        })
    }

    /// Plays the operator, whom a map needs if every side of a fork has lost a majority of voters in memory.
    fn recover_if_stalled(&mut self) -> Result<(), Failure> {
        let members = &self.world.nodes[self.site.members()];
        let writers = members.iter().filter(|node| !node.is_observer());
        let in_memory = writers.clone().any(|node| !node.durable);
        let is_forked = members
            .iter()
            .any(|node| node.lineage != members[0].lineage);
        if in_memory && is_forked && self.registry.is_none() && members.iter().all(Node::is_stalled)
        {
            let voter = writers.max_by_key(|node| node.view.commit);
            let voter = voter.expect("a member writes").id;
            self.world.input(voter, Input::Recover)?;
        }
        Ok(())
    }

    fn expect(
        &mut self,
        what: &'static str,
        holds: impl Fn(&Self) -> Result<(), String>,
    ) -> Result<(), Failure> {
        let until = self.world.now() + finale::RECOVERY;
        while let Err(why) = holds(self) {
            if self.world.now() > until {
                return Err(self.site.failure(&self.world, what, &why));
            }
            self.pass(0)?;
        }
        Ok(())
    }
}

#[cfg(all(test, feature = "mutants"))]
mod tests {
    use super::*;

    /// The losing side has more reports of displaced writes, from an earlier merge, than the winner comes to have.
    #[test]
    fn a_side_that_has_won_an_earlier_merge_is_told_of_its_own_loss() {
        run(7_266, &Options::default(), Trace::hashed()).unwrap();
    }

    /// In this seed, the voters that a continued lock lacks have commands to resubmit before they can join it.
    /// That takes voters in memory and a `min_voters`, which any other collection may have.
    #[test]
    fn a_continuation_takes_the_commands_of_the_voters_that_it_waits_for() {
        const SEED: u64 = 3_999;
        let in_memory = Some("defaults-lock-voters-in-memory");
        let (mut site, nodes) = mutants::with(in_memory, || Site::new(SEED, Collection::Lock));
        site.is_exclusive = false;
        Run::<Holders>::play_at((site, nodes), SEED, Trace::hashed())
            .map(drop)
            .unwrap();
    }
}
