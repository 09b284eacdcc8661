//! What happens to a cluster that holds objects.

use {
    super::objects::{MIB, Object, Sort},
    crate::{
        queue::{MILLI, SECOND},
        repair::{
            Checked, MACHINES, REGISTRY, Run,
            oracle::NOTICED,
            plots::{Plot, THREE, plot},
            server::{Kind, digest, group_id},
        },
    },
    mosaik_protocol::consensus::Input,
    mosaik_state::cluster::roster::Amendment,
};

const MAX_SERVERS: usize = 12;
const GIB: u64 = 1 << 30;

const TOLERANT: &[usize] = &[3, 3, 3, 3, 3, 3, 3, 5];
const ANY: &[usize] = &[1, 2, 3, 3, 3, 3, 3, 5];

pub(super) const ALL: [Plot; 30] = [
    plot(Run::random_with_objects, THREE, &[]),
    plot(Run::random_with_objects, THREE, &[]),
    plot(Run::random_with_objects, THREE, &[]),
    plot(Run::random_with_objects, TOLERANT, &[]),
    plot(Run::growth, ANY, &["erases-unconfirmed"]),
    plot(Run::shrinking, ANY, &[]),
    plot(Run::restart, TOLERANT, &[]),
    plot(Run::holders_stop_at_once, THREE, &[]),
    plot(Run::returning_group, &[2, 3], &["kept-promotes-erased"]),
    plot(Run::platform_replaces_holders, THREE, &[]),
    plot(Run::lost_holder, TOLERANT, &[]),
    plot(Run::partition, TOLERANT, &[]),
    plot(Run::dying_holder, THREE, &["trusts-any-holder"]),
    plot(Run::lost_location, THREE, &["moves-leaderless"]),
    plot(Run::unequal_zones, THREE, &["ignores-locations"]),
    plot(Run::tags, THREE, &["ignores-tags"]),
    plot(Run::oversized_object, THREE, &[]),
    plot(Run::full_holders, THREE, &[]),
    plot(Run::recovered_groups, THREE, &[]),
    plot(Run::lagging_registry, THREE, &[]),
    plot(Run::restore_onto_one_server, THREE, &[]),
    plot(Run::other_number_of_copies, THREE, &[]),
    plot(Run::steady_load, THREE, &[]),
    plot(Run::lost_host, THREE, &["misses-every-location"]),
    plot(Run::foreign_data_fills_disk, THREE, &["keeps-small-units"]),
    plot(Run::loss_during_creation, TOLERANT, &["kept-omits-absent"]),
    plot(Run::wiped_latecomer, THREE, &["kept-seats-twice"]),
    plot(Run::stillborn_object, THREE, &["overlooks-new-stalls"]),
    plot(Run::lingering_retirees, THREE, &["feeds-retirees"]),
    plot(
        Run::full_before_spreading,
        THREE,
        &["spreads-only-with-room"],
    ),
];

impl Run {
    /// Anything fails at any time, also while the first moves are under way, but each group keeps a majority of its disks.
    fn random_with_objects(&mut self) -> Checked {
        self.furnish()?;
        let (count, zones) = (self.size(), self.rng.between(1, 4) as usize);
        self.grow_to(count, |id| id % zones)?;
        self.pass_up_to(20 * SECOND)?;
        for _ in 0..8 {
            if self.rng.chance(400) {
                self.try_to_create()?;
                self.pass_up_to(2 * SECOND)?;
            }
            if self.rng.chance(150) {
                self.write_large_to_object()?;
            }
            self.suffer_one_fault()?;
            if self.rng.chance(200) {
                let (object, bytes) = (
                    self.rng.below(self.placement.objects.len() as u64),
                    self.random_bytes(),
                );
                let Object { id, group, .. } = self.placement.objects[object as usize];
                if self.is_whole(group) && self.registry().descriptions.contains_key(&id) {
                    self.resize(object as usize, bytes);
                }
            }
        }
        self.end_faults()?;
        self.expect_health()
    }

    /// Servers arrive in two batches, and objects are created while the others move.
    fn growth(&mut self) -> Checked {
        self.furnish()?;
        let count = self.rng.between(self.copies as u64 + 1, MAX_SERVERS as u64) as usize;
        let first = self.rng.between(self.copies as u64, count as u64) as usize;
        self.grow_to(first, |_| 0)?;
        self.pass_up_to(15 * SECOND)?;
        self.grow_to(count, |_| 0)?;
        for (sort, name) in [
            (Sort::Collection, "late"),
            (Sort::Shard, "later"),
            (Sort::Topic, "topic-1.dead"),
        ] {
            self.pass_up_to(NOTICED)?;
            self.create(sort, name)?;
        }
        self.expect_health()
    }

