//! What happens to a cluster that has all its copies.

use {
    super::{
        Checked, GROUPS, MACHINES, PROGRAM, REGISTRY, Run, TOPIC,
        oracle::NOTICED,
        server::{DISK, Kind, digest},
    },
    crate::{
        network::Weather,
        node::Node,
        queue::{MILLI, Nanos, SECOND},
        world::Filter,
    },
    mosaik_protocol::consensus::Input,
    mosaik_state::cluster::{registry::Command, roster::Amendment},
};

pub(super) struct Plot {
    pub(super) play: fn(&mut Run) -> Checked,
    /// The numbers of copies from which a run picks one.
    pub(super) copies: &'static [usize],
    /// The planted faults that must make a run of this plot fail.
    pub(super) finds: &'static [&'static str],
}

pub(super) const fn plot(
    play: fn(&mut Run) -> Checked,
    copies: &'static [usize],
    finds: &'static [&'static str],
) -> Plot {
    Plot {
        play,
        copies,
        finds,
    }
}

pub(super) const THREE: &[usize] = &[3];
const TOLERANT: &[usize] = &[3, 3, 3, 3, 3, 3, 4, 5];
const ANY: &[usize] = &[1, 2, 3, 3, 3, 5];

pub(super) const ALL: [Plot; 27] = [
    plot(Run::random, THREE, &[]),
    plot(Run::random, THREE, &[]),
    plot(Run::random, TOLERANT, &[]),
    plot(
        Run::platform_destroys_first,
        TOLERANT,
        &["ready-before-missed"],
    ),
    plot(Run::platform_starts_first, ANY, &["ready-while-copying"]),
    plot(
        Run::lost_machine,
        THREE,
        &[
            "replaces-at-once",
            "never-forgets",
            "logs-nothing",
            "silence-restarts-timers",
        ],
    ),
    plot(Run::newcomer, TOLERANT, &["never-hurries"]),
    plot(
        Run::unfit_spare,
        THREE,
        &[
            "takes-any-role",
            "ignores-objections",
            "takes-any-program",
            "ready-while-unfit",
        ],
    ),
    plot(
        Run::spoilt_spare,
        THREE,
        &[
            "takes-retired",
            "takes-stopping",
            "takes-broken",
            "takes-unconnected",
            "ignores-room",
        ],
    ),
    plot(Run::two_triples, THREE, &[]),
    plot(Run::leader_cut_off, TOLERANT, &["missing-for-one"]),
    plot(Run::power_failure, THREE, &["counts-without-leader"]),
    plot(Run::frozen_site, THREE, &["counts-frozen-time"]),
    plot(
        Run::hung_disk,
        TOLERANT,
        &["keeps-broken-disks", "a-kill-restarts-timers"],
    ),
    plot(
        Run::full_disks,
        THREE,
        &[
            "needs-no-headroom",
            "takes-silence-for-moved",
            "nothing-is-vital",
        ],
    ),
    plot(
        Run::dying_replacement,
        THREE,
        &["kept-adds-beside-the-dead"],
    ),
    plot(
        Run::voters_stop_at_once,
        THREE,
        &[
            "moves-all-at-once",
            "never-hands-over",
            "abandons-handovers",
        ],
    ),
    plot(
        Run::retirement,
        ANY,
        &["hands-over-to-incomplete", "stops-early"],
    ),
    plot(
        Run::overload,
        THREE,
        &["hurries-while-copying", "ready-while-moving"],
    ),
    plot(Run::maintenance, THREE, &["ignores-pause", "any-basis"]),
    plot(Run::mixed_roles, THREE, &["plans-for-keepers"]),
    plot(Run::stalled_group, THREE, &["replaces-awaited"]),
    plot(Run::lost_majority, THREE, &[]),
    plot(Run::stale_group, THREE, &["gives-up-recoveries"]),
    plot(Run::stale_registry, THREE, &["ignores-rivals"]),
    plot(
        Run::failing_learner,
        TOLERANT,
        &["kept-spares-expect-votes"],
    ),
    plot(Run::slow_links, TOLERANT, &["ignores-delays"]),
];

