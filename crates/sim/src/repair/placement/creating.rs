//! What happens to objects that are created while servers fail.

use {
    super::objects::Sort,
    crate::{
        queue::SECOND,
        repair::{
            Checked, Run,
            oracle::NOTICED,
            server::{Kind, group_id},
        },
    },
};

impl Run {
    /// Creates a group while one server is down or cut off. Returns the group, and its holders with that server first.
    fn create_in_outage(&mut self, sort: Sort) -> Checked<(usize, Vec<usize>)> {
        let servers = self.shuffled();
        if self.rng.chance(500) {
            self.crash(servers[0]);
        } else {
            self.isolate(&servers[..1]);
        }
        self.pass(NOTICED)?;
        let object = self.create_unwritten(sort, "new")?;
        let group = self.placement.objects[object].group;
        self.expect("a majority founds a group", |run| {
            run.registry().origins.contains_key(&group_id(group))
        })?;
        Ok((group, servers))
    }

    /// A founder is destroyed at any time before the absent server has joined the group, or soon after.
    pub(super) fn loss_during_creation(&mut self) -> Checked {
        let sorts = [Sort::Collection, Sort::Shard, Sort::Topic];
        let sort = *self.rng.pick(&sorts).expect("there are sorts");
        let (group, servers) = self.create_in_outage(sort)?;
        if self.rng.chance(500) {
            self.expect_writes(&[group])?;
        }
        if self.rng.chance(500) {
            self.heal();
            self.start(servers[0])?;
            self.pass_up_to(3 * SECOND)?;
        }
        self.destroy(servers[1]);
        self.pass_up_to(NOTICED)?;
        self.heal();
        self.start(servers[0])?;
        self.add(Kind::Sound)?;
        self.expect_health()
    }

    /// The absent server takes its seat, stores a write beside one founder, and loses its disk. The other
    /// founder lacks that write, and must not lead with the blank server's vote.
    pub(super) fn wiped_latecomer(&mut self) -> Checked {
        let (group, servers) = self.create_in_outage(Sort::Collection)?;
        let [late, stale, current] = servers[..] else {
            unreachable!("there are three copies");
        };
        self.heal();
        self.start(late)?;
        self.expect("a late server gets its vote", |run| run.is_whole(group))?;
        self.groups[group].network.isolate(&[stale]);
        self.groups[group].refresh_links();
        self.pass(NOTICED)?;
        self.expect_writes(&[group])?;
        self.wipe(late);
        self.groups[group].network.isolate(&[current]);
        self.groups[group].refresh_links();
        self.start(late)?;
        self.pass(4 * NOTICED)?;
        self.heal();
        self.expect_health()
    }

    /// Both founders lose their copies of a group that nobody has written to, so only an operator can help.
    pub(super) fn stillborn_object(&mut self) -> Checked {
        let (group, servers) = self.create_in_outage(Sort::Collection)?;
        self.load = 0;
        for &id in &servers[1..] {
            self.crash(id);
            self.groups[group].wipe(id);
        }
        self.heal();
        servers.iter().try_for_each(|id| self.start(*id))?;
        self.pass(60 * SECOND)
    }
}
