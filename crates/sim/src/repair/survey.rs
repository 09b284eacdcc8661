//! Compiles a server's report from what its own cores tell it, as the library's survey does.

use {
    super::{
        GROUPS, PROGRAM, Run, TOPIC,
        server::{Kind, digest, group_id},
    },
    crate::{
        node::Node,
        queue::{Nanos, SECOND},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Core, Member, RoleName, Standing},
    mosaik_state::cluster::planner::Report,
};

/// How long a server takes to notice that its disk hangs.
pub(super) const HANG_NOTICED: Nanos = 5 * SECOND;

/// What one group adds to the report.
#[derive(Clone, Copy, Default)]
pub(super) struct Facts {
    leader: Option<Member>,
    is_settled: bool,
    pub(super) is_online: bool,
    pub(super) is_copied: bool,
    is_behind: bool,
    pub(super) is_moving: bool,
    pub(super) is_voting: bool,
    pub(super) is_weak: bool,
    pub(super) has_recovery: bool,
}

impl Facts {
    /// The facts of a group that the server has yet to open.
    pub(super) const UNOPENED: Self = Self {
        leader: None,
        is_settled: false,
        is_online: false,
        is_copied: false,
        is_behind: true,
        is_moving: false,
        is_voting: false,
        is_weak: false,
        has_recovery: false,
    };
}

impl Run {
    pub(super) fn look(&mut self, id: usize) {
        let process = self.process(id);
        self.process_mut(id).facts = GROUPS.map(|group| {
            let core = self.groups[group].nodes[id].core.as_ref();
            core.map_or_else(Facts::default, |core| {
                self.facts(
                    id,
                    group,
                    core,
                    process.facts[group],
                    &process.replica.steered,
                )
            })
        });
        self.look_at_members(id);
    }

    pub(super) fn facts(
        &self,
        id: usize,
        group: usize,
        core: &Core,
        before: Facts,
        keepers: &[Digest],
    ) -> Facts {
        let (state, status) = (&self.process(id).replica.state, core.status());
        let has_history = !status.commit.is_zero();
        if !has_history && !state.origins.contains_key(&group_id(group)) {
            return Facts::default();
        }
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
        let is_copied = is_online
            && has_recovery
            && (group != TOPIC || self.has_items(id))
            && self.has_objects(id, group);
        let has_keepers = voters.len() == keepers.len()
            && voters
                .iter()
                .all(|voter| keepers.contains(&Digest::from_bytes(voter.peer.0)));
        let is_confirmed = before.is_copied && !before.is_moving && !before.is_weak
            || status.strength.is_some_and(|strength| {
                strength.spare as usize >= keepers.len().saturating_sub(1) / 2
            });
        let live = voters.iter().filter(|voter| {
            **voter == status.me || self.groups[group].links.is_up(id, Node::of_key(voter.peer))
        });
        Facts {
            leader: status.leader,
            is_settled,
            is_online,
            is_copied,
            is_behind: !is_copied,
            is_moving: !has_keepers
                || status.membership.replacement().is_some()
                || status.membership_index > status.commit
                || core.lost_voters().next().is_some(),
            is_voting: has_history
                && (voters.contains(&status.me)
                    || before.is_voting
                        && (status.membership.replacement().is_some()
                            || status.membership_index > status.commit)),
            is_weak: status.role == RoleName::Leader
                && (!is_confirmed
                    || !core.stuck_voters().is_empty()
                    || live.count() < keepers.len()),
            has_recovery,
        }
    }

    pub(super) fn report(&self, id: usize) -> Report {
        let (server, process) = (&self.servers[id], self.process(id));
        let (keepers, recoveries) = (
            &process.replica.steered[..],
            &process.replica.state.directory.recoveries,
        );
        let facts = || process.facts.iter().chain(process.members.unplaced_facts());
        let count = |holds: fn(&&Facts) -> bool| facts().filter(holds).count() as u32;
        let groups = self.groups.iter().enumerate();
        let stalls = groups
            .filter(|(group, _)| !process.members.is_placed(*group))
            .filter_map(|(_, group)| group.nodes[id].core.as_ref()?.stall());
        let awaited = stalls
            .flat_map(|stall| &stall.missing)
            .map(|voter| Digest::from_bytes(voter.peer.0));
        let is_unrecovered = |group: &usize| {
            recoveries.contains_key(&group_id(*group)) && !process.facts[*group].has_recovery
        };
        Report {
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
            copied: count(|facts| facts.is_copied),
            behind: count(|facts| facts.is_behind),
            moving: count(|facts| facts.is_moving),
            voting: count(|facts| facts.is_voting),
            weak: count(|facts| facts.is_weak),
            unrecovered: GROUPS.into_iter().filter(is_unrecovered).count() as u32,
            awaited: awaited.filter(|voter| keepers.contains(voter)).collect(),
            location: server.location.clone(),
            tags: server.tag.map(Digest::from).into_iter().collect(),
            placed: process.members.counts(id),
            unplaced: process.planning.unplaced.clone(),
        }
    }
}
