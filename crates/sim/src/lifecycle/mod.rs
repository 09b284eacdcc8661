//! Randomized node lifecycles with default settings, checked against user-visible guarantees.
//!
//! A run has one to five writers and readers, durable or in memory, on one or more machines. It
//! starts, stops, kills, pauses, partitions and restores them, and adds short-lived writers. Unlike
//! in [`crate::run`], faults may destroy the majority.

mod oracle;

use {
    crate::{
        failure::Failure,
        finale, mutants,
        nemesis::{Fault, Unsynced},
        node::{Node, Process},
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        run::Options,
        trace::Trace,
        world::{Habits, STOP_TIMEOUT, World},
    },
    mosaik_protocol::consensus::{Input, Preference},
    oracle::Oracle,
};

/// The number of rounds per run. Each round has a few events, followed by time to settle.
const ROUNDS: usize = 8;
/// The time allowed for the group to settle, which is enough for the slowest merge.
const SETTLE: Nanos = 60 * SECOND;

struct History {
    world: World,
    oracle: Oracle,
    rng: Rng,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    mutants::with(options.mutant, || {
        let mut history = History::new(seed, trace);
        for _ in 0..ROUNDS {
            history.round()?;
        }
        history.finish()?;
        Ok(history.world.acknowledged.len())
    })
}

impl History {
    fn new(seed: u64, trace: Trace) -> Self {
        let mut rng = Rng::split(seed, "lifecycle");
        let count = 1 + rng.below(5) as usize;
        let (spread, disks) = (rng.chance(400), 500 * rng.below(3) as u32);
        // The last node simulates short-lived scripts, which start, write once and exit.
        let nodes = (0..=count).map(|id| {
            let is_reader = id < count && rng.chance(300);
            let mut node = Node::random(id, &mut rng);
            if is_reader {
                node.config.preference = Preference::Observer;
            }
            node.durable = id < count && rng.chance(disks);
            node.host = if spread { id } else { 0 };
            node.sync_time = Some(2 * MILLI);
            node
        });
        let nodes = nodes.collect();
        let habits = Habits {
            pauses_lose_links: true,
            ..Habits::maybe_compacting(&mut rng, 300)
        };
        Self {
            world: World::new(seed, nodes, habits, trace),
            oracle: Oracle::new(count + 1),
            rng,
        }
    }

    fn pass(&mut self, time: Nanos) -> Result<(), Failure> {
        let until = self.world.now() + time;
        loop {
            self.oracle.watch(&mut self.world)?;
            match until.saturating_sub(self.world.now()) {
                0 => return Ok(()),
                left => finale::pass(&mut self.world, left.min(100 * MILLI))?,
            }
        }
    }

    fn writers(&self) -> Vec<usize> {
        self.world
            .select(|node| !node.is_observer() && node.process == Process::Running)
    }

    /// Writes a new value, and returns whether it was acknowledged.
    fn write(&mut self, node: usize) -> Result<bool, Failure> {
        let value = self.world.number();
        let operation = self.world.swap(node, 0, value)?;
        while !self.world.nodes[node].waiting.is_empty() {
            self.pass(10 * MILLI)?;
        }
        self.pass(0)?;
        Ok(self.world.answered_in.contains_key(&operation))
    }

    fn stop(&mut self, node: usize) -> Result<(), Failure> {
        let until = self.world.now() + STOP_TIMEOUT;
        self.world.stop(node)?;
        while self.world.nodes[node].is_up() && self.world.now() < until {
            self.pass(10 * MILLI)?;
        }
        self.world.crash(node, Unsynced::Kept);
        Ok(())
    }

    fn script(&mut self) -> Result<(), Failure> {
        let node = self.world.nodes.len() - 1;
        self.world.start(node)?;
        let until = self.world.now() + 15 * SECOND;
        while !self.write(node)? && self.world.now() < until {}
        if self.rng.chance(700) {
            return self.stop(node);
        }
        self.world.crash(node, Unsynced::Lost);
        Ok(())
    }