impl Run {
    /// Anything fails at any time, but a majority of each group keeps its disks.
    fn random(&mut self) -> Checked {
        self.add(Kind::Sound)?;
        (0..14).try_for_each(|_| self.suffer_one_fault())?;
        self.end_faults()?;
        self.expect_repair()
    }

    pub(super) fn suffer_one_fault(&mut self) -> Checked {
        self.random_fault()?;
        let limit = if self.rng.chance(250) {
            self.replace_after + NOTICED
        } else {
            2 * SECOND
        };
        self.pass_up_to(limit)
    }

    /// Starts every machine that is left, and as many new ones as the cluster needs.
    pub(super) fn end_faults(&mut self) -> Checked {
        self.heal();
        (0..self.servers.len()).try_for_each(|id| self.start(id))?;
        self.expect("a stopping server ends", |run| {
            run.running()
                .all(|id| run.process(id).signalled_at.is_none())
        })?;
        (0..self.servers.len()).try_for_each(|id| self.start(id))?;
        // A retirement may still be on its way.
        self.pass(NOTICED)?;
        self.order(&Amendment::Pause(0))?;
        while self.running().filter(|id| !self.is_leaving(*id)).count() < self.copies {
            self.add(Kind::Sound)?;
        }
        Ok(())
    }

    fn random_fault(&mut self) -> Checked {
        let machines: Vec<_> = (0..self.servers.len())
            .filter(|id| !self.servers[*id].is_destroyed)
            .collect();
        let [id, other] = [(); 2].map(|()| *self.rng.pick(&machines).expect("a majority is left"));
        match self.rng.below(18) {
            0 | 1 => self.crash(id),
            2 | 3 if self.may_lose(id) => self.destroy(id),
            4 if self.may_lose(id) => self.wipe(id),
            5 if self.runs(id) => self.signal(id),
            6 if self.runs(id) => self.hang_disk(id),
            7 => self.isolate(&[id, other]),
            8 if id != other => self.cut(id, other),
            9 => {
                let weather = Weather::bad(&mut self.rng);
                self.change_network(|network| network.weather = weather);
            }
            10 => {
                let amendment = if self.rng.chance(700) {
                    Amendment::Retire(digest(id))
                } else {
                    Amendment::Pause(10_000)
                };
                self.propose(other, Command::Roster(amendment))?;
            }
            11 | 12
                if machines.len() < self.copies + 2
                    && self.servers.len() + self.copies < MACHINES =>
            {
                self.add(Kind::Sound)?;
            }
            13 | 14 => self.heal(),
            _ => machines.into_iter().try_for_each(|id| self.start(id))?,
        }
        Ok(())
    }

    /// Returns whether the disks that are lost, with that of `id`, are a minority of those that vote or are about to.
    fn may_lose(&self, id: usize) -> bool {
        let has_lost_vote = |other: usize| {
            self.groups
                .iter()
                .zip(&self.oracle.logs)
                .any(|(group, committed)| {
                    let logs = group.nodes.iter().filter_map(|node| {
                        crate::chronicle::latest_membership(node.disk.written())
                    });
                    // A vote is lost until its removal has committed, even if all logs have that entry.
                    logs.chain([std::borrow::Cow::Borrowed(&committed.membership)])
                        .any(|membership| {
                            membership.counted().any(|voter| {
                                voter.peer == Node::key(other) && group.wiped.contains(voter)
                            })
                        })
                })
        };
        let is_lost = |other: &usize| {
            *other == id
                || has_lost_vote(*other)
                || !self.has_items(*other) && (self.votes(*other) || self.listed().contains(other))
        };
        // A server that has lost its disk is first removed, and then added again.
        GROUPS
            .into_iter()
            .all(|group| self.voters(group).count() >= self.copies)
            && 2 * (0..self.servers.len()).filter(is_lost).count() < self.copies
            && self.objects_survive(id)
    }