    /// An operator retires servers, and destroys each when it says so.
    fn shrinking(&mut self) -> Checked {
        let mut servers = self.spread()?;
        servers.truncate(
            self.rng
                .between(1, 3)
                .min((servers.len() - self.copies) as u64) as usize,
        );
        for &old in &servers {
            self.order(&Amendment::Retire(digest(old)))?;
        }
        for old in servers {
            self.expect("a retired server may stop", |run| {
                run.process(old).planning.may_stop
            })?;
            self.destroy(old);
        }
        self.expect_health()?;
        self.expect_gathering()
    }

    /// Retired servers keep running, whether or not the data had spread to them.
    fn lingering_retirees(&mut self) -> Checked {
        self.furnish()?;
        let count = self.copies + self.rng.between(1, 2) as usize;
        self.grow_to(count, |_| 0)?;
        if self.rng.chance(500) {
            self.expect_rest()?;
        }
        let mut retirees: Vec<_> = self.running().collect();
        self.rng.shuffle(&mut retirees);
        retirees.truncate(count - self.copies);
        for &old in &retirees {
            self.order(&Amendment::Retire(digest(old)))?;
        }
        let have_nothing =
            |run: &Self| retirees.iter().all(|id| run.servers[*id].copies.is_empty());
        self.pass(NOTICED)?;
        self.expect("a retired server erases its copies", have_nothing)?;
        self.pass(4 * NOTICED)?;
        self.require(have_nothing(self), "a retired server gets no data again")?;
        for old in retirees {
            self.destroy(old);
        }
        self.expect_health()?;
        self.expect_gathering()
    }

    /// A listed server's disk is full when further servers start, and it is not due to be replaced for long.
    fn full_before_spreading(&mut self) -> Checked {
        self.furnish()?;
        self.replace_after = 3_600 * SECOND;
        let full = self.shuffled()[0];
        self.servers[full].disk_bytes = 0;
        self.pass(NOTICED)?;
        self.grow_to(self.copies + 3, |_| 0)?;
        self.pass(30 * SECOND)?;
        self.require(
            self.registry().is_spread(),
            "A1: data spreads beside a full server",
        )?;
        (self.servers[full].disk_bytes, self.replace_after) = (self.disk_bytes, 20 * SECOND);
        self.expect_health()
    }

    /// One server is stopped or killed, and soon returns.
    fn restart(&mut self) -> Checked {
        let (old, moves) = (self.spread()?[0], self.placement.moves);
        // A stopping server would take one whose report is lost for a second absent holder.
        self.lost_reports = 0;
        if self.rng.chance(500) {
            self.signal(old);
            self.expect("a stopping server ends", |run| !run.runs(old))?;
        } else {
            self.crash(old);
        }
        self.pass_up_to(NOTICED)?;
        self.start(old)?;
        self.expect_health()?;
        self.require(self.placement.moves == moves, "A3: a restart moves nothing")
    }

    /// A platform stops several servers at once, and destroys each when its process ends.
    fn holders_stop_at_once(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().max(5);
        let mut servers = self.spread_to(count, |_| 0)?;
        servers.truncate(self.rng.between(2, (count - self.copies) as u64) as usize);
        // A handover has twenty seconds.
        for server in &mut self.servers {
            server.copy_time = server.copy_time.min(2 * SECOND);
        }
        for &id in &servers {
            self.signal(id);
        }
        for _ in 0..servers.len() {
            let id = self.expect_end(&servers)?;
            self.destroy(id);
        }
        self.expect_health()
    }

    /// A group moves back to a server that has only just erased its copy, and is still a learner in the log.
    fn returning_group(&mut self) -> Checked {
        self.furnish()?;
        let erased = self.rng.between(1, 4) as usize;
        self.grow_to(self.copies + 2, |_| 0)?;
        self.expect("a spare erases its copy", |run| {
            run.placement.erased.len() >= erased
        })?;
        let (group, _) = *self.placement.erased.last().expect("a copy is erased");
        for old in self.holders(group).into_iter().take(2) {
            self.order(&Amendment::Retire(digest(old)))?;
        }
        self.expect_health()
    }

