//! Shows a member's status, leadership and events to the program.

use {
    super::{io::Io, member::Member, membership::holders::holds_state},
    crate::{
        cursor::Cursor,
        status::{self, GroupStatus},
        when::Leadership,
    },
    mosaik_peers::util::PeerId,
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{self, RoleName, Standing, Status},
};

/// What a member remembers from one publication of its status to the next.
pub(super) struct Published {
    /// The last known leader and its cached peer id.
    leader: Option<(consensus::Member, PeerId)>,
    /// This member's incarnation number when [`is_role_settled`] last returned `true`. The
    /// member goes online only if that is still its incarnation.
    settled: Option<u64>,
    /// How many voter failures the group tolerated, if voters that are only late do not count as
    /// failed.
    tolerated: Option<u32>,
}

impl Published {
    pub(super) fn new(status: &Status) -> Self {
        let returns = status.membership.standing(&status.me).is_some();
        Self {
            leader: None,
            tolerated: None,
            settled: returns.then_some(status.me.incarnation),
        }
    }

    /// Returns the leader's id, which is cached because deriving it from a key is expensive.
    fn leader_of(&mut self, status: &Status) -> Option<PeerId> {
        let leader = status.leader?;
        match self.leader {
            Some((known, peer)) if known == leader => Some(peer),
            _ => {
                let peer = status::peer_id(&leader)?;
                self.leader = Some((leader, peer));
                Some(peer)
            }
        }
    }
}

impl Member {
    pub(super) fn publish(&mut self, io: &mut Io) {
        let status = self.core.status();
        let leader = self.published.leader_of(&status);
        self.set_holding(holds_state(&status), io);
        self.review_origin(&status, io);
        self.review_stall(io);
        if is_role_settled(&status) {
            self.published.settled = Some(status.me.incarnation);
        }
        let settled = self.published.settled == Some(status.me.incarnation);
        let can_lose = status.strength.map(|strength| strength.spare);
        self.log_fault_tolerance(can_lose, &status);
        let leadership = Leadership {
            leader,
            term: status.term.into(),
            online: settled && !self.log.is_stateless() && is_online(&status),
            can_lose,
        };
        let log = Cursor::new(status.last.term.into(), status.last_command.into());
        self.log.pace_non_voters(&status);
        // Update the status first, so that woken tasks see it.
        self.publish_status(&status, leader);
        self.review_health(&status, io.now);
        self.review_fitness(&status, io.now);
        self.shared.leadership.send_if_modified(|shown| {
            // Stay online while the leader is unchanged, even if this member lags briefly.
            let stays = !self.log.is_stateless()
                && shown.online
                && leadership.leader == shown.leader
                && leader.is_some();
            let online = leadership.online || stays;
            let next = Leadership {
                online,
                ..leadership
            };
            std::mem::replace(shown, next) != next
        });
        self.shared
            .progress
            .send_if_modified(|shown| std::mem::replace(&mut shown.log, log) != log);
        self.emit_events();
    }

    /// On the leader, logs changes in how many voter failures the group tolerates.
    fn log_fault_tolerance(&mut self, can_lose: Option<u32>, status: &Status) {
        let can_lose = can_lose.map(|spare| self.with_late_voters(spare, status));
        let before = std::mem::replace(&mut self.published.tolerated, can_lose);
        let Some(losses) = can_lose.filter(|_| status.role == RoleName::Leader) else {
            return;
        };
        let (group, voters) = (self.config.group_id(), status.membership.voters().len());
        // Under keepers, only the registry warns, so that a keeper that is down is reported once.
        let should_warn = self.shared.kept.is_none() || self.config.is_registry();
        if should_warn && before.is_some_and(|before| losses < before) {
            warn!(
                ?group,
                voters, losses, "the group can survive fewer voter failures than before"
            );
        } else if before != can_lose {
            info!(
                ?group,
                voters, losses, "the group can survive this many voter failures"
            );
        }
    }