    /// A platform destroys the next machine as soon as the previous one's replacement is ready.
    fn platform_destroys_first(&mut self) -> Checked {
        for old in self.shuffled() {
            self.destroy(old);
            if self.rng.chance(300) {
                self.pass_up_to(15 * SECOND)?;
            }
            self.add_spare()?;
        }
        self.expect_repair()
    }

    /// A platform starts a machine, and stops an old one as soon as the new one is ready.
    fn platform_starts_first(&mut self) -> Checked {
        for old in self.shuffled() {
            self.add_spare()?;
            self.stop_for_good(&[old])?;
        }
        self.expect_repair()
    }

    /// A spare replaces a server, which is then forgotten. After that, nothing happens.
    fn lost_machine(&mut self) -> Checked {
        if self.rng.chance(200) {
            (self.replace_after, self.lost_reports) = (60 * SECOND, 100);
        }
        self.add_spare()?;
        let old = self.shuffled()[0];
        self.destroy(old);
        self.expect_repair()?;
        self.expect("a server that is gone is forgotten", |run| {
            !run.registry().is_enrolled(&digest(old))
        })?;
        let steps = self.registry().roster.steps.clone();
        self.pass(self.replace_after)?;
        self.require(
            steps == self.registry().roster.steps,
            "R9: a healthy cluster takes no steps",
        )
    }

    /// A blank server soon replaces a missing one, which returns as a spare.
    fn newcomer(&mut self) -> Checked {
        self.replace_after = 3_600 * SECOND;
        let (old, until) = (self.shuffled()[0], self.now() + 45 * SECOND);
        self.crash(old);
        let new = self.add(Kind::Sound)?;
        while !self.listed().contains(&new) {
            self.require(self.now() < until, "R7: a newcomer shortens the wait")?;
            self.step()?;
        }
        self.pass_up_to(2 * SECOND)?;
        self.start(old)?;
        self.expect_repair()
    }

    /// The only spare is a stray server, or lacks the role or the program.
    fn unfit_spare(&mut self) -> Checked {
        let kinds = [
            Kind::Keeper,
            Kind::Miscounting,
            Kind::Stray,
            Kind::WithoutProgram,
            Kind::WithoutObjects,
        ];
        let kind = *self.rng.pick(&kinds).expect("there are kinds");
        self.add(kind)?;
        self.pass_up_to(NOTICED)?;
        let old = self.shuffled()[0];
        self.destroy(old);
        self.expect_patience("R8: only a candidate gains votes")?;
        self.add(Kind::Sound)?;
        self.expect_repair()
    }

    /// The only spare has the right command line, and still must not take over.
    fn spoilt_spare(&mut self) -> Checked {
        let (spare, servers) = (self.add_spare()?, self.shuffled());
        match self.rng.below(5) {
            0 => self.order(&Amendment::Retire(digest(spare)))?,
            1 => self.hang_disk(spare),
            2 => self.cut(spare, servers[1]),
            3 => {
                self.signal(spare);
                self.process_mut(spare).ends_at = Some(self.now() + 2 * self.replace_after);
            }
            _ => {
                self.wipe(spare);
                (
                    self.servers[spare].disk_bytes,
                    self.servers[spare].copy_time,
                ) = (DISK / 4, 60 * SECOND);
                self.start(spare)?;
            }
        }
        self.destroy(servers[0]);
        self.expect_patience("R8: only a candidate gains votes")?;
        self.add(Kind::Sound)?;
        self.expect_repair()
    }

    /// A pinned cluster grows from three servers to six, and the new ones first meet only each other.
    fn two_triples(&mut self) -> Checked {
        self.isolate(&self.listed());
        for _ in 0..3 {
            self.add(Kind::Sound)?;
        }
        self.pass(10 * SECOND)?;
        self.heal();
        self.expect("a spare becomes ready", Self::are_all_ready)?;
        self.expect_repair()
    }