    /// A platform destroys the next machine as soon as the previous one's replacement is ready.
    fn platform_replaces_holders(&mut self) -> Checked {
        for old in self.spread()?.into_iter().take(2) {
            self.destroy(old);
            self.pass_up_to(NOTICED)?;
            self.add_spare()?;
        }
        self.expect_health()
    }

    /// A server dies with or without its disk, or the disk hangs. The server may return after it has been replaced.
    fn lost_holder(&mut self) -> Checked {
        let old = self.spread()?[0];
        match self.rng.below(4) {
            0 => self.crash(old),
            1 => self.hang_disk(old),
            2 => self.wipe(old),
            _ => self.destroy(old),
        }
        if self.rng.chance(300) {
            self.pass_up_to(self.replace_after + NOTICED)?;
        } else {
            self.expect_rest()?;
        }
        self.heal();
        self.start(old)?;
        self.expect_health()
    }

    /// Some servers are cut off from the others, for a short or a long time.
    fn partition(&mut self) -> Checked {
        let servers = self.spread()?;
        let side = self.rng.between(1, servers.len() as u64 / 2) as usize;
        self.isolate(&servers[..side]);
        self.pass_up_to(2 * self.replace_after)?;
        self.heal();
        self.expect_health()
    }

    /// A new holder dies before it has the bytes. That is at any time between the step and the move of its vote.
    fn dying_holder(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().min(MAX_SERVERS - 1);
        let old = self.spread_to(count, |_| 0)?[0];
        let new = self.add(Kind::Sound)?;
        self.servers[new].copy_time = 3_600 * SECOND;
        self.expect("a new server is admitted", |run| {
            run.registry().is_in_service(&digest(new))
        })?;
        self.order(&Amendment::Retire(digest(old)))?;
        let holds = |run: &Self, id| {
            run.listed_groups()
                .into_iter()
                .any(|group| run.holders(group).contains(&id))
        };
        self.expect("A1: a retired server's groups move", |run| {
            holds(run, new) || !holds(run, old)
        })?;
        self.pass_up_to(NOTICED)?;
        self.destroy(new);
        self.expect_health()
    }

    /// A zone fails. With three zones, every object goes on. With two, those stall that have two copies there.
    fn lost_location(&mut self) -> Checked {
        self.furnish()?;
        let (zones, count) = (self.rng.between(2, 3) as usize, self.size().max(6));
        let servers = self.spread_to(count, |id| id % zones)?;
        self.expect_repair()?;
        let voters = |zone: &usize| {
            self.voters(REGISTRY)
                .filter(|id| id % zones == *zone)
                .count()
        };
        let zone = (0..zones).min_by_key(voters).expect("there are zones");
        let (mut stalled, working): (Vec<_>, Vec<_>) =
            self.listed_groups().into_iter().partition(|group| {
                self.holders(*group)
                    .iter()
                    .filter(|id| *id % zones == zone)
                    .count()
                    > 1
            });
        let lost: Vec<_> = servers
            .into_iter()
            .filter(|id| id % zones == zone)
            .collect();
        for &id in &lost {
            self.crash(id);
        }
        self.expect_problem(&[
            &format!("location \"zone-{zone}\""),
            "are missing",
            "the copies of \"",
        ])?;
        stalled.retain(|group| self.objects_in(*group).next().is_some());
        for group in stalled {
            let absent = self
                .holders(group)
                .into_iter()
                .filter(|id| lost.contains(id));
            let names: Vec<_> = absent
                .map(|id| format!("server-{}", crate::invariants::node_name(id)))
                .collect();
            self.expect_problem(&["for \"", "no majority", &names[0], &names[1]])?;
        }
        self.expect(
            "A1: the other groups return to their full number of copies",
            |run| working.iter().all(|group| run.is_whole(*group)),
        )?;
        self.expect_writes(&working)?;
        lost.into_iter().try_for_each(|id| self.start(id))?;
        self.expect_health()?;
        self.require_no_problem()
    }

    /// Every server has a location of its own, and one is lost for good.
    fn lost_host(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size();
        let old = self.spread_to(count, |id| id)?[0];
        self.destroy(old);
        self.expect("a host that no object misses is forgotten", |run| {
            !run.registry().is_in_service(&digest(old))
        })?;
        self.expect_health()?;
        self.require_no_problem()
    }

