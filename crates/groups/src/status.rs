//! [`GroupStatus`]: how a member sees itself and its group.

use {
    super::{
        error::Halted,
        index::{Index, Term},
        stall::Stall,
    },
    mosaik_peers::util::{
        PeerId,
        inspection::{problem_kind, report::Problem},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{self, Member},
};

/// What a member is doing at the moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Role {
    /// Looks for other members: the group has not formed yet, or this member has not found it.
    #[default]
    Joining,
    /// Follows a leader, or waits for one.
    Follower,
    /// Stands for election.
    Candidate,
    /// Leads the group.
    Leader,
    /// The member's fork of the group is merging into another fork, to which it sends its commands.
    Merging,
    /// Has stopped, or has left the group.
    Stopped,
}

impl Role {
    /// Returns the name that reports and the tool show.
    #[doc(hidden)]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Merging => "merging",
            Self::Stopped => "stopped",
        }
    }
}

impl From<consensus::RoleName> for Role {
    fn from(role: consensus::RoleName) -> Self {
        use consensus::RoleName;
        match role {
            RoleName::Fresh => Self::Joining,
            RoleName::PreCandidate | RoleName::Candidate => Self::Candidate,
            RoleName::Leader => Self::Leader,
            RoleName::Retired => Self::Merging,
            RoleName::Stopped => Self::Stopped,
            _ => Self::Follower,
        }
    }
}

/// A member's part in elections and commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// Counts towards majorities.
    Voter,
    /// Is catching up, or is on standby because the group has its maximum number of voters.
    Learner,
    /// Only replicates commands and answers queries.
    Observer,
}

impl From<consensus::Standing> for Standing {
    fn from(standing: consensus::Standing) -> Self {
        match standing {
            consensus::Standing::Voter => Self::Voter,
            consensus::Standing::Learner => Self::Learner,
            consensus::Standing::Observer => Self::Observer,
        }
    }
}

/// A member, as recorded in the group's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// The id of the node that runs this member.
    pub peer: PeerId,
    /// Distinguishes successive memberships of the same node. The node gets a new incarnation
    /// number whenever it starts with an empty log or with a log restored from a copy.
    pub incarnation: u64,
    /// Whether the member votes in elections and counts towards commits.
    pub standing: Standing,
}

/// How a member sees itself and its group, as of the latest change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupStatus {
    /// What this member is doing.
    pub role: Role,
    /// This member's incarnation, see [`GroupMember::incarnation`].
    pub incarnation: u64,
    /// Identifies the Raft history that this member follows. A group that is founded more than once
    /// has a separate history each time. `None` until the member has found the group.
    pub lineage: Option<Digest>,
    /// This member's current term.
    pub term: Term,
    /// The leader that this member follows, or itself if it leads.
    pub leader: Option<PeerId>,
    /// The number of commands in this member's log, committed or not.
    pub last: Index,
    /// The number of commands that this member knows to be committed.
    pub committed: Index,
    /// Number of entries in this member's log, including those that carry no command, such as
    /// membership changes. Entries that have been compacted away do not count;
    /// [`StateSync`](super::StateSync) says when logs are compacted.
    pub log_entries: u64,
    /// Number of commands covered by the latest snapshot. Zero if there is none.
    pub snapshot: Index,
    /// The members, voters first.
    pub members: Vec<GroupMember>,
    /// How many more voter failures the group is sure to survive, according to the leader. `None`
    /// while there is no leader, and for a moment after one is elected.
    pub can_lose: Option<u32>,
    /// Whether the group is idle and has stopped sending heartbeats.
    pub quiet: bool,
    /// Why the group cannot continue, if it has been without a majority for a few seconds or this
    /// node's disk is full.
    pub stall: Option<Stall>,
    /// A member that rejected this node's tickets. Set only while no member admits this node. While
    /// it is set, commands and strong queries fail with `NotAllowed`.
    pub refused_by: Option<PeerId>,
    /// What needs an operator's attention although the group may be committing, such as a fork or
    /// replicas that differ. Reports list the same problems.
    pub problems: Vec<Problem>,
    /// Whether the entry that set this membership is committed.
    #[doc(hidden)]
    pub is_membership_committed: bool,
    /// Whether a voter is being replaced, so that the earlier voters still need a majority too.
    #[doc(hidden)]
    pub is_joint: bool,
    /// Index of the log entry that set this membership.
    #[doc(hidden)]
    pub membership_index: u64,
    /// The last committed log entry. `durable_index` is the last one that this member has stored.
    #[doc(hidden)]
    pub commit_index: u64,
    #[doc(hidden)]
    pub durable_index: u64,
    /// The last log entry that has been compacted away.
    #[doc(hidden)]
    pub base_index: u64,
    /// The first of the lineages that `lineage` continues.
    #[doc(hidden)]
    pub root: Digest,
    /// Voters that have rejoined as new members after losing their data.
    #[doc(hidden)]
    pub lost_voters: Vec<PeerId>,
    /// Why the group has stopped on this node, if it has. With [`Halted::CannotStartOver`], only
    /// the state machine has stopped, and the member still takes part in the group.
    pub halted: Option<Halted>,
}

impl GroupStatus {
    /// The members that count towards majorities.
    pub fn voters(&self) -> impl Iterator<Item = &GroupMember> {
        self.of(Standing::Voter)
    }

    /// Returns why this member may be unable to serve clients, if it knows. The text is for those
    /// clients, so it never has a panic's message.
    #[doc(hidden)]
    pub fn obstacle(&self) -> Option<String> {
        let mut errors = self.problems.iter().filter(|problem| problem.is_error);
        let error = errors.find(|problem| problem.kind != problem_kind::RESTORED_MACHINE);
        let (halted, stall) = (self.halted.as_ref(), self.stall.as_ref());
        halted
            .map(Halted::summary)
            .or(stall.map(ToString::to_string))
            .or(error.map(|problem| problem.detail.clone()))
    }

    /// Returns the first problem of the given kind.
    #[doc(hidden)]
    pub fn problem(&self, kind: &str) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.kind == kind)
    }

    /// The members with this standing.
    pub fn of(&self, standing: Standing) -> impl Iterator<Item = &GroupMember> {
        self.members
            .iter()
            .filter(move |member| member.standing == standing)
    }
}

/// Returns the member's peer id, or `None` if its key is invalid. An authenticated peer always has
/// a valid key.
pub(crate) fn peer_id(member: &Member) -> Option<PeerId> {
    PeerId::from_bytes(&member.peer.0).ok()
}

pub(crate) fn members(membership: &consensus::Membership) -> Vec<GroupMember> {
    membership
        .members()
        .filter_map(|(member, standing)| {
            Some(GroupMember {
                peer: peer_id(member)?,
                incarnation: member.incarnation,
                standing: standing.into(),
            })
        })
        .collect()
}

/// Returns whether this member is waiting for enough nodes to form a new group. If it has seen a
/// stall or a peer has refused it, the group already exists and more nodes would not help.
pub fn is_forming(status: &GroupStatus) -> bool {
    status.role == Role::Joining && status.stall.is_none() && status.refused_by.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn existing_group_is_not_reported_as_forming() {
        let mut status = GroupStatus::default();
        assert!(is_forming(&status));
        status.refused_by = Some(iroh::SecretKey::from_bytes(&[1; 32]).public());
        assert!(!is_forming(&status));
        (status.refused_by, status.role) = (None, Role::Candidate);
        assert!(!is_forming(&status));
    }
}