    /// Only the registry's leader cannot reach a server.
    fn leader_cut_off(&mut self) -> Checked {
        self.add_spare()?;
        let leader = self.leader(REGISTRY)?;
        self.cut(leader, (leader + 1) % self.copies);
        self.expect_patience("R9: a server that a majority reaches is not missing")?;
        self.heal();
        self.expect_repair()
    }

    /// The site loses power for an hour. The servers return one after another, and the first election may take long.
    fn power_failure(&mut self) -> Checked {
        let (spare, servers) = (self.add_spare()?, self.shuffled());
        (0..=spare).for_each(|id| self.crash(id));
        self.freeze()?;
        let filter = Filter {
            from: servers.clone(),
            to: servers.clone(),
            kind: Some("pre-vote".to_owned()),
            hold: false,
        };
        self.groups[REGISTRY].filters.push(filter);
        for (id, limit) in [
            (spare, SECOND),
            (servers[0], self.replace_after),
            (servers[1], self.replace_after),
        ] {
            self.start(id)?;
            self.pass_up_to(limit)?;
        }
        self.groups[REGISTRY].filters.clear();
        self.expect_no_step(
            self.replace_after - NOTICED,
            "R9: time without a leader does not count",
        )?;
        self.start(servers[2])?;
        self.expect_repair()
    }

    /// All machines are suspended for an hour while one server restarts.
    fn frozen_site(&mut self) -> Checked {
        self.add_spare()?;
        let old = self.shuffled()[0];
        self.crash(old);
        self.pass(NOTICED)?;
        self.freeze()?;
        self.expect_no_step(NOTICED, "R9: time in which nothing runs does not count")?;
        self.start(old)?;
        self.expect_repair()
    }

    /// A disk hangs, and a platform may kill its server before that is replaced.
    fn hung_disk(&mut self) -> Checked {
        self.add_spare()?;
        let old = self.shuffled()[0];
        self.hang_disk(old);
        if self.lost_reports == 0 {
            self.pass(self.replace_after)?;
            self.crash(old);
            self.pass(19 * SECOND)?;
            self.require(
                !self.listed().contains(&old),
                "R7: a kill does not prolong the wait",
            )?;
        }
        self.expect_repair()
    }

    /// A client fills every disk. Only machines with much larger disks take over.
    fn full_disks(&mut self) -> Checked {
        let spare = self.add_spare()?;
        self.servers[spare].disk_bytes += self.rng.below(3) * DISK / 10;
        self.item_bytes = DISK;
        for server in &mut self.servers {
            server.item_bytes = DISK;
        }
        self.expect_patience("R9: full servers do not replace each other")?;
        self.destroy(spare);
        self.lost_reports = 150;
        for _ in 0..self.copies {
            let id = self.add(Kind::Sound)?;
            self.servers[id].disk_bytes = 2 * DISK;
        }
        self.expect_repair()
    }

    /// The replacement dies while the groups are moving. Then the old server returns, or another new one starts.
    fn dying_replacement(&mut self) -> Checked {
        let old = self.shuffled()[0];
        if self.rng.chance(500) && !self.groups.iter().any(|group| group.nodes[old].leads()) {
            self.hang_disk(old);
        } else {
            self.crash(old);
        }
        let (new, moved) = (self.add(Kind::Sound)?, self.rng.below(3) as usize);
        self.expect("R7: votes move", |run| {
            run.listed().contains(&new)
                && GROUPS
                    .into_iter()
                    .filter(|group| run.has_moved(*group))
                    .count()
                    >= moved
        })?;
        if moved == 0 && !self.runs(old) {
            // The replacement still answers, and so gains its votes, but stores no further entry.
            self.withhold_entries(new);
            self.pass(SECOND)?;
        }
        self.destroy(new);
        self.pass_up_to(NOTICED)?;
        if self.rng.chance(500) {
            self.heal();
            self.start(old)?;
        } else {
            self.add(Kind::Sound)?;
        }
        self.expect_repair()
    }

