//! A member's observable status.

use super::{
    core::{Core, Role},
    ids::{Index, Lineage, LogIndex, Member, Position, Term},
    membership::Membership,
    message::Strength,
};

/// A member's current role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum RoleName {
    /// The member has not yet joined or bootstrapped a group, so it has no lineage.
    Fresh,
    /// Follows a leader or waits for one. Includes learners and observers.
    Follower,
    /// The member is asking whether it could win an election (pre-vote) before it starts one.
    PreCandidate,
    /// The member is asking for votes, to become leader or to bootstrap a group.
    Candidate,
    /// Leads the group.
    Leader,
    /// The member's side lost a merge, and it is resubmitting its commands to the winning side.
    Retired,
    /// Has stopped permanently.
    Stopped,
}

/// A member's view of itself and its group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// This member.
    pub me: Member,
    /// The lineage that the member belongs to, which distinguishes forks of the same group. It is
    /// [`Lineage::NONE`] until the member has joined one.
    pub lineage: Lineage,
    /// The current role.
    pub role: RoleName,
    /// The current term.
    pub term: Term,
    /// The candidate voted for in the current term.
    pub vote: Option<Member>,
    /// The current leader, which may be this member.
    pub leader: Option<Member>,
    /// The last entry of the log.
    pub last: Position,
    /// The number of commands in the log, committed or not.
    pub last_command: Index,
    /// The last persisted entry.
    pub durable: LogIndex,
    /// The last entry known to be committed.
    pub commit: LogIndex,
    /// The number of commands known to be committed.
    pub committed: Index,
    /// The last committed entry that the core has handed to its caller to apply.
    pub emitted: LogIndex,
    /// The last entry reported as applied.
    pub applied: LogIndex,
    /// The last entry removed by compaction.
    pub base: LogIndex,
    /// The latest membership in the log.
    pub membership: Membership,
    /// The log index at which `membership` took effect.
    pub membership_index: LogIndex,
    /// Whether the log ends in a seal, the final entry of a lineage that has lost a merge.
    pub sealed: bool,
    /// Whether commands are held back even if there is a leader. This happens after a recovery,
    /// until the other members have joined. It also happens while a group that was restored
    /// from a backup and the original group both have a leader.
    pub suspended: bool,
    /// Whether this member is quiescent, so that it neither sends nor expects heartbeats.
    pub quiet: bool,
    /// The group's fault tolerance, as the leader sees it. On a follower, `None` until the current
    /// leader has reported it twice, because the first report may be stale.
    pub strength: Option<Strength>,
}

impl Core {
    /// Returns this member's current role.
    pub fn role(&self) -> RoleName {
        match &self.role {
            Role::Fresh(_) => RoleName::Fresh,
            Role::Follower => RoleName::Follower,
            Role::Candidate(candidate) if candidate.is_pre() => RoleName::PreCandidate,
            Role::Candidate(_) => RoleName::Candidate,
            Role::Leader(_) => RoleName::Leader,
            Role::Retired(_) => RoleName::Retired,
            Role::Stopped => RoleName::Stopped,
        }
    }

    fn strength(&self) -> Option<Strength> {
        if let Role::Leader(leader) = &self.role {
            return Some(leader.strength);
        }
        self.following.trusted_strength()
    }

    /// Returns whether this member's store has confirmed no write for a death timeout.
    pub fn is_store_stuck(&self) -> bool {
        self.storing.stuck_for(self.now) > self.config.death_timeout()
    }

    /// On the leader, returns the other voters that are linked, but have stored none of the entries
    /// that they lack for a death timeout.
    pub fn stuck_voters(&self) -> Vec<Member> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let voters = self.log.membership().voters().iter();
        let stuck = voters.filter(|voter| {
            leader.stuck_for(voter, &self.storing, self.now) > self.config.death_timeout()
                && self.links.contains(&voter.peer)
        });
        stuck.copied().collect()
    }

    /// Returns the lineage with which this member's history was founded. Recoveries and restores keep it.
    pub fn origin(&self) -> Lineage {
        self.storing.hard().history.ancestry.root_of(self.lineage())
    }

    /// Returns whether this member leads.
    pub fn is_leader(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns this member's full status. Clones the membership.
    pub fn status(&self) -> Status {
        let hard = self.storing.hard();
        let end = self.log.end();
        Status {
            me: hard.member,
            lineage: hard.lineage,
            role: self.role(),
            term: hard.term,
            vote: hard.vote,
            leader: self.following.leader,
            last: end.at,
            last_command: end.commands,
            durable: self.storing.durable(),
            commit: self.commit,
            committed: self.committed_commands(),
            emitted: self.applying.emitted(),
            applied: self.applying.applied(),
            base: self.log.base().at.index,
            membership: self.log.membership().clone(),
            membership_index: self.log.membership_index(),
            sealed: self.seal_in_log().is_some(),
            suspended: self.lineages.is_suspended(),
            quiet: match &self.role {
                Role::Leader(leader) => leader.quiet,
                _ => self.following.quiet,
            },
            strength: self.strength(),
        }
    }
}