    fn event(&mut self) -> Result<(), Failure> {
        let count = self.world.nodes.len();
        let node = self.rng.below(count as u64 - 1) as usize;
        let can_restore = self.world.nodes[node].durable && !self.world.nodes[node].is_observer();
        match (self.rng.below(12), self.world.nodes[node].process) {
            (0..=2, _) => self.script()?,
            (3, _) => drop(self.world.suffer(Fault::Heal)?),
            (_, Process::Absent | Process::Down) => self.world.start(node)?,
            (_, Process::Paused) => self.world.resume(node)?,
            (4, _) => {
                let sides: Vec<_> = (0..count).map(|_| self.rng.below(2) as usize).collect();
                self.world.tell(0, || format!("PARTITION {sides:?}"));
                self.world.network.divide(&sides);
            }
            (5, _) => self.world.pause(node, None),
            (6 | 7, _) if can_restore && self.world.nodes[node].copies.is_empty() => {
                self.world.copy(node);
            }
            (6 | 7, _) if can_restore => {
                self.world.restore(node);
                self.world.start(node)?;
                self.oracle.restored(&self.world, node);
            }
            (8 | 9, _) => self.stop(node)?,
            _ => self.world.crash(node, Unsynced::Lost),
        }
        self.world.refresh_links();
        Ok(())
    }

    fn round(&mut self) -> Result<(), Failure> {
        for _ in 0..=self.rng.below(3) {
            self.event()?;
            let gap = if self.rng.chance(500) {
                50 * MILLI
            } else {
                6 * SECOND
            };
            let gap = self.rng.below(gap);
            self.pass(gap)?;
            if let Some(&node) = self.rng.pick(&self.writers())
                && self.rng.chance(500)
            {
                self.write(node)?;
            }
        }
        self.pass(SETTLE)?;
        for node in self.writers() {
            if !self.write(node)? {
                self.pass(10 * SECOND)?;
                if !self.write(node)? {
                    oracle::explain_refusal(&self.world, node)?;
                }
            }
        }
        self.pass(SECOND)?;
        self.oracle.settled(&self.world)
    }

    /// If a group restored from a backup and the original group block each other, picks one of them
    /// at random and restarts its nodes with empty stores.
    fn discard_rivals(&mut self) -> Result<(), Failure> {
        let count = self.world.nodes.len();
        for _ in 0..count {
            let mut nodes = self.world.nodes.iter();
            let Some(sides) = nodes.find_map(|node| node.core.as_ref()?.stall()?.generations)
            else {
                break;
            };
            let leader = if self.rng.chance(500) {
                sides.restored
            } else {
                sides.earlier
            };
            let lineage = self.world.nodes[Node::of_key(leader.peer)].view.lineage;
            for node in 0..count {
                if self.world.nodes[node].view.lineage == lineage {
                    self.world.wipe(node);
                    self.oracle.wiped(node);
                }
            }
            self.world.mend()?;
            self.pass(SETTLE)?;
        }
        Ok(())
    }

    /// Heals all faults, recovers stalled writers as an operator would, and checks convergence.
    fn finish(&mut self) -> Result<(), Failure> {
        self.world.start(self.world.nodes.len() - 1)?;
        self.world.mend()?;
        self.pass(SETTLE)?;
        for node in self.writers() {
            self.discard_rivals()?;
            if self.world.nodes[node].is_stalled() {
                self.world.input(node, Input::Recover)?;
                self.pass(SETTLE)?;
            }
        }
        self.discard_rivals()?;
        for node in self.writers() {
            if !self.write(node)? {
                return Err(self.world.failure(
                    "H4: recovery ends a stall",
                    format!("node {node} still cannot write"),
                ));
            }
        }
        self.pass(5 * SECOND)?;
        self.oracle.settled(&self.world)?;
        self.oracle.converged(&self.world)
    }
}
