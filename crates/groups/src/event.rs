//! Group events.

use {
    super::{
        error::Halted,
        index::{Index, Term},
        stall::Stall,
    },
    iroh::endpoint::ApplicationClose,
    mosaik_peers::util::PeerId,
    mosaik_primitives::Digest,
};

/// Which node refused a bond, the authenticated connection between two members of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// This node refused the peer.
    Local,
    /// The peer refused this node.
    Peer,
}

/// A setting on which two nodes with the same group key disagree. It puts them in different groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mismatch {
    /// The settings of [`ConsensusConfig`](super::ConsensusConfig) that all members must share.
    Consensus,
    /// The two nodes' state machines have different signatures.
    StateMachine,
    /// The two nodes' `StateSync` implementations have different signatures.
    StateSync,
    /// The two nodes require different ticket validators.
    TicketValidators,
}

/// An event in a group, as observed by this node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// This node and a peer have proven to each other that they belong to the group.
    Bonded(PeerId),
    /// A bond (a connection to another member of the group) has ended.
    Unbonded {
        /// The peer at the other end.
        peer: PeerId,
        /// Why the connection to the peer ended.
        reason: ApplicationClose,
    },
    /// A bond (a connection to another member) was refused. The node retries at growing intervals.
    Refused {
        /// The peer that this node refused or was refused by.
        peer: PeerId,
        /// The reason that the refusing node gave.
        reason: ApplicationClose,
        /// Which side refused.
        by: Side,
    },
    /// A peer has the group's key but other settings. It is therefore in another group, and will
    /// never be a member of this one.
    Mismatch {
        /// The peer whose settings differ from this node's.
        peer: PeerId,
        /// The settings that differ.
        differs: Vec<Mismatch>,
    },
    /// The leader or the term has changed, or the leader has been lost.
    Leader {
        /// The leader, if this node knows one.
        leader: Option<PeerId>,
        /// The current term.
        term: Term,
    },
    /// The members or their roles have changed.
    Membership,
    /// This member now follows the given lineage: a history of the group that begins when the group
    /// is bootstrapped or [continued](Event::Continued).
    Lineage(Digest),
    /// Two forks of the group merged and this side lost. Its state is rebuilt from the winner's.
    Merged {
        /// The lineage (history of the group) that lost the merge, and that this member left.
        from: Digest,
        /// The lineage (history of the group) that this member joined.
        into: Digest,
        /// The number of commands that were committed in the lineage that this member left.
        commands: Index,
        /// How many of `commands` were proposed again to the side that won the merge.
        resubmitted: u64,
        /// How many of `commands` were lost in the merge. Conflicting writes to a collection are
        /// reported later, as [`Event::Displaced`].
        dropped: u64,
    },
    /// A merge could not carry over some writes to a collection, because they conflict with the
    /// winning side. Members of both sides report this. See
    /// `Displaced`.
    Displaced {
        /// The number of writes that were not carried over since the previous `Displaced` event.
        writes: u64,
    },
    /// The group continues in a new lineage (Raft history), and this member keeps its state.
    /// This happens when voters have exited, the last leader of a two-voter group continues
    /// alone, the winning side of a merge has disappeared, or
    /// [`Group::recover`](super::Group::recover) is called.
    Continued {
        /// The lineage that this member left.
        from: Digest,
        /// The new lineage, which begins where this member's log of the old one ended.
        into: Digest,
    },
    /// The group has forked and the sides cannot merge, because the merge policy forbids it or both
    /// have compacted their logs. To resolve this, let the nodes of one side join with
    /// [`MergePolicy::Discard`](super::MergePolicy::Discard).
    ///
    /// Also reported if one side was restored from a backup, see [`Stall::restore_conflict`].
    Apart(Digest),
    /// The group cannot continue. Reported again if the cause changes.
    Stalled(Stall),
    /// The group is no longer stalled.
    Resumed,
    /// The other members have removed this one. It asks to be admitted again.
    Removed,
    /// A member without a writer ticket tried to write, vote or lead, and was ignored. Reported
    /// once per connection to that member.
    NotAllowed(PeerId),
    /// A peer violated the protocol and was disconnected.
    Violation {
        /// The peer that violated the protocol.
        peer: PeerId,
        /// A description of the violation.
        what: String,
    },
    /// A peer's state differs from this member's after both applied the command at `index`.
    /// Collections always compare their states, and other groups do if
    /// [`ConsensusConfig::digest_interval`] is set.
    ///
    /// [`ConsensusConfig::digest_interval`]: super::ConsensusConfig::digest_interval
    Diverged {
        /// The peer whose state differs from this member's.
        peer: PeerId,
        /// The index of the command.
        index: Index,
    },
    /// Every member skipped a command, because the state machine panicked while applying it or
    /// because the release `07a21ce` encoded it in a form that no member can decode.
    Quarantined {
        /// The index of the skipped command, or of the last one if several were skipped together.
        index: Index,
        /// The panic message, or the reason why the commands cannot be decoded.
        message: String,
    },
    /// The group has stopped on this node.
    Halted(Halted),
    /// This node has left the group.
    Left,
}