    /// A server returns without its data, and dies or hangs before it has its votes back. Only then does a spare start.
    fn failing_learner(&mut self) -> Checked {
        let old = self.shuffled()[0];
        self.wipe(old);
        self.start(old)?;
        // The server can join, but gets no entries.
        self.withhold_entries(old);
        self.pass_up_to(NOTICED)?;
        if self.rng.chance(500) {
            self.destroy(old);
        } else {
            self.hang_disk(old);
        }
        for group in &mut self.groups {
            group.filters.clear();
        }
        self.add(Kind::Sound)?;
        self.expect_repair()
    }

    /// Values take longer to cross a link than any timeout lasts.
    fn slow_links(&mut self) -> Checked {
        self.pass(NOTICED)?;
        let leader = self.leader(TOPIC)?;
        let term = self.groups[TOPIC].nodes[leader].view.term;
        for id in self.shuffled() {
            let before = self.groups[TOPIC].large_transfers;
            let tag = self.write_large(TOPIC, id)?;
            self.expect("a large write succeeds", |run| {
                run.groups[TOPIC].acknowledged.contains_key(&tag)
            })?;
            self.pass(NOTICED)?;
            let group = &self.groups[TOPIC];
            self.require(
                group.large_transfers - before == (self.copies - usize::from(id == leader)) as u64,
                "a large command crosses each path once",
            )?;
            self.require(
                group.nodes[leader].leads() && group.nodes[leader].view.term == term,
                "a slow link causes no election",
            )?;
        }
        // The leader probes a follower that has missed an entry, and gets many late answers meanwhile.
        let follower = self
            .listed()
            .into_iter()
            .find(|id| *id != leader)
            .expect("there are several");
        let before = self.groups[TOPIC].large_transfers;
        self.withhold_entries(follower);
        self.write(TOPIC, leader)?;
        self.pass(SECOND / 10)?;
        for group in &mut self.groups {
            group.filters.clear();
        }
        self.write_large(TOPIC, leader)?;
        self.pass(6 * NOTICED)?;
        self.require(
            self.groups[TOPIC].large_transfers - before <= self.copies as u64 + 1,
            "late answers do not multiply a large command",
        )?;
        self.expect_repair()
    }

    pub(super) fn write_large(&mut self, group: usize, id: usize) -> Checked<u64> {
        let transfer_time = self.rng.between(SECOND, 8 * SECOND);
        self.promises[group].propose_large(&mut self.groups[group], id, transfer_time)
    }

    /// A platform scales from six servers to three, and picks the voters.
    fn voters_stop_at_once(&mut self) -> Checked {
        for _ in 0..self.copies {
            self.add(Kind::Sound)?;
        }
        self.expect("a spare becomes ready", Self::are_all_ready)?;
        self.stop_for_good(&self.listed())?;
        self.expect_repair()
    }

    /// An operator retires a server before its successor exists, and destroys it when it says so.
    fn retirement(&mut self) -> Checked {
        let old = self.shuffled()[0];
        self.order(&Amendment::Retire(digest(old)))?;
        self.expect_no_step(2 * SECOND, "R8: nothing is removed without a replacement")?;
        self.add(Kind::Sound)?;
        self.expect("a retired server may stop", |run| {
            run.process(old).planning.may_stop
        })?;
        self.destroy(old);
        self.expect_repair()
    }