    /// Something else fills a holder's disk, so that no move makes room. The objects are small.
    fn foreign_data_fills_disk(&mut self) -> Checked {
        let (servers, listed) = (self.spread()?, self.listed());
        for object in 0..self.placement.objects.len() {
            let bytes = self.rng.below(24 << 10);
            self.resize(object, bytes);
        }
        let full = servers.into_iter().find(|id| !listed.contains(id));
        let full = full.expect("there are more servers than copies");
        self.servers[full].disk_bytes = 0;
        self.expect("A1: every group leaves a full server", |run| {
            let mut groups = run.listed_groups().into_iter();
            groups.all(|group| run.is_whole(group) && !run.holders(group).contains(&full))
        })?;
        self.servers[full].disk_bytes = self.disk_bytes;
        self.expect_health()
    }

    /// Two zones have one server each, and a third has four. The first servers may all be in that one.
    fn unequal_zones(&mut self) -> Checked {
        self.furnish()?;
        let mut zones = [0, 0, 0, 0, 1, 2];
        self.rng.shuffle(&mut zones);
        self.spread_to(zones.len(), |id| zones[id])?;
        self.create(Sort::Collection, "late")?;
        self.expect_health()?;
        let is_apart = |servers: Vec<usize>| {
            servers
                .iter()
                .all(|id| self.neighbours(&servers, *id, *id) == 0)
        };
        let all = self
            .listed_groups()
            .into_iter()
            .map(|group| self.holders(group));
        self.require(
            all.chain([self.listed()]).all(is_apart),
            "A5: each zone has one copy of every group",
        )
    }

    /// A collection and one of a log's topics require a tag, which at first too few servers have.
    fn tags(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().max(5);
        let servers = self.spread_to(count, |_| 0)?;
        for id in &servers[..2] {
            self.servers[*id].tag = Some("ssd");
        }
        for pattern in ["collection-0", "topic-0*"] {
            self.order(&Amendment::RequireTag(
                pattern.to_owned(),
                Some("ssd".to_owned()),
            ))?;
        }
        self.expect_problem(&[
            "tag \"ssd\"",
            "\"collection-0\"",
            "\"topic-0\"",
            "2 are running",
        ])?;
        self.expect_rest()?;
        for id in &servers[2..self.rng.between(3, 4) as usize] {
            self.servers[*id].tag = Some("ssd");
        }
        self.create(Sort::Topic, "topic-00")?;
        self.expect_health()?;
        self.require_no_problem()
    }

    /// An object fills its holders' disks, and fits on no other server until larger ones arrive.
    fn oversized_object(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().min(MACHINES - self.copies);
        self.spread_to(count, |_| 0)?;
        self.resize(0, self.disk_bytes);
        self.expect_problem(&["\"collection-0\"", "has the room"])?;
        self.expect_standstill()?;
        self.disk_bytes *= 2;
        (0..self.copies).try_for_each(|_| self.add(Kind::Sound).map(drop))?;
        self.expect_health()?;
        self.require_no_problem()
    }

    /// Some or all disks are full, and the others have little room. Later, the disks are enlarged.
    fn full_holders(&mut self) -> Checked {
        let (servers, all) = (self.spread()?, self.rng.chance(300));
        for (position, id) in servers.iter().enumerate() {
            let is_full = all || position == 0 || self.rng.chance(300);
            let server = &mut self.servers[*id];
            server.disk_bytes = server.used_bytes() + u64::from(!is_full) * self.rng.below(2 * GIB);
        }
        self.expect_standstill()?;
        for server in &mut self.servers {
            server.disk_bytes = self.disk_bytes;
        }
        self.expect_health()
    }

    /// Two holders of a group are destroyed, while the registry keeps its majority. An operator recovers the stalled groups.
    fn recovered_groups(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().max(5);
        self.spread_to(count, |_| 0)?;
        let (groups, listed) = (self.listed_groups(), self.listed());
        let mut lost = self.holders(self.placement.objects[0].group);
        lost.sort_by_key(|id| listed.contains(id));
        lost.truncate(if listed.contains(&lost[1]) && listed.contains(&lost[0]) {
            1
        } else {
            2
        });
        let survivor = |group: usize| {
            let left: Vec<_> = self
                .holders(group)
                .into_iter()
                .filter(|id| !lost.contains(id))
                .collect();
            (left.len() == 1).then(|| (group, left[0]))
        };
        let stalled: Vec<_> = groups.into_iter().filter_map(survivor).collect();
        for id in lost {
            self.destroy(id);
        }
        self.pass(NOTICED)?;
        self.pass_up_to(2 * self.replace_after)?;
        self.continue_groups(&stalled)?;
        self.expect_health()
    }

