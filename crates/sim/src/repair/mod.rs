//! Randomized runs of servers that repair themselves, which check the guarantees R7 to R9.
//!
//! Each machine runs the real consensus core in three groups, the real state of the registry, and the real survey and planner.
//! `registry`, `survey` and `planning` mirror the library's drivers. Disk space and a topic's items are only numbers.
//! The runs of [`placement`] add objects, and more servers than copies.

mod faults;
mod oracle;
pub mod placement;
mod planning;
mod plots;
mod registry;
mod server;
mod steps;
mod survey;

use {
    crate::{
        failure::Failure,
        finale,
        invariants::{node_name, node_names},
        mutants,
        node::Node,
        promises::Promises,
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        run::{Options, Runner},
        trace::Trace,
        world::{Habits, World},
    },
    mosaik_protocol::consensus::MergePolicy,
    mosaik_state::cluster::registry::State,
    oracle::Oracle,
    registry::Proposal,
    server::{DISK, Server},
    std::collections::BTreeMap,
};

const REGISTRY: usize = 0;
const TOPIC: usize = 1;
/// A group that only the servers' program can open.
const PROGRAM: usize = 2;
const GROUPS: [usize; 3] = [REGISTRY, TOPIC, PROGRAM];
/// The most machines in a run, including the destroyed ones.
const MACHINES: usize = 14;

type Checked<T = ()> = Result<T, Failure>;

struct Run {
    /// The `GROUPS`, and then those of the objects. A server has the same index in each.
    groups: Vec<World>,
    promises: Vec<Promises>,
    placement: placement::Placement,
    servers: Vec<Server>,
    /// The registry's commands, by the tags that stand for them in its log.
    proposals: BTreeMap<u64, Proposal>,
    oracle: Oracle,
    copies: usize,
    replace_after: Nanos,
    /// The size of a new machine's disk.
    disk_bytes: u64,
    /// The size of the topic's items.
    item_bytes: u64,
    /// The chances, out of 1,000, that a report is lost, and that a step of the run has a write.
    lost_reports: u32,
    load: u32,
    /// Whether planned steps are held up on their way to the log.
    holds_steps: bool,
    rng: Rng,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    play(
        &plots::ALL[seed as usize % plots::ALL.len()],
        seed,
        options,
        trace,
    )
}

fn play(plot: &plots::Plot, seed: u64, options: &Options, trace: Trace) -> Checked<usize> {
    mutants::with(options.mutant, || {
        let mut run = Run::new(seed, plot.copies, trace);
        run.found()?;
        (plot.play)(&mut run)?;
        Ok(run
            .groups
            .iter()
            .map(|group| group.acknowledged.len())
            .sum())
    })
}

/// Returns the faults that can be planted in the planner.
pub(crate) fn planted_faults() -> impl Iterator<Item = &'static str> {
    let plots = plots::ALL.iter().chain(placement::PLOTS);
    plots.flat_map(|plot| plot.finds).copied()
}

/// Returns the flag that replays the plot which finds `fault`, the function that runs it, and its seeds.
pub(crate) fn seeds_against(
    fault: &str,
) -> Option<(&'static str, Runner, impl Iterator<Item = u64>)> {
    let find = |flag, runner: Runner, plots: &[plots::Plot]| {
        let first = plots.iter().position(|plot| plot.finds.contains(&fault))?;
        Some((flag, runner, (first as u64..).step_by(plots.len())))
    };
    find("repair", run, &plots::ALL).or_else(|| find("placement", placement::run, placement::PLOTS))
}

fn group(index: usize, rng: &mut Rng, trace: Trace) -> World {
    let nodes = (0..MACHINES).map(|id| {
        let mut node = Node::random(id, rng);
        if index == REGISTRY {
            node.config.merge = MergePolicy::Refuse;
        }
        node.sync_time = Some(rng.between(MILLI, 40 * MILLI));
        node
    });
    let nodes = nodes.collect();
    let habits = Habits::maybe_compacting(rng, 400);
    // A world with an odd seed leaves out the collections' states, which are slow.
    World::new(rng.bits() | 1, nodes, habits, trace)
}

impl Run {
    fn new(seed: u64, copies: &[usize], trace: Trace) -> Self {
        let mut rng = Rng::split(seed, "repair");
        Self {
            groups: vec![
                group(REGISTRY, &mut rng, trace.clone()),
                group(TOPIC, &mut rng, trace.clone()),
                group(PROGRAM, &mut rng, trace),
            ],
            promises: GROUPS.map(|_| Promises::default()).into(),
            placement: placement::Placement::default(),
            servers: Vec::new(),
            proposals: BTreeMap::new(),
            oracle: Oracle::new(),
            copies: *rng.pick(copies).expect("a plot has a number of copies"),
            replace_after: if rng.chance(50) { 60 } else { 20 } * SECOND,
            disk_bytes: DISK,
            item_bytes: DISK / 2,
            lost_reports: [0, 20, 100][rng.below(3) as usize],
            load: [3, 10, 10, 60][rng.below(4) as usize],
            holds_steps: false,
            rng,
        }
    }

