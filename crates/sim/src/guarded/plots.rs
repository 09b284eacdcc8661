//! What the owner and the host do in a run.

use {
    super::{PROCESSES, Plot, Run},
    crate::{
        disk::Image,
        failure::Failure,
        invariants::{self, node_name},
        nemesis::Fault,
        queue::{MILLI, Nanos, SECOND},
    },
    mosaik_protocol::consensus::Input,
    std::collections::BTreeSet,
};

/// The time in which a killed voter must be replaced. It covers the loss of its link, the death
/// timeout, and a second offer of a snapshot.
const REPLACEMENT: Nanos = 20 * SECOND;
/// The time allowed for a group to resume or to gather its members.
const SETTLE: Nanos = 40 * SECOND;

impl Run {
    pub(super) fn play(&mut self, plot: Plot) -> Result<(), Failure> {
        self.found()?;
        match plot {
            Plot::Rolling => (0..8).try_for_each(|_| self.replace_one()),
            Plot::Outages => (0..2).try_for_each(|_| {
                self.wreak_havoc(false)?;
                self.resume()
            }),
            Plot::Rollbacks => {
                let target = self.victim().expect("the group is whole");
                for _ in 0..2 {
                    self.surround(target)?;
                }
                for _ in 0..2 {
                    self.wreak_havoc(true)?;
                }
                self.roll_back()
            }
        }
    }

    /// Founds the group by permit or by order, and grows it to three members.
    fn found(&mut self) -> Result<(), Failure> {
        let min_voters = u64::from(self.world.nodes[0].config.min_voters);
        for _ in 0..self.rng.between(min_voters, 3) {
            self.start(Image::default())?;
        }
        if self.rng.chance(300) {
            self.pass(10 * SECOND)?;
            self.expect_stalls()?;
        }
        if self.rng.chance(500) {
            self.warden.bootstraps = 1;
            self.expect_whole("a permit founds the group", SETTLE)?;
        } else {
            let founder = self.victim().expect("nodes have started");
            self.world.input(founder, Input::Recover)?;
            self.expect_whole("an order founds the group promptly", 3 * SECOND)?;
        }
        while self.running().len() < 3 {
            self.start(Image::default())?;
            self.expect_whole("the group grows", REPLACEMENT)?;
        }
        Ok(())
    }

    fn expect_stalls(&self) -> Result<(), Failure> {
        let is_silent = |id: &usize| !self.world.nodes[*id].is_stalled();
        let Some(id) = self.running().into_iter().find(is_silent) else {
            return Ok(());
        };
        let what = "a member without a permit reports a stall";
        Err(self.world.failure(what, node_name(id)))
    }

    fn replace_one(&mut self) -> Result<(), Failure> {
        let node = self.victim().expect("the group is whole");
        if self.rng.chance(400) {
            self.stop(node)?;
            self.expect_whole("a member that stops gives up its vote", 2 * SECOND)?;
        } else {
            self.kill(node);
            if self.rng.chance(300) {
                self.expect_whole("a dead voter is removed", REPLACEMENT)?;
            }
        }
        let gap = self.rng.below(6 * SECOND);
        self.pass(gap)?;
        match self.rng.below(3) {
            0 => self.restart()?,
            1 => self.start_copy()?,
            _ => self.start(Image::default())?,
        };
        self.expect_whole("a newcomer takes the vacant place", REPLACEMENT)
    }

    /// Cuts `target` off for a while, together with copies of the other members. To all of these,
    /// it looks as if the originals had restarted.
    fn surround(&mut self, target: usize) -> Result<(), Failure> {
        let mut others = self.running();
        others.retain(|node| *node != target);
        self.world.network.isolate(&others);
        let copies = others.iter().map(|node| self.start(self.disk_of(*node)));
        let copies: Vec<_> = copies.collect::<Result<_, _>>()?;
        self.pass(12 * SECOND)?;
        for copy in copies {
            self.kill(copy);
        }
        self.shelved.clear();
        self.world.suffer(Fault::Heal)?;
        self.expect_whole("a member returns from a partition", SETTLE)
    }

    /// Kills, stops, starts and partitions nodes at random, while the owner orders nothing.
    fn wreak_havoc(&mut self, with_copies: bool) -> Result<(), Failure> {
        for _ in 0..12 {
            let has_room = self.running().len() + self.shelved.len() < 6;
            match (self.rng.below(12), self.victim()) {
                (0 | 1, Some(node)) => self.kill(node),
                (2, Some(node)) => self.stop(node)?,
                (3 | 4, _) => {
                    let sides = (0..PROCESSES).map(|_| self.rng.below(2) as usize);
                    let sides: Vec<_> = sides.collect();
                    self.world.tell(0, || format!("PARTITION {sides:?}"));
                    self.world.network.divide(&sides);
                    self.world.refresh_links();
                }
                (5, _) => drop(self.world.suffer(Fault::Heal)?),
                (6, _) if has_room => drop(self.start(Image::default())?),
                (7, Some(node)) if self.world.nodes[node].view.leader.is_some() => {
                    // A member with a leader must ignore an order, now and later.
                    self.world.input(node, Input::Recover)?;
                }
                (8, Some(node)) if with_copies => drop(self.start(self.disk_of(node))?),
                (9, _) if with_copies => drop(self.start_copy()?),
                _ if has_room || !self.shelved.is_empty() => drop(self.restart()?),
                _ => {}
            }
            let longest = if self.rng.chance(400) {
                50 * MILLI
            } else {
                12 * SECOND
            };
            let gap = self.rng.below(longest);
            self.pass(gap)?;
        }
        Ok(())
    }

    fn kill_all(&mut self) -> Result<(), Failure> {
        for node in self.running() {
            self.kill(node);
        }
        self.world.suffer(Fault::Heal).map(drop)
    }

    /// After a total outage, the owner allows one resumption, and the disks return one by one.
    fn resume(&mut self) -> Result<(), Failure> {
        self.kill_all()?;
        self.warden.resumes = 1;
        while !self.shelved.is_empty() {
            self.restart()?;
            let gap = self.rng.below(12 * SECOND);
            self.pass(gap)?;
        }
        self.expect_whole("one order resumes the group from honest disks", SETTLE)
    }

    /// After a total outage, the owner orders an old copy to continue. All disks must join it, and
    /// none may bring back the commands that were given up.
    fn roll_back(&mut self) -> Result<(), Failure> {
        self.kill_all()?;
        let survivor = self.start_copy()?;
        self.start(Image::default())?;
        self.pass(15 * SECOND)?;
        self.expect_stalls()?;
        self.promises.promised.clear();
        self.promises.pending.clear();
        self.world.input(survivor, Input::Recover)?;
        self.expect_whole("an order ends a stall", SETTLE)?;
        let lineage = BTreeSet::from([self.world.nodes[survivor].lineage]);
        let tags: Vec<_> = self.world.tags.keys().copied().collect();
        let absent =
            |run: &Self| invariants::missing(&run.world.chronicle, &lineage, tags.iter().copied());
        let mut given_up = absent(self);
        given_up.retain(|tag| !self.promises.pending.contains_key(tag));
        for _ in 0..self.shelved.len().min(4) {
            self.restart()?;
        }
        self.expect_whole("old disks join the group", SETTLE)?;
        let absent = absent(self);
        if given_up.iter().all(|tag| absent.contains(tag)) {
            return Ok(());
        }
        let facts = format!("of {given_up:?}, only {absent:?} are still absent");
        Err(self.world.failure("old disks replay nothing", facts))
    }
}