    /// The registry goes back to a backup, and so names holders that have erased their copies since.
    fn lagging_registry(&mut self) -> Checked {
        self.furnish()?;
        self.spread_to(5, |_| 0)?;
        let survivor = self.listed()[0];
        self.groups[REGISTRY].copy(survivor);
        // The backup must have every log, because the library alone finds the others again.
        let logs = self.registry().logs.all.len();
        for object in 0..self.placement.objects.len() {
            if self.placement.objects[object].name.starts_with("topic") {
                self.resize(object, 0);
            }
        }
        let count = self.size().max(7);
        self.spread_to(count, |_| 0)?;
        self.require(
            self.registry().logs.all.len() == logs,
            "an empty log is not split",
        )?;
        for id in 0..count {
            self.crash(id);
            self.groups[REGISTRY].wipe(id);
        }
        self.groups[REGISTRY].restore(survivor);
        self.oracle.is_recovering = true;
        self.start(survivor)?;
        self.continue_groups(&[(REGISTRY, survivor)])?;
        (0..count).try_for_each(|id| self.start(id))?;
        self.expect_health()
    }

    /// All servers are destroyed. One machine gets a backup of every group, and two blank ones follow.
    fn restore_onto_one_server(&mut self) -> Checked {
        // Only before the spreading does one server have every group, so no log may be split.
        self.furnish_with(1)?;
        // A backup is of a server that has caught up.
        self.pass(2 * SECOND)?;
        let survivor = self.listed()[0];
        for group in &mut self.groups[1..] {
            group.copy(survivor);
        }
        let (copies, stored) = (
            self.servers[survivor].copies.clone(),
            self.servers[survivor].stored.clone(),
        );
        let count = self.size();
        self.spread_to(count, |_| 0)?;
        self.groups[REGISTRY].copy(survivor);
        (0..count)
            .filter(|id| *id != survivor)
            .for_each(|id| self.destroy(id));
        self.crash(survivor);
        for group in &mut self.groups {
            group.restore(survivor);
        }
        (self.servers[survivor].copies, self.servers[survivor].stored) = (copies, stored);
        self.oracle.is_recovering = true;
        self.start(survivor)?;
        self.continue_groups(
            &(0..self.groups.len())
                .map(|group| (group, survivor))
                .collect::<Vec<_>>(),
        )?;
        for _ in 1..self.copies {
            self.pass_up_to(self.replace_after)?;
            self.add(Kind::Sound)?;
        }
        self.expect_health()?;
        self.expect_gathering()
    }

    /// An operator changes every role, and then the list.
    fn other_number_of_copies(&mut self) -> Checked {
        self.furnish()?;
        let count = self.size().max(5);
        let servers = self.spread_to(count, |_| 0)?;
        self.expect_repair()?;
        let mut to = self.listed();
        to.extend(servers.iter().filter(|id| !self.listed().contains(id)));
        self.copies = *self.rng.pick(&[1, 2, 4, 5]).expect("there are numbers");
        let [from, to] = [&self.listed()[..], &to[..self.copies]]
            .map(|servers| servers.iter().copied().map(digest).collect());
        self.order(&Amendment::List { from, to })?;
        self.expect_health()?;
        self.expect_gathering()
    }

    /// Clients write for ten minutes, and all objects grow alike.
    fn steady_load(&mut self) -> Checked {
        self.spread()?;
        self.expect_repair()?;
        let steps = self.registry().roster.steps.clone();
        for _ in 0..10 {
            self.pass(60_000 * MILLI)?;
            for object in 0..self.placement.objects.len() {
                self.resize(object, self.placement.objects[object].bytes / 8 * 9);
            }
        }
        self.require(
            steps == self.registry().roster.steps,
            "A3: a healthy cluster with a steady load takes no steps",
        )?;
        self.expect_health()
    }

    /// Returns a number of servers. Small clusters are more frequent, because they cost much less.
    fn size(&mut self) -> usize {
        let most = if self.rng.chance(150) {
            MAX_SERVERS
        } else {
            self.copies + 3
        };
        self.rng.between(self.copies as u64 + 2, most as u64) as usize
    }

    fn random_bytes(&mut self) -> u64 {
        let most = *self.rng.pick(&[1, 100, 400, 400]).expect("there are sizes");
        self.rng.below(most) * MIB
    }