    fn now(&self) -> Nanos {
        self.groups[REGISTRY].now()
    }

    /// Returns the registry with every committed command.
    const fn registry(&self) -> &State {
        &self.oracle.steps.state
    }

    fn wall_clock(&self) -> u64 {
        Self::wall_clock_at(self.now())
    }

    const fn wall_clock_at(time: Nanos) -> u64 {
        1_700_000_000_000 + time / MILLI
    }

    fn tell(&mut self, text: impl FnOnce() -> String) {
        self.groups[REGISTRY].tell(0, text);
    }

    /// Fails with a description of the cluster unless `holds`.
    fn require(&self, holds: bool, what: &'static str) -> Checked {
        if holds {
            return Ok(());
        }
        let voters = GROUPS.map(|group| node_names(self.voters(group)));
        let mut facts = vec![format!(
            "{} are listed, and the voters are {voters:?}",
            node_names(self.listed())
        )];
        facts.extend(self.running().map(|id| {
            format!(
                "{}: {:?}",
                node_name(id),
                self.process(id).planning.decision
            )
        }));
        facts.extend(self.describe_placement());
        Err(self.groups[REGISTRY].failure(what, facts.join("\n      ")))
    }

    fn step(&mut self) -> Checked {
        let time = self.rng.between(MILLI, 300 * MILLI);
        for (index, group) in self.groups.iter_mut().enumerate() {
            let name = ["registry", "topic", "program"].get(index);
            group.tell(0, || {
                format!(
                    "GROUP {}",
                    name.map_or_else(|| index.to_string(), ToString::to_string)
                )
            });
            finale::pass(group, time)?;
        }
        for id in 0..self.servers.len() {
            self.copy_items(id, time);
            self.copy_objects(id, time);
        }
        self.judge(time)?;
        self.end_stopped()?;
        let running: Vec<_> = self.running().collect();
        for &id in &running {
            self.follow_registry(id)?;
            self.follow_placement(id)?;
            self.look(id);
        }
        for &id in &running {
            self.follow_plan(id)?;
        }
        if self.rng.chance(self.load)
            && let Some(&id) = self.rng.pick(&running)
        {
            if !self.object_groups().is_empty() {
                return self.write_to_object(id);
            }
            let group = if self.rng.chance(700) { TOPIC } else { PROGRAM };
            self.write(group, id)?;
        }
        Ok(())
    }

    fn write(&mut self, group: usize, id: usize) -> Checked<u64> {
        self.promises[group].propose(&mut self.groups[group], id)
    }

    fn pass(&mut self, time: Nanos) -> Checked {
        let until = self.now() + time;
        while self.now() < until {
            self.step()?;
        }
        Ok(())
    }

    fn pass_up_to(&mut self, limit: Nanos) -> Checked {
        let time = self.rng.below(limit);
        self.pass(time)
    }

    fn expect(&mut self, what: &'static str, holds: impl Fn(&Self) -> bool) -> Checked {
        let until = self.now() + 2 * self.replace_after + 120 * SECOND;
        while !holds(self) {
            self.require(self.now() < until, what)?;
            self.step()?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Too few seeds have these races for `--mutants` to find them.
    #[cfg(feature = "mutants")]
    #[test]
    fn a_leader_with_an_old_list_returns_no_votes_to_a_stopping_server() {
        let stops_all_voters = |plot: &&plots::Plot| plot.finds.contains(&"moves-all-at-once");
        let plot = plots::ALL.iter().find(stops_all_voters).unwrap();
        for (fault, seed) in [("takes-lagging", 19_816), ("reports-untold-lists", 505)] {
            for mutant in [None, Some(fault)] {
                let options = Options {
                    mutant,
                    ..Options::default()
                };
                let outcome = play(plot, seed, &options, Trace::hashed());
                assert_eq!(outcome.is_err(), mutant.is_some(), "{fault}");
            }
        }
    }

    // Guarantees: R7, R8, R9
    #[test]
    fn servers_repair_themselves_in_every_history() {
        for seed in 0..6 * plots::ALL.len() as u64 {
            if let Err(failure) = run(seed, &Options::default(), Trace::hashed()) {
                panic!("--repair {seed}: {failure}");
            }
        }
    }
}