    /// A long copy silences a second server for a while, beside another blank one.
    fn overload(&mut self) -> Checked {
        let servers = self.shuffled();
        self.destroy(servers[0]);
        let new = self.add(Kind::Sound)?;
        self.servers[new].copy_time = 3_600 * SECOND;
        self.expect("R7: votes move before the items", |run| {
            !run.votes(servers[0])
        })?;
        self.add(Kind::Sound)?;
        self.isolate(&[servers[1]]);
        self.expect_no_step(17 * SECOND, "R9: a copy does not cause another one")?;
        self.heal();
        self.servers[new].copy_time = NOTICED;
        self.expect_repair()
    }

    /// An operator pauses the planner, perhaps while a step is on its way.
    fn maintenance(&mut self) -> Checked {
        let old = self.shuffled()[0];
        self.crash(old);
        self.add(Kind::Sound)?;
        self.holds_steps = true;
        if self.rng.chance(500) {
            self.expect("R7: a step is planned", |run| {
                run.running()
                    .any(|id| run.process(id).planning.step.is_some())
            })?;
        }
        let expires = self.rng.chance(500);
        self.order(&Amendment::Pause(
            if expires { 20 } else { 7_200 } * SECOND / MILLI,
        ))?;
        self.holds_steps = false;
        self.pass(15 * SECOND)?;
        if !expires {
            self.order(&Amendment::Pause(0))?;
        }
        self.expect_repair()
    }

    /// One server has the role `keeper:N` for a while.
    fn mixed_roles(&mut self) -> Checked {
        self.add_spare()?;
        let servers = self.shuffled();
        self.crash(servers[0]);
        self.servers[servers[0]].kind = Kind::Keeper;
        self.start(servers[0])?;
        self.expect("a role is recorded", |run| {
            !run.registry()
                .roster
                .copies
                .contains_key(&digest(servers[0]))
        })?;
        self.order(&Amendment::Retire(digest(servers[1])))?;
        self.crash(servers[0]);
        self.expect_patience("only an operator changes keepers")?;
        self.servers[servers[0]].kind = Kind::Sound;
        self.start(servers[0])?;
        self.expect_repair()
    }

    /// One server is down, and another loses its copy of one group.
    fn stalled_group(&mut self) -> Checked {
        self.add_spare()?;
        let servers = self.shuffled();
        self.crash(servers[0]);
        self.crash(servers[1]);
        self.groups[PROGRAM].wipe(servers[1]);
        self.start(servers[1])?;
        self.expect_patience("R8: a server for which a group waits stays listed")?;
        self.start(servers[0])?;
        self.expect_repair()
    }

    /// Blank servers replace a lost majority only after an operator's recovery. The survivor can then be lost too.
    fn lost_majority(&mut self) -> Checked {
        let servers = self.shuffled();
        for &old in &servers[..2] {
            self.destroy(old);
            self.add(Kind::Sound)?;
        }
        self.expect_patience("R8: only an operator recovers a lost majority")?;
        self.recover(servers[2])?;
        self.expect_repair()?;
        self.destroy(servers[2]);
        self.add(Kind::Sound)?;
        self.expect_repair()
    }

    /// After a recovery, the lost servers follow its registry, but are a stale majority of the topic. The survivor goes missing.
    fn stale_group(&mut self) -> Checked {
        let (lost, survivor) = self.recover_from_outage()?;
        self.groups[TOPIC].network.isolate(&[survivor]);
        for id in lost {
            self.start(id)?;
            self.expect("a lost server follows the recovered registry", |run| {
                run.voters(REGISTRY).any(|voter| voter == id)
            })?;
        }
        self.pass_up_to(NOTICED)?;
        self.crash(survivor);
        self.add(Kind::Sound)?;
        self.expect_patience("R8: the only holder of a recovery stays listed")
    }

    /// After a recovery, the lost servers return as a stale majority of the registry. They meet the survivor, which goes missing.
    fn stale_registry(&mut self) -> Checked {
        let (lost, survivor) = self.recover_from_outage()?;
        self.isolate(&[survivor]);
        lost.into_iter().try_for_each(|id| self.start(id))?;
        self.expect("a stale majority serves", |run| {
            lost.iter()
                .all(|id| !run.process(*id).replica.keepers().is_empty())
        })?;
        self.heal();
        self.pass(2 * SECOND)?;
        self.crash(survivor);
        self.add(Kind::Sound)?;
        self.expect_patience("R8: a superseded epoch takes no step")
    }