    fn furnish(&mut self) -> Checked {
        let topics = self.rng.between(2, 3);
        self.furnish_with(topics)
    }

    /// Gives the first servers large disks, and objects of mixed sizes.
    fn furnish_with(&mut self, topics: u64) -> Checked {
        self.disk_bytes = 64 * GIB;
        for server in &mut self.servers {
            server.disk_bytes = self.disk_bytes;
        }
        for number in 0..self.rng.between(1, 3) {
            self.create(Sort::Collection, &format!("collection-{number}"))?;
        }
        if self.rng.chance(300) {
            self.create(Sort::Shard, "machine")?;
        }
        for number in 0..topics {
            self.create(Sort::Topic, &format!("topic-{number}"))?;
        }
        self.create(Sort::Topic, "topic-0.dead")?;
        self.expect("a new group has all its copies", |run| {
            run.listed_groups()
                .into_iter()
                .all(|group| run.is_whole(group))
        })?;
        for object in 0..self.placement.objects.len() {
            let bytes = self.random_bytes();
            self.resize(object, bytes);
        }
        self.expect_writes(&self.listed_groups())
    }

    fn grow_to(&mut self, count: usize, zone: impl Fn(usize) -> usize) -> Checked {
        while self.servers.len() < count {
            self.add(Kind::Sound)?;
        }
        let has_zones = (0..count).any(|id| zone(id) > 0);
        for (id, server) in self.servers.iter_mut().enumerate().filter(|_| has_zones) {
            server.location = format!("zone-{}", zone(id));
        }
        Ok(())
    }

    /// Grows the cluster until it is at rest, and returns its servers in a random order.
    fn spread_to(&mut self, count: usize, zone: impl Fn(usize) -> usize) -> Checked<Vec<usize>> {
        self.grow_to(count, zone)?;
        self.expect("a new server becomes ready", Self::are_all_ready)?;
        self.expect_rest()?;
        let mut servers: Vec<_> = self.running().collect();
        self.rng.shuffle(&mut servers);
        Ok(servers)
    }

    fn spread(&mut self) -> Checked<Vec<usize>> {
        self.furnish()?;
        let count = self.size();
        self.spread_to(count, |_| 0)
    }

    /// Recovers each of these groups on its survivor. The operator gives up the writes that the survivor lacks.
    fn continue_groups(&mut self, survivors: &[(usize, usize)]) -> Checked {
        self.oracle.is_recovering = true;
        for &(group, _) in survivors {
            self.promises[group] = crate::promises::Promises::default();
        }
        for &(group, id) in survivors {
            self.expect("a group reports its stall", |run| {
                let core = run.groups[group].nodes[id].core.as_ref();
                core.is_some_and(|core| core.stall().is_some() || core.is_leader())
            })?;
            self.groups[group].input(id, Input::Recover)?;
        }
        self.expect("a recovered group has a leader", |run| {
            survivors
                .iter()
                .all(|(group, id)| run.groups[*group].nodes[*id].leads())
        })?;
        self.pass(SECOND)?;
        self.oracle.is_recovering = false;
        Ok(())
    }

    /// Requires that the steps end, although full servers remain.
    fn expect_standstill(&mut self) -> Checked {
        let (first, groups) = (self.placement.moves, self.listed_groups().len());
        let count = |run: &Self| run.placement.steps + run.oracle.steps.proposed;
        for _ in 0..8 {
            let before = count(self);
            self.pass(self.replace_after + NOTICED)?;
            if count(self) == before {
                return self.require(
                    self.placement.moves - first <= 2 * self.copies * groups,
                    "A3: full servers do not pass their groups around",
                );
            }
        }
        self.require(false, "A3: the steps come to an end")
    }

    /// Requires that the record of placement ends, if there are as many servers as copies.
    fn expect_gathering(&mut self) -> Checked {
        let staying = self.running().filter(|id| !self.is_leaving(*id)).count();
        self.expect(
            "with as many servers as copies, each holds everything",
            |run| {
                let is_everywhere = |group| {
                    run.registry().placed(&group_id(group)).is_none() && run.is_whole(group)
                };
                staying > run.copies || run.listed_groups().into_iter().all(is_everywhere)
            },
        )
    }

    fn require_no_problem(&self) -> Checked {
        let is_clear = self
            .placement
            .plan
            .as_ref()
            .is_some_and(|(_, plan)| plan.problems.is_empty());
        self.require(is_clear, "A3: a problem ends with its cause")
    }
}