    /// Returns how many voters may fail, counting late but connected voters as working. The core's
    /// figure, `spare`, drops whenever a busy voter answers one heartbeat late.
    fn with_late_voters(&self, spare: u32, status: &Status) -> u32 {
        let (voters, quorum) = (status.membership.voters(), status.membership.quorum());
        if spare as usize + quorum >= voters.len() {
            return spare;
        }
        let stuck = self.core.stuck_voters();
        let working = voters.iter().filter(|voter| {
            (**voter == status.me || self.is_connected_voter(&voter.peer)) && !stuck.contains(voter)
        });
        spare.max(working.count().saturating_sub(quorum) as u32)
    }

    /// Returns whether a voter is bonded with this member, and has not come back without its data.
    pub(super) fn is_connected_voter(&self, peer: &consensus::PeerKey) -> bool {
        self.membership.up(peer).is_some() && self.core.lost_voters().all(|lost| lost.peer != *peer)
    }

    pub(super) fn emit_events(&mut self) {
        for event in self.events.drain(..) {
            self.shared.notify(event);
        }
    }

    fn publish_status(&self, status: &Status, leader: Option<PeerId>) {
        let log_entries = status.last.index.distance(status.base);
        self.shared.metrics.log_entries.set(log_entries as f64);
        let mut shown = self.shared.status.lock();
        let members = if shown.membership_index == status.membership_index.0
            && shown.lineage.map(|id| *id.as_bytes()) == Some(status.lineage.0)
        {
            std::mem::take(&mut shown.members)
        } else {
            let metrics = &self.shared.metrics;
            let voters = status.membership.voters().len();
            metrics.voters.set(voters as f64);
            metrics.committee.set(status.membership.len() as f64);
            metrics
                .non_voters
                .set((status.membership.len() - voters) as f64);
            status::members(&status.membership)
        };
        *shown = GroupStatus {
            role: status.role.into(),
            incarnation: status.me.incarnation,
            lineage: (!status.lineage.is_none()).then(|| Digest::from_bytes(status.lineage.0)),
            term: status.term.into(),
            leader,
            last: status.last_command.into(),
            committed: status.committed.into(),
            log_entries,
            snapshot: self.log.compaction.snapshot().into(),
            members,
            can_lose: status.strength.map(|strength| strength.spare),
            membership_index: status.membership_index.0,
            is_membership_committed: status.membership_index <= status.commit,
            is_joint: status.membership.replacement().is_some(),
            commit_index: status.commit.0,
            durable_index: status.durable.0,
            base_index: status.base.0,
            root: Digest::from_bytes(self.core.origin().0),
            refused_by: shown.refused_by,
            problems: std::mem::take(&mut shown.problems),
            lost_voters: self
                .core
                .lost_voters()
                .filter_map(status::peer_id)
                .collect(),
            quiet: status.quiet,
            stall: shown.stall.take(),
            halted: shown.halted.take(),
        };
    }
}

/// Returns whether a newly joined member has reached its final role. Every voter must be
/// responsive or already considered dead, and if this member is a learner, there must be no
/// vacancy that it is about to fill.
fn is_role_settled(status: &Status) -> bool {
    let standing = status.membership.standing(&status.me);
    status.strength.is_some_and(|strength| match standing {
        Some(Standing::Voter | Standing::Observer) => strength.whole,
        Some(Standing::Learner) => strength.whole && !strength.open,
        None => false,
    })
}

/// Returns whether a leader recognizes this member and all entries known to be committed have been
/// sent to the applier.
fn is_online(status: &Status) -> bool {
    let works = matches!(status.role, RoleName::Leader | RoleName::Follower);
    works
        && status.leader.is_some()
        && !status.suspended
        && status.membership.standing(&status.me).is_some()
        && !status.commit.is_zero()
        && status.emitted == status.commit
}
