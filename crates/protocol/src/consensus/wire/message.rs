//! The messages that members exchange.
//!
//! Every message carries the sender's lineage and term, and both members' incarnations. Raft
//! messages for another lineage or incarnation have no effect on the receiver. Messages may be
//! lost, duplicated, delayed and reordered.

use crate::consensus::{
    entry::Entry,
    ids::{GroupKeyId, Index, Lineage, LogIndex, Member, OpRun, Position, Term},
    membership::Preference,
    profile::Profile,
    state::SnapshotMeta,
};
use bytes::Bytes;

/// A message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The sender's lineage, or [`Lineage::NONE`] while it has none. A [`Body::Genesis`] names
    /// the proposed lineage instead, and a `Join` names the lineage to join.
    pub lineage: Lineage,
    /// The sender.
    pub from: Member,
    /// The recipient. If another incarnation of that node receives the message, it accepts only
    /// [`Body::Hello`] and [`Body::Farewell`].
    pub to: Member,
    /// The sender's term in its lineage.
    pub term: Term,
    /// The payload.
    pub body: Body,
}

/// The payload of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Body {
    /// Describes the sender and the peers that it hears. Also accepted from other lineages.
    Hello(Box<Hello>),
    /// Proposes to create the lineage in `Message::lineage`. Carries an encoded
    /// [`EntryBody::Genesis`](crate::consensus::EntryBody::Genesis), which becomes the first entry.
    Genesis(Bytes),
    /// Answer to [`Body::Genesis`]. Accepting also counts as a vote for the proposer in term 1.
    GenesisAnswer {
        /// Whether the sender accepted the proposed lineage and persisted its first entry.
        granted: bool,
    },
    /// Asks the leader to add `member`. Followers relay the request.
    Join {
        /// The joining member, which is the sender unless the request was relayed.
        member: Member,
        /// The role that the member asks for.
        preference: Preference,
    },
    /// Asks the leader to remove `member`. Followers relay the request.
    Leave {
        /// The member to remove.
        member: Member,
    },
    /// The receiver is not in the sender's committed membership.
    Removed,
    /// Asks whether the receiver would vote for the sender in the sender's next term. Changes
    /// neither the receiver's term nor its vote.
    PreVote {
        /// End of the sender's log.
        last: Position,
    },
    /// Answer to [`Body::PreVote`].
    PreVoteAnswer {
        /// The term for which the pre-vote was requested.
        term: Term,
        /// Whether the sender would grant its vote.
        granted: bool,
    },
    /// Requests a vote in the term given by `Message::term`.
    Vote {
        /// End of the sender's log.
        last: Position,
        /// Whether this is a leadership transfer, in which members vote despite a live leader.
        transfer: bool,
    },
    /// Answer to [`Body::Vote`], for the term given by `Message::term`.
    VoteAnswer {
        /// Whether the vote was granted and persisted.
        granted: bool,
    },
    /// Entries that follow `prev`.
    Append {
        /// The position just before `entries`.
        prev: Position,
        /// The leader's commit index.
        commit: LogIndex,
        /// The entries, without gaps.
        entries: Vec<Entry>,
    },
    /// The follower has persisted the leader's log up to `matched`.
    AppendAck {
        /// The last persisted entry known to match the leader's log.
        matched: LogIndex,
    },
    /// Rejects an `Append`, because the follower lacks the entry that precedes the new ones.
    AppendReject {
        /// The index of the `prev` position in the rejected `Append`.
        prev: LogIndex,
        /// The position from which the leader should retry: the follower's last entry at or before
        /// `prev` whose term is not greater than the term that the leader gave for `prev`.
        hint: Position,
    },
    /// The leader is alive.
    Heartbeat {
        /// The leader's commit index, capped at the last entry that the receiver is known to share.
        commit: LogIndex,
        /// The round number. A response confirms that the sender was still leader in this round.
        round: u64,
        /// Whether the group is idle, so the follower can respond and stop expecting heartbeats.
        quiesce: bool,
        /// The group's fault tolerance, as the leader sees it.
        strength: Strength,
    },
    /// Answer to [`Body::Heartbeat`].
    HeartbeatAck {
        /// The `round` of the heartbeat that this message answers.
        round: u64,
        /// The last entry known to match the leader's log, persisted or not. The leader uses it to
        /// detect lost `Append` messages.
        matched: LogIndex,
        /// The last persisted entry that matches the leader's log, as in [`Body::AppendAck`].
        stored: LogIndex,
        /// The follower's last persisted entry, whether or not it matches the leader's log. If this
        /// is below what the follower acknowledged earlier, the follower has lost data.
        end: LogIndex,
        /// Whether the follower has stopped expecting heartbeats because the group is idle.
        quiesced: bool,
    },
    /// The follower needs compacted entries. Its driver must fetch this snapshot from the leader or
    /// another member.
    Snapshot(Box<SnapshotMeta>),
    /// Commands for the leader to append, in the sender's order.
    Forward(Forward),
    /// Answer to [`Body::Forward`].
    ForwardAnswer(ForwardAnswer),
    /// Asks the leader for the index that must be applied before serving a strong read.
    ReadIndex {
        /// An increasing request number.
        seq: u64,
    },
    /// Answer to [`Body::ReadIndex`], after a majority confirmed the sender's leadership.
    ReadIndexAnswer {
        /// The number of the request.
        seq: u64,
        /// The read index, or `None` if the request must be retried.
        index: Option<LogIndex>,
    },
    /// Tells the target of a leadership transfer to campaign immediately.
    TimeoutNow,
    /// Probes a leader whose heartbeat is late. Also makes an idle leader resume its heartbeats.
    Ping,
    /// Answer to [`Body::Ping`].
    Pong,
    /// Commands from a lineage that lost a merge, to be applied once in the receiver's lineage.
    Resubmit(Resubmit),
    /// Reports the progress of a [`Body::Resubmit`] batch.
    ResubmitAnswer {
        /// The lineage that the commands come from.
        lineage: Lineage,
        /// Whether the sender is a leader that accepts batches. If not, `taken` and `committed`
        /// must be ignored.
        leading: bool,
        /// The leader to contact if the sender is not leading, if one is known.
        leader: Option<Member>,
        /// Identifies the batch by its [`Resubmit::upto`].
        upto: Index,
        /// Whether the whole batch is in the leader's log.
        taken: bool,
        /// Whether the whole batch is committed.
        committed: bool,
    },
    /// The receiver has lost entries that it acknowledged. It no longer counts towards quorums and
    /// must rejoin with a new incarnation.
    Forgot {
        /// The last entry that the receiver had acknowledged.
        had: LogIndex,
    },
    /// The sender knows a later incarnation of the receiver's node.
    Outlived {
        /// The later incarnation.
        incarnation: u64,
        /// Whether the sender is the leader and its committed membership excludes the receiver.
        surely: bool,
    },
    /// The sender, a voter, is stopping permanently and its state will be lost.
    Farewell {
        /// The end of the sender's log if it was the only voter; otherwise [`Position::ZERO`].
        last: Position,
    },
    /// Asks a member of a leaderless lineage for its log.
    CopyRequest {
        /// The position just before the requested entries.
        after: Position,
    },
    /// Answer to [`Body::CopyRequest`].
    Copy {
        /// The position just before `entries`.
        prev: Position,
        /// The sender's commit index.
        commit: LogIndex,
        /// The entries, without gaps.
        entries: Vec<Entry>,
    },
    /// Answer to [`Body::CopyRequest`] for entries that have been compacted.
    CopySnapshot(Box<SnapshotMeta>),
    /// A hello from another lineage, relayed to the leader.
    Foreign {
        /// The original sender.
        member: Member,
        /// The original sender's lineage.
        lineage: Lineage,
        /// The relayed hello.
        hello: Box<Hello>,
    },
}