    /// Recovers on one server although the others still have their disks. Returns those, and the survivor.
    fn recover_from_outage(&mut self) -> Checked<([usize; 2], usize)> {
        let servers = self.shuffled();
        self.crash(servers[0]);
        self.crash(servers[1]);
        self.recover(servers[2])?;
        // Stale servers refuse clients, but they do write to their own registry.
        (self.load, self.oracle.may_fork) = (0, true);
        Ok(([servers[0], servers[1]], servers[2]))
    }

    fn recover(&mut self, id: usize) -> Checked {
        self.expect("a group reports its stall", |run| {
            run.groups.iter().all(|group| group.nodes[id].is_stalled())
        })?;
        // The operator gives up the writes that the survivor lacks.
        self.oracle.is_recovering = true;
        self.promises.fill_with(Default::default);
        self.groups
            .iter_mut()
            .try_for_each(|group| group.input(id, Input::Recover))?;
        self.expect("recoveries are recorded", |run| {
            run.registry().directory.recoveries.len() == 2
        })?;
        self.oracle.is_recovering = false;
        self.expect_write(TOPIC, |run, id| run.write(TOPIC, id))
    }

    /// Drops the entries that the first servers send to `id`.
    fn withhold_entries(&mut self, id: usize) {
        for group in &mut self.groups {
            group.filters.push(Filter {
                from: (0..self.copies).collect(),
                to: vec![id],
                kind: Some("append".to_owned()),
                hold: false,
            });
        }
    }

    pub(super) fn are_all_ready(&self) -> bool {
        self.running().all(|id| self.process(id).is_ready)
    }

    pub(super) fn shuffled(&mut self) -> Vec<usize> {
        let mut listed = self.listed();
        self.rng.shuffle(&mut listed);
        listed
    }

    /// Starts a blank server, and waits until it is ready.
    pub(super) fn add_spare(&mut self) -> Checked<usize> {
        let id = self.add(Kind::Sound)?;
        self.expect("R7: a new server becomes ready", |run| {
            run.process(id).is_ready
        })?;
        Ok(id)
    }

    /// Sends SIGTERM to servers for which spares are ready, and destroys each machine when its process ends.
    fn stop_for_good(&mut self, servers: &[usize]) -> Checked {
        for &id in servers {
            self.signal(id);
        }
        for _ in servers {
            let id = self.expect_end(servers)?;
            self.require(
                !self.votes(id),
                "R8: a stopping server first hands its votes to a ready spare",
            )?;
            self.destroy(id);
        }
        Ok(())
    }

    /// Waits until the process of one of `servers` has ended, and returns that server. Destroyed ones do not count.
    pub(super) fn expect_end(&mut self, servers: &[usize]) -> Checked<usize> {
        let ended = |run: &Self| {
            let has_ended = |id: &usize| !run.runs(*id) && !run.servers[*id].is_destroyed;
            servers.iter().copied().find(has_ended)
        };
        self.expect("a stopping server ends", |run| ended(run).is_some())?;
        Ok(ended(self).expect("a process has ended"))
    }

    fn expect_no_step(&mut self, time: Nanos, what: &'static str) -> Checked {
        let (before, until) = (self.oracle.steps.proposed, self.now() + time);
        while self.now() < until {
            self.step()?;
            self.require(self.oracle.steps.proposed == before, what)?;
        }
        Ok(())
    }

    /// Requires that no server is replaced, for longer than the planner's timers run.
    fn expect_patience(&mut self, what: &'static str) -> Checked {
        self.expect_no_step(self.replace_after + 8 * SECOND, what)
    }
}
