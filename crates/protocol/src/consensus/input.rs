//! The inputs and outputs of the consensus core.
//!
//! The driver's contract:
//!
//! - Pass [`Input`]s one at a time, and execute the outputs in order.
//! - Send messages immediately. The core holds a message back until the writes that it depends on
//!   are persisted.
//! - Execute [`Output::Persist`] in order and confirm it with [`Input::Persisted`]. Confirming the
//!   latest token is enough. A crash may leave any prefix of the writes. If a write fails, do not
//!   retry it: report [`Input::StorageFailed`], which stops the member.
//! - Send [`Input::Tick`] at `Core::next_deadline`. Early and late ticks are harmless.
//! - Inputs about connections and discovery speed up formation and elections, but never affect
//!   quorums.

use {
    super::{
        entry::Entry,
        ids::{Index, Lineage, LogIndex, Member, PeerKey, Position, Term, Token},
        lineage::{guarded::Permit, leaderless::Stall},
        membership::{Membership, Preference},
        message::Message,
        profile::ProcessId,
        state::SnapshotMeta,
    },
    bytes::Bytes,
    mosaik_primitives::time::UnixMillis,
};

/// A driver-chosen id, returned with the proposal's outcome. Must be unique among pending
/// proposals.
pub type ProposalId = u64;
/// A driver-chosen id, returned with the strong read's outcome.
pub type ReadId = u64;

/// Commands that are applied consecutively or not at all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The id under which the outcome is reported.
    pub id: ProposalId,
    /// The commands; at least one.
    pub commands: Vec<Bytes>,
}

/// An input from the driver to the core.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Time has passed.
    Tick,
    /// The current wall-clock time, used only to timestamp commands. Send it at startup and
    /// periodically afterwards.
    Clock(UnixMillis),
    /// A message arrived. The driver must have authenticated its sender.
    Receive(Message),
    /// All writes up to and including the `Output::Persist` with this token are stored.
    Persisted(Token),
    /// The store has failed; the member stops.
    StorageFailed,
    /// Proposes commands for replication. Proposals in the same list are batched into a log entry.
    Propose(Vec<Proposal>),
    /// Requests a strong (linearizable) read. The core answers with `Output::Read`.
    Read(ReadId),
    /// The state machine has applied the log up to here.
    Applied(LogIndex),
    /// The response to one [`Output::Fetch`]: consecutive entries starting at `from`, or no entries
    /// if the store does not hold `from`.
    Fetched {
        /// The requested start index.
        from: LogIndex,
        /// The entries that were read.
        entries: Vec<Entry>,
    },
    /// The driver has durably stored a snapshot, whose metadata it got from `Core::snapshot_meta`.
    /// The log may be compacted up to `upto`, which must not exceed the snapshot's last index.
    SnapshotTaken {
        /// What the snapshot covers.
        meta: SnapshotMeta,
        /// The last entry that may be discarded.
        upto: LogIndex,
    },
    /// The snapshot requested by [`Output::FetchSnapshot`] is durable, with its metadata, and is
    /// loaded into the state machine. Ignored if `Core::wants_snapshot` returns `false`.
    SnapshotInstalled(Position),
    /// The requested snapshot is currently unavailable.
    SnapshotFailed(Position),
    /// A link to this peer is up, and both sides have proven that they know the group's key.
    LinkUp(PeerKey),
    /// The last link to this peer is lost, or the peer no longer runs the group.
    LinkDown(PeerKey),
    /// Part of a large message has just crossed the link to or from this peer, and later messages wait
    /// behind the rest. Repeat this while the transfer lasts, several times in each heartbeat interval.
    Delayed(PeerKey),
    /// The other peers that discovery lists in this group. Knowing them helps it form sooner.
    Discovered(Vec<PeerKey>),
    /// Transfer leadership to the given voter, or to the most up-to-date one. Ignored by
    /// non-leaders.
    Transfer(Option<Member>),
    /// Makes this member, if it is an observer, ask to become a voter with this leadership
    /// preference. Ignored if this member is not an observer.
    Vote(Preference),
    /// Leave permanently: transfer leadership, commit this member's removal, then emit
    /// [`Event::Left`].
    Leave,
    /// Continue alone in a new lineage, because the majority is permanently lost. Dangerous:
    /// commits known only to that majority are lost.
    ///
    /// For a guarded member this is the owner's order. It also bootstraps a group that has no state
    /// in reach, and is dropped as soon as the member finds a leader.
    Recover,
    /// The [`Output::AskPermit`] with this token was granted. A refusal needs no input.
    Permitted(u64),
    /// Ask the leader to remove the given member, without retrying. A running member will rejoin.
    Remove(Member),
    /// What keeps this member from bootstrapping a group, if anything does.
    Barred(Option<crate::founding::Bar>),
    /// Whether a discovered peer of the group is connected, but has neither sent its hello
    /// message nor been rejected. While `true`, this member waits longer before it bootstraps a
    /// new group, because that peer may already belong to one.
    Connecting(bool),
    /// The peers on this machine that are known to be running and to hold the group's state. This
    /// member does not bootstrap a group until each of them has answered, however long that takes.
    LocalHolders(Vec<PeerKey>),
    /// The process is about to exit. An in-memory member leaves the group. A durable member keeps
    /// its data and remains a voter, except that it gives up its vote if it is one of only two
    /// durable voters, or is guarded. The core emits [`Event::Left`] when it is done.
    Stop,
    /// The answer to [`Output::CheckProcess`]. It can be given only if the voter's process ran
    /// on this machine.
    Process {
        /// The voter.
        member: Member,
        /// Whether the process still exists. Report `false` only if it has certainly exited.
        running: bool,
    },
    /// The driver has saved the copy of the store that [`Output::SetAside`] requested.
    SetAside,
    /// Where members that discovery has not shown yet could be. The default is [`Horizon::Machine`].
    Horizon(Horizon),
    /// Puts the group under keepers, or updates what this member knows about them. On a node with a
    /// role, this must be the first input. `min_voters` and `max_voters` then have no effect.
    Keeping(super::Keeping),
    /// Discards the log and the state, because the keepers have dropped the group. The member becomes a newcomer.
    Forget,
}

