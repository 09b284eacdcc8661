//! Randomized runs of a guarded group on hostile hosts.
//!
//! Each simulated node is one process with a key of its own, and starts from a copy of an earlier
//! node's disk or from nothing. A run follows one of three plots. In all of them, an acknowledged
//! command must be in the log of every later acknowledgement, unless an order has given it up.

mod plots;
mod warden;

use {
    crate::{
        disk::{Disk, Image},
        failure::Failure,
        finale, mutants,
        nemesis::Unsynced,
        node::{Node, Process},
        promises::Promises,
        queue::{MILLI, Nanos, SECOND},
        rng::Rng,
        run::Options,
        trace::Trace,
        world::{Habits, STOP_TIMEOUT, World},
    },
    warden::Warden,
};

/// The number of processes that a run may start.
const PROCESSES: usize = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plot {
    /// Members are replaced one at a time, which must never need an order.
    Rolling,
    /// Anything fails, but no disk is rolled back or copied, so an order must lose nothing.
    Outages,
    /// The host also starts old and copied disks.
    Rollbacks,
}

struct Run {
    world: World,
    warden: Warden,
    rng: Rng,
    /// The nodes that have not run yet, in random order because keys break ties.
    unborn: Vec<usize>,
    /// The stopped nodes whose disks have not been started again.
    shelved: Vec<usize>,
    /// Disks as they were at earlier times.
    copies: Vec<Image>,
    promises: Promises,
    /// When the clients stop writing.
    busy_until: Nanos,
}

/// Runs a seed, and returns the number of acknowledged writes.
pub fn run(seed: u64, options: &Options, trace: Trace) -> Result<usize, Failure> {
    mutants::with(options.mutant, || {
        let plot = [Plot::Rolling, Plot::Outages, Plot::Rollbacks][(seed % 3) as usize];
        let mut run = Run::new(seed, plot, trace);
        run.play(plot)?;
        Ok(run.world.acknowledged.len())
    })
}

impl Run {
    fn new(seed: u64, plot: Plot, trace: Trace) -> Self {
        let mut rng = Rng::split(seed, "guarded");
        let durable = plot == Plot::Outages || rng.chance(800);
        let min_voters = if rng.chance(150) { 2 } else { 1 };
        let nodes = (0..PROCESSES).map(|id| {
            let mut node = Node::random(id, &mut rng);
            node.config.guarded = true;
            node.config.min_voters = min_voters;
            node.durable = durable;
            node.sync_time = Some(rng.between(MILLI, 20 * MILLI));
            node
        });
        let nodes = nodes.collect();
        let habits = Habits {
            slow_clocks: 200,
            fast_clocks: 200,
            ..Habits::maybe_compacting(&mut rng, 400)
        };
        let mut unborn: Vec<_> = (0..PROCESSES).collect();
        rng.shuffle(&mut unborn);
        Self {
            world: World::new(seed, nodes, habits, trace),
            warden: Warden::new(seed),
            rng,
            unborn,
            shelved: Vec::new(),
            copies: Vec::new(),
            promises: Promises::default(),
            busy_until: Nanos::MAX,
        }
    }

    fn running(&self) -> Vec<usize> {
        finale::members(&self.world)
    }

    /// Returns a running node, which is often a leader.
    fn victim(&mut self) -> Option<usize> {
        let running = self.running();
        let mut leaders = running.iter().filter(|id| self.world.nodes[**id].leads());
        let leader = leaders.next().filter(|_| self.rng.chance(400));
        leader.or_else(|| self.rng.pick(&running)).copied()
    }

    fn start(&mut self, disk: Image) -> Result<usize, Failure> {
        let node = self.unborn.pop().expect("plots start few enough processes");
        if self.world.nodes[node].durable {
            self.world.nodes[node].disk = Disk::put_back(disk);
        }
        self.world.start(node)?;
        Ok(node)
    }

    /// Starts one of the shelved disks, or an empty one if there is none.
    fn restart(&mut self) -> Result<usize, Failure> {
        self.rng.shuffle(&mut self.shelved);
        let disk = self.shelved.pop().map(|node| self.disk_of(node));
        self.start(disk.unwrap_or_default())
    }

    fn start_copy(&mut self) -> Result<usize, Failure> {
        let copy = self.rng.pick(&self.copies).cloned();
        self.start(copy.unwrap_or_default())
    }

    fn disk_of(&self, node: usize) -> Image {
        self.world.nodes[node].disk.durable().clone()
    }

    fn kill(&mut self, node: usize) {
        self.world.crash(node, Unsynced::Torn);
        // The key never returns, so discovery forgets it.
        self.world.nodes[node].process = Process::Absent;
        self.shelved.push(node);
    }

    fn stop(&mut self, node: usize) -> Result<(), Failure> {
        let until = self.world.now() + STOP_TIMEOUT;
        self.world.stop(node)?;
        while self.world.nodes[node].is_up() && self.world.now() < until {
            self.pass(20 * MILLI)?;
        }
        self.kill(node);
        Ok(())
    }

    /// Lets time pass while the warden answers, clients write and the host copies disks.
    fn pass(&mut self, time: Nanos) -> Result<(), Failure> {
        let until = self.world.now() + time;
        while let left @ 1.. = until.saturating_sub(self.world.now()) {
            if let Some(node) = self.victim() {
                if self.rng.chance(100) && self.world.now() < self.busy_until {
                    self.promises.propose(&mut self.world, node)?;
                }
                if self.rng.chance(20) {
                    self.copies.push(self.disk_of(node));
                }
            }
            finale::pass(&mut self.world, left.min(100 * MILLI))?;
            self.warden.serve(&mut self.world)?;
            self.promises.check(&self.world)?;
        }
        Ok(())
    }

    /// Waits until `holds` returns `true`, and returns whether it did within `limit`.
    fn wait(&mut self, limit: Nanos, holds: impl Fn(&Self) -> bool) -> Result<bool, Failure> {
        let until = self.world.now() + limit;
        // Simulated nodes keep only their latest snapshot, so constant writes could make every
        // attempt to fetch one fail.
        self.busy_until = self.world.now() + limit / 4;
        while !holds(self) && self.world.now() < until {
            self.pass(100 * MILLI)?;
        }
        self.busy_until = Nanos::MAX;
        Ok(holds(self))
    }

    /// Returns whether all running nodes follow one leader, and are exactly its members.
    fn is_whole(&self) -> bool {
        let running = self.running();
        let nodes = || running.iter().map(|id| &self.world.nodes[*id]);
        let Some(leader) = nodes().find(|node| node.leads()) else {
            return false;
        };
        let members = &leader.view.membership;
        let voters = running.len().min(leader.config.max_voters as usize);
        members.len() == running.len()
            && members.voters().len() == voters
            && members.replacement().is_none()
            && nodes().all(|node| {
                let status = node.core.as_ref().expect("it runs").status();
                status.leader == Some(leader.member)
                    && status.membership == *members
                    && status.membership_index <= status.commit
            })
    }

    /// Requires that the group becomes whole within `limit`, and then acknowledges a write.
    fn expect_whole(&mut self, what: &'static str, limit: Nanos) -> Result<(), Failure> {
        if self.wait(limit, Self::is_whole)? {
            let node = self.victim().expect("a whole group has members");
            let tag = self.promises.propose(&mut self.world, node)?;
            if self.wait(5 * SECOND, |run| !run.promises.pending.contains_key(&tag))? {
                return Ok(());
            }
        }
        let views = finale::describe_members(&self.world);
        Err(self.world.failure(what, views))
    }
}