/// A group's fault tolerance, as its leader sees it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Strength {
    /// How many more responsive voters can fail without losing the majority.
    pub spare: u32,
    /// Whether the set of voters is stable: no membership change is pending, and each voter
    /// either responds or is already considered dead.
    pub whole: bool,
    /// Whether the group has room for another voter: if the recipient caught up, it would be
    /// promoted to fill a vacancy or to replace an unresponsive voter.
    pub open: bool,
}

/// A member's description of itself and its lineage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// The sender's group. Hellos from other groups are ignored.
    pub group: GroupKeyId,
    /// The sender's uptime in milliseconds. If bit 48 is set, the lower bits are the age of the
    /// sender's lineage instead.
    pub age_ms: u64,
    /// The role that the sender asks for.
    pub preference: Preference,
    /// Whether the sender's lineage is known to have committed an entry. New members ask to
    /// join a lineage only once it has.
    pub formed: bool,
    /// The sender's leader. A leader names itself only once it has committed in its term.
    pub leader: Option<Member>,
    /// The number of commands known to be committed.
    pub committed: Index,
    /// The number of voters in the sender's lineage. A leader reports the highest number that
    /// the lineage has had during its term.
    pub voters: u32,
    /// The end of the sender's log.
    pub last: Position,
    /// The parent of the sender's lineage, if the sender itself created its lineage by
    /// continuing the parent's log. Otherwise [`Lineage::NONE`].
    pub continues: Lineage,
    /// Whether the sender's lineage lost a merge and therefore accepts no more entries.
    pub sealed: bool,
    /// The members that the sender hears from and that have no lineage yet.
    pub sees: Vec<Member>,
    /// Whether the sender requests a hello in return.
    pub answer: bool,
    /// How the sender stores its state, and its lineage's history.
    pub profile: Profile,
}

/// Commands on their way to the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forward {
    /// The sequence number of the sender's pending command that precedes `first`, or 0 if there
    /// is none. To keep the sender's commands in order, the leader refuses this batch until
    /// that command is in its log.
    pub after: u64,
    /// Sequence number of the first command.
    pub first: u64,
    /// The commands.
    pub commands: Vec<Bytes>,
}

/// The response to a [`Forward`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForwardAnswer {
    /// Sequence number of the first command that the verdict covers.
    pub first: u64,
    /// The number of commands that the verdict covers.
    pub count: u32,
    /// The verdict on these commands.
    pub verdict: Verdict,
}

/// A leader's verdict on forwarded commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Appended starting at this index, but not necessarily committed.
    At(Index),
    /// Refused, because an earlier operation is missing. Resend everything after `last`.
    Missing {
        /// The sequence number of the forwarding member's last command in the leader's log.
        last: u64,
    },
    /// Refused permanently, because the log already has later commands of the forwarding member.
    Skipped,
    /// The outcome is unknown, because the commands are older than the leader's record of which
    /// operations it has appended.
    Forgotten,
    /// Refused for now, for example during a leadership transfer or overload. Retry later.
    Busy,
    /// Refused, because the member is not the leader.
    NotLeader {
        /// The leader, if known.
        leader: Option<Member>,
    },
}

/// A batch of commands from a lineage that lost a merge. Only one batch is in flight at a time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resubmit {
    /// The index that the batch's last command has in the sender's lineage.
    pub upto: Index,
    /// The operation ids of `commands`, in order, compressed into runs of consecutive ids.
    pub runs: Vec<OpRun>,
    /// The commands. If empty, the message only queries the batch's progress.
    pub commands: Vec<Bytes>,
}
