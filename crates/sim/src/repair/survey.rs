//! Compiles a server's report from what its own cores tell it, with the rules that the library uses.

use {
    super::{
        GROUPS, PROGRAM, Run, TOPIC,
        server::{Kind, digest, group_id, servers_of},
    },
    crate::{
        node::Node,
        queue::{Nanos, SECOND},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Core, Member, RoleName, Standing},
    mosaik_state::cluster::planner::{Facts, Record, Report, Sighting, Support},
};

/// How long a server takes to notice that its disk hangs.
pub(super) const HANG_NOTICED: Nanos = 5 * SECOND;

/// What a server knows about its member of one group.
#[derive(Clone, Default)]
pub(super) struct Surveyed {
    leader: Option<Member>,
    is_settled: bool,
    pub(super) is_online: bool,
    pub(super) has_recovery: bool,
    pub(super) facts: Facts,
}

impl Surveyed {
    /// Stands for a group that the server has yet to open.
    pub(super) fn unopened() -> Self {
        Self {
            facts: Facts::missing(),
            ..Self::default()
        }
    }
}

impl Run {
    pub(super) fn look(&mut self, id: usize) {
        let process = self.process(id);
        self.process_mut(id).surveyed = GROUPS.map(|group| {
            let core = self.groups[group].nodes[id].core.as_ref();
            core.map_or_else(Surveyed::default, |core| {
                self.survey(
                    id,
                    group,
                    core,
                    &process.surveyed[group],
                    &process.replica.steered,
                )
            })
        });
        self.look_at_members(id);
    }

    pub(super) fn survey(
        &self,
        id: usize,
        group: usize,
        core: &Core,
        before: &Surveyed,
        keepers: &[Digest],
    ) -> Surveyed {
        let (state, status) = (&self.process(id).replica.state, core.status());
        let has_history = !status.commit.is_zero();
        let (standing, voters) = (
            status.membership.standing(&status.me),
            status.membership.voters(),
        );
        let is_settled = before.is_settled
            || status
                .strength
                .zip(standing)
                .is_some_and(|(strength, standing)| {
                    strength.whole && !(strength.open && standing == Standing::Learner)
                });
        let has_caught_up = is_settled
            && has_history
            && standing.is_some()
            && !status.suspended
            && status.emitted == status.commit;
        let is_online = status.leader.is_some()
            && (has_caught_up || before.is_online && before.leader == status.leader);
        let has_recovery = has_history && status.term.epoch() >= state.recoveries(&group_id(group));
        let live = voters.iter().filter(|voter| {
            **voter == status.me || self.groups[group].links.is_up(id, Node::of_key(voter.peer))
        });
        let member = Sighting {
            has_history,
            waits_for_client: false,
            is_online,
            is_changing_leader: false,
            has_recovery,
            has_items: (group != TOPIC || self.has_items(id)) && self.has_objects(id, group),
            voters: servers_of(voters),
            is_voter: voters.contains(&status.me),
            is_changing_voters: status.membership.replacement().is_some()
                || status.membership_index > status.commit,
            has_lost_voters: core.lost_voters().next().is_some(),
            support: (status.role == RoleName::Leader).then(|| Support {
                live_voters: live.count(),
                can_lose: status.strength.map(|strength| strength.spare),
                has_stuck_voter: !core.stuck_voters().is_empty(),
            }),
            stall: core.stall().map(|stall| servers_of(&stall.missing)),
        };
        let started_at = Self::wall_clock_at(self.process(id).started_at);
        let record = Record::of(state, &group_id(group), started_at, self.wall_clock());
        Surveyed {
            leader: status.leader,
            is_settled,
            is_online,
            has_recovery,
            facts: Facts::of(member, record, keepers, &before.facts),
        }
    }

    pub(super) fn report(&self, id: usize) -> Report {
        let (server, process) = (&self.servers[id], self.process(id));
        let (keepers, recoveries) = (
            &process.replica.steered[..],
            &process.replica.state.directory.recoveries,
        );
        let is_unrecovered = |group: &usize| {
            recoveries.contains_key(&group_id(*group)) && !process.surveyed[*group].has_recovery
        };
        let mut report = Report {
            keepers: keepers.to_vec(),
            reaches: (0..self.servers.len())
                .filter(|other| self.is_linked(id, *other))
                .map(digest)
                .collect(),
            programs: server
                .kind
                .opens(PROGRAM)
                .then(|| group_id(PROGRAM))
                .into_iter()
                .collect(),
            keeps_objects: server.kind.opens(TOPIC),
            objection: (server.kind == Kind::Stray).then(|| "it has no ticket".to_owned()),
            is_disputed: process.replica.is_disputed(),
            is_newcomer: process.started_blank && !process.is_ready,
            is_stopping: process.signalled_at.is_some(),
            is_broken: server
                .hung_at
                .is_some_and(|at| at + HANG_NOTICED <= self.now()),
            is_full: server.is_full(),
            used_bytes: server.used_bytes(),
            free_bytes: Some(server.free_bytes()),
            unrecovered: GROUPS.into_iter().filter(is_unrecovered).count() as u32,
            location: server.location.clone(),
            tags: server.tag.map(Digest::from).into_iter().collect(),
            placed: process.members.counts(id),
            unplaced: process.planning.unplaced.clone(),
            ..Report::default()
        };
        for group in &process.surveyed {
            report.add(&group.facts);
        }
        process.members.add_unplaced(&mut report);
        report
    }
}