/// Where undiscovered members could be, which decides how long a new member looks for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Horizon {
    /// On this machine only, so newcomers that have met each other may bootstrap at once.
    #[default]
    Machine,
    /// On other machines too. Newcomers wait for the whole bootstrap delay.
    Network,
}

/// A write to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Write {
    /// Replaces the hard state by these bytes ([`super::HardState`]).
    HardState(Bytes),
    /// Removes entries from this index on.
    Truncate(LogIndex),
    /// Appends entries directly after the last stored entry.
    Append(Vec<Entry>),
    /// Empties the log; the next entry follows this position. [`Position::ZERO`] also deletes the
    /// snapshot, because the member has left its lineage.
    Reset(Position),
    /// Removes entries up to and including this index. A snapshot covers them.
    Compact(LogIndex),
}

/// A request or notification from the core to the driver.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Send the message to its recipient. It may be dropped if there is no link.
    Send(Message),
    /// Persist the writes in order.
    Persist {
        /// The token to confirm with [`Input::Persisted`].
        token: Token,
        /// What to store.
        writes: Vec<Write>,
    },
    /// Apply these committed entries. Entries are emitted once per process run and without gaps,
    /// except for those covered by an installed snapshot.
    Apply(Vec<CommittedEntry>),
    /// Read entries from the store and answer with [`Input::Fetched`].
    Fetch {
        /// The first entry to read.
        from: LogIndex,
        /// The last entry to read. The driver may stop earlier, but must return `from` if it is
        /// stored.
        upto: LogIndex,
        /// Maximum total size, unless the first entry alone is larger.
        max_bytes: usize,
    },
    /// Fetch this snapshot's data from `source` or any other member. If
    /// [`super::Core::wants_snapshot`] then still returns `true`, store the data with its metadata,
    /// load it into the state machine and report [`Input::SnapshotInstalled`].
    FetchSnapshot {
        /// The snapshot's metadata.
        meta: Box<SnapshotMeta>,
        /// The leader that offered it.
        source: Member,
    },
    /// The outcome of a proposal.
    Proposal(ProposalId, Outcome),
    /// The outcome of a strong read.
    Read(ReadId, ReadOutcome),
    /// A notification for the driver.
    Event(Event),
    /// Find out whether a silent in-memory voter still runs, and answer with [`Input::Process`]. No
    /// answer is needed if that cannot be known.
    CheckProcess {
        /// The voter.
        member: Member,
        /// The id of the process in which the voter was running.
        process: ProcessId,
    },
    /// A restored backup or an [`Event::Conflict`] supersedes this member's data. Keep a copy of
    /// the store for the operator, then answer with [`Input::SetAside`].
    SetAside,
    /// A guarded member is ready to start a lineage. If it may, answer with [`Input::Permitted`].
    /// The request is repeated every two heartbeat intervals for as long as it applies.
    AskPermit {
        /// What the member wants to do.
        permit: Permit,
        /// A random number that is the same in repeated requests. It starts at most one lineage.
        token: u64,
    },
    /// A keeper proposes this genesis. Store it in the registry unless the group has a record, and
    /// report the record with [`Input::Keeping`]. Proposals continue until then.
    RecordGenesis(Bytes),
    /// This incarnation claims its node's seat. Record the claim unless the seat has a claimant, and
    /// report the claimant with [`Input::Keeping`]. Claims continue until then.
    ClaimSeat(u64),
}

/// A committed entry for the driver to apply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedEntry {
    /// The entry.
    pub entry: Entry,
    /// The number of commands before this entry. Its first command has index `before + 1`.
    pub before: Index,
    /// The number of commands in this entry; 0 for internal entries.
    pub count: u32,
}

/// The outcome of a proposal: optionally [`Outcome::Accepted`], then exactly one other variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// A leader appended the commands. The index is final unless the leader is deposed before
    /// committing them.
    Accepted {
        /// Index of the first command.
        first: Index,
        /// The leader's term.
        term: Term,
    },
    /// The commands are committed. Emitted after the [`Output::Apply`] that contains them.
    Committed {
        /// Index of the first command.
        first: Index,
    },
    /// The proposal was not applied and never will be.
    NotDone(NotDone),
    /// The proposal may or may not be applied, now or later.
    Unknown,
}

/// Why a proposal was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NotDone {
    /// No leader was available before the timeout.
    Offline,
    /// The proposal is empty, or has too many commands or bytes.
    Size,
    /// The queue of pending proposals is full.
    Overloaded,
    /// The member has stopped or left.
    Stopped,
}

/// The outcome of a strong read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadOutcome {
    /// The read may be served once the log is applied up to this index. The necessary
    /// [`Output::Apply`] has already been emitted.
    Ready(LogIndex),
    /// No leader confirmed the read before the timeout.
    Offline,
    /// Too many reads are waiting already.
    Overloaded,
}

/// A change in a member's state.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The leader or the term changed.
    Leader {
        /// The leader, if known.
        leader: Option<Member>,
        /// The current term.
        term: Term,
    },
    /// The group's current membership changed to the given one.
    Membership(Membership),
    /// The member belongs to this lineage (one Raft history of the group) from now on.
    Lineage(Lineage),
    /// This member starts a new lineage (Raft history) from its own log. Either the old lineage
    /// lost its majority, or it lost a merge and the winner has since vanished. The state
    /// machine is unchanged. An [`Event::Lineage`] is emitted afterwards.
    Continued {
        /// The previous lineage.
        from: Lineage,
        /// The new lineage, which starts at the end of this member's log.
        into: Lineage,
        /// Whether this member's log is known to contain every entry that `from` committed.
        complete: bool,
    },
    /// This member moves to a new lineage (Raft history) that another member started to continue
    /// the old one. The state machine is unchanged. An [`Event::Lineage`] is emitted afterwards.
    Followed {
        /// The previous lineage.
        from: Lineage,
        /// The new lineage, which continues `from`.
        into: Lineage,
        /// Whether `into` is known to contain every entry that `from` committed.
        complete: bool,
    },
    /// This member's lineage (Raft history) is merging into another, and will commit nothing more.
    Sealed {
        /// The lineage that ends.
        lineage: Lineage,
        /// The lineage that won the merge.
        winner: Lineage,
        /// The total number of commands that `lineage` committed before it ended.
        commands: Index,
    },
    /// This member's lineage lost a merge, and the member has left it to join the winning
    /// lineage. The state machine is reset.
    Merged {
        /// The lineage that lost the merge.
        from: Lineage,
        /// The lineage to join.
        into: Lineage,
        /// The number of commands committed in `from`.
        commands: Index,
        /// The number of commands that this member resubmitted to `into`.
        resubmitted: u64,
        /// The number of commands that were not resubmitted, because the merge policy discards
        /// them, this member is read-only, or restoring a backup rolled them back.
        dropped: u64,
    },
    /// Another lineage of the group was found but cannot be merged, for example because the policy
    /// forbids it or both logs are compacted. An operator must choose a side, such as by restarting
    /// the other side's members with [`super::MergePolicy::Discard`].
    Apart(Lineage),
    /// This node now acts as a new member (a new incarnation), but has kept its log. It counts
    /// towards quorums again once the group has readmitted it.
    ///
    /// This happens when the store may hold less than the node acknowledged: the store is a copy, a
    /// leader detected lost entries, or peers know a later incarnation.
    Reborn {
        /// The previous identity.
        was: Member,
        /// The new identity.
        now: Member,
    },
    /// The group cannot commit for the given reason. `None` means that the stall has ended.
    Stalled(Option<Stall>),
    /// This member is stopping and keeps its log only in memory, and no connected member has
    /// all of its commands, so they may be lost.
    LastCopy,
    /// This member was removed from the group. The core automatically asks to rejoin.
    Removed,
    /// This member has left the group, as asked.
    Left,
    /// A peer violated the protocol, and its message was ignored.
    Violation {
        /// The offending peer.
        peer: PeerKey,
        /// A description of the violation.
        what: &'static str,
    },
    /// The member has stopped permanently, for the given reason.
    Stopped(&'static str),
    /// The leader's log lacks an entry that this member has committed, so a voter has lost data.
    /// This member serves nothing until [`Event::Reset`].
    Conflict {
        /// The leader, which need not be the voter that lost the data.
        leader: Member,
        /// An index at which the logs differ. They may differ earlier too.
        index: LogIndex,
    },
    /// This member has dropped its log after an [`Event::Conflict`]. The state machine is reset.
    Reset,
    /// The damage reported with [`super::Core::after_damage`] no longer matters, even after a restart.
    Repaired,
}

/// The output buffer. Reuse it between calls to avoid allocations.
pub type Outputs = Vec<Output>;
