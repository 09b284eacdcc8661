//! [`StateMachine`]: the state that a group replicates, written by the program.

use {
    super::{
        context::ApplyContext,
        error::Halted,
        sync::{LogReplaySync, StateSync},
    },
    bytes::Bytes,
    mosaik_primitives::{Datum, UniqueId},
    mosaik_protocol::consensus::Preference,
    serde::{Serialize, de::DeserializeOwned},
    std::io,
};

/// The trait bounds for types used in a state machine's commands.
pub trait StateMachineMessage:
    Clone + Send + Sync + Serialize + DeserializeOwned + 'static
{
}

impl<T> StateMachineMessage for T where
    T: Clone + Send + Sync + Serialize + DeserializeOwned + 'static
{
}

/// A command: changes the state, and is replicated to every member.
pub trait Command: Datum + Sync + Clone {}

impl<T> Command for T where T: Datum + Sync + Clone {}

/// A query: reads the state, and is never replicated.
pub trait Query: Datum + Sync + Clone {}

impl<T> Query for T where T: Datum + Sync + Clone {}

/// The answer to a query.
pub trait QueryResult: Datum + Sync + Clone {}

impl<T> QueryResult for T where T: Datum + Sync + Clone {}

/// Whether a member takes part in elections.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LeadershipPreference {
    /// Votes and campaigns like any other member.
    #[default]
    Normal,
    /// Votes, but waits longer before it starts an election.
    Reluctant {
        /// Multiplies the election timeout; 0 counts as 1.
        factor: u32,
    },
    /// Replicates commands and answers queries, but never votes, leads or bootstraps the group.
    Observer,
}

impl LeadershipPreference {
    /// Returns `Reluctant` with three times the normal election timeout.
    pub const fn reluctant() -> Self {
        Self::Reluctant { factor: 3 }
    }
}

impl From<LeadershipPreference> for Preference {
    fn from(preference: LeadershipPreference) -> Self {
        match preference {
            LeadershipPreference::Normal => Self::Normal,
            LeadershipPreference::Reluctant { factor } => Self::Reluctant {
                factor: factor.max(1),
            },
            LeadershipPreference::Observer => Self::Observer,
        }
    }
}

/// The application state that a group replicates. Most programs should implement
/// `machines::Machine` instead, which adds versions, clients and
/// outputs.
///
/// Every member applies the same commands in the same order, so [`StateMachine::apply`] must be
/// deterministic: it must not depend on the clock, on randomness, on the results of I/O, or on the
/// iteration order of a `HashMap`. For the time, use [`ApplyContext::committed_time`].
///
/// If `apply` panics, only this group stops on this node. See
/// [`PanicPolicy`](super::PanicPolicy) for the alternative.
pub trait StateMachine: Sized + Send + Sync + 'static {
    /// The commands that change the state.
    type Command: Command;
    /// The queries that read the state.
    type Query: Query;
    /// The answers to queries.
    type QueryResult: QueryResult;
    /// How members that have fallen behind catch up.
    type StateSync: StateSync<Machine = Self>;

    /// Identifies the machine's type and configuration. It is part of the group's id, so nodes with
    /// different machines end up in different groups. Change it when `apply` changes its meaning.
    fn signature(&self) -> UniqueId;

    /// Applies a committed command.
    fn apply(&mut self, command: Self::Command, ctx: &dyn ApplyContext);

    /// Applies a committed command and returns its result, for
    /// [`Group::execute_with_result`](super::Group::execute_with_result). The default calls
    /// [`StateMachine::apply`] and returns `None`.
    ///
    /// If you implement this, **every member calls it for every command** in place of `apply`,
    /// whether or not anybody waits for the result. Members therefore cannot diverge by taking
    /// different paths. Let `apply` call this method and drop the result.
    fn apply_with_result(
        &mut self,
        command: Self::Command,
        ctx: &dyn ApplyContext,
    ) -> Option<Self::QueryResult> {
        self.apply(command, ctx);
        None
    }

    /// Applies several committed commands, in order. All of them have the same timestamp. `ctx`
    /// always describes the command that the machine last took from the iterator. Commands that
    /// the machine leaves in the iterator are skipped.
    ///
    /// The default calls [`StateMachine::apply_with_result`] for each command. If you replace it,
    /// pass each result to `ctx.set_result` before you take the next command.
    fn apply_batch(
        &mut self,
        commands: impl IntoIterator<Item = Self::Command>,
        ctx: &dyn ApplyContext,
    ) {
        for command in commands {
            if let Some(result) = self.apply_with_result(command, ctx) {
                ctx.set_result(result);
            }
        }
    }

    /// Answers a query from the current state.
    fn query(&self, query: Self::Query) -> Self::QueryResult;

    /// Resets the state to what it was before the first command, and returns whether it did.
    ///
    /// The group calls this on the losing side of a merge, before it applies the winner's commands
    /// from the start. If this returns `false` (the default), the group tries these in order:
    ///
    /// 1. It creates a new machine, if it has a factory: join with
    ///    [`with_state_machine_fn(Counter::default)`](super::GroupBuilder::with_state_machine_fn)
    ///    instead of `with_state_machine(Counter::default())`.
    /// 2. It uses [`StateMachine::restore`] to bring back the state from when the member joined, if
    ///    [`StateMachine::save`] wrote that state in at most 64 KiB.
    ///
    /// If neither works, this member executes no commands and answers no queries until its node is
    /// restarted, see [`Halted::CannotStartOver`].
    fn start_over(&mut self) -> bool {
        false
    }

    /// Writes the whole state for [`StateMachine::restore`] to read back, and returns whether it
    /// did. The default writes nothing and returns `Ok(false)`: this machine cannot save its state.
    ///
    /// **If a machine cannot save its state and its members catch up by [`LogReplaySync`], they
    /// keep the whole log for as long as the group lives.**
    ///
    /// The group calls this
    ///
    /// - when the member joins;
    /// - on a member that keeps its log on disk, before it compacts the log, and before a state
    ///   that it received from other members counts as stored;
    /// - for [`LogReplaySync`], when another member needs entries that have been compacted away.
    ///
    /// A member that keeps its log on disk and whose machine cannot be saved never compacts its
    /// log. It stops with [`Halted::CannotSave`] if the others have
    /// compacted away entries that it still needs.
    ///
    /// The call at joining runs on the task that applies commands, and should be quick. Later calls
    /// run where blocking is allowed, but on a single-threaded runtime nothing else runs while the
    /// state is saved for another member. The group applies no commands and answers no queries on
    /// this node until the call returns, unless there is [a copy](StateMachine::freeze).
    ///
    /// `out` is buffered. Writes fail if the disk fails or the network closes. The first write also
    /// fails when the group is only checking whether the machine supports saving.
    ///
    /// Later versions of the program must be able to read what this writes, and with
    /// [`LogReplaySync`], so must every member of the group. Write the same state as the same bytes
    /// on every member, for example from a `BTreeMap` rather than a `HashMap`: a member that loses
    /// its connection while it fetches the state can then continue with another member.
    ///
    /// Return an error if writing to `out` or the machine itself fails: the group then keeps its
    /// log and tries again later. A panic stops the group on this node.
    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        let _ = out;
        Ok(false)
    }

    /// Returns a copy of the machine, on which only [`StateMachine::save`] is called.
    ///
    /// Implement this if copying is cheap, as with persistent data structures. The group then keeps
    /// running while another thread saves the copy, and a panic there is treated as an error. With
    /// `None` (the default), the group waits while the machine itself is saved.
    fn freeze(&self) -> Option<Self> {
        None
    }

    /// Replaces the state with the one that [`StateMachine::save`] wrote, and returns whether it
    /// did. The default returns `Ok(false)`.
    ///
    /// The group calls this
    ///
    /// - when a member that keeps its log on disk starts, before it applies any command;
    /// - if the machine has to start over, [`StateMachine::start_over`] is not implemented, and the
    ///   group was given no function that makes the machine;
    /// - for [`LogReplaySync`], on a member that needs entries which the others have compacted
    ///   away, with the state that one of them saved.
    ///
    /// The machine may be in any state when this is called. Bytes left unread are ignored. The
    /// commands that produced the saved state are no longer in the log, so an error, `false` or a
    /// panic stops the group on this node unless it can get the state of another member.
    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let _ = from;
        Ok(false)
    }

    /// Returns a digest of the state, equal on all members that have applied the same commands.
    /// Called only if members compare their states, see
    /// [`ConsensusConfig::digest_interval`](super::ConsensusConfig::digest_interval). With `None`
    /// (the default), this member takes no part in the comparison.
    fn digest(&self) -> Option<UniqueId> {
        None
    }

    /// Creates the protocol by which members that have fallen behind catch up.
    fn state_sync(&self) -> Self::StateSync;

    /// Returns whether this member takes part in elections. Called once, when it joins.
    fn leadership_preference(&self) -> LeadershipPreference {
        LeadershipPreference::Normal
    }

    /// Decodes a command of a log entry. Overridden by machines that need no copy of the bytes.
    #[doc(hidden)]
    fn decode_command(
        bytes: &Bytes,
    ) -> Result<Self::Command, <Self::Command as Datum>::DecodeError> {
        Self::Command::decode(bytes)
    }

    /// Called before a command of a log entry is decoded. An error stops the group on this node,
    /// once the earlier commands are applied. Must not panic.
    #[doc(hidden)]
    fn check_command(&self, _bytes: &[u8]) -> Result<(), Halted> {
        Ok(())
    }

    /// Called whenever the group's task has done its queued work. An error stops the group on this
    /// node.
    #[doc(hidden)]
    fn review(&mut self) -> Result<(), Halted> {
        Ok(())
    }

    /// Returns whether a snapshot of the current state may replace the log.
    #[doc(hidden)]
    fn may_compact(&self) -> bool {
        true
    }

    /// Returns the ids of the files that a snapshot of this state needs. Called just before
    /// [`StateMachine::save`], if that snapshot is for this member's own disk.
    #[doc(hidden)]
    fn attachments(&self) -> Vec<u128> {
        Vec::new()
    }

    /// Called before a snapshot is saved for another member, whose files must then stay for a while.
    #[doc(hidden)]
    fn lend_attachments(&self) {}

    /// Returns whether a part of the state cannot be read. The member then keeps its log and its
    /// vote, and fetches another member's state.
    #[doc(hidden)]
    fn has_lost_state(&self) -> bool {
        false
    }
}

/// A machine without state, for groups that only elect a leader.
#[derive(Debug, Default)]
pub struct NoOp;

impl StateMachine for NoOp {
    type Command = ();
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik_groups_noop")
    }

    fn apply(&mut self, (): (), _: &dyn ApplyContext) {}

    fn query(&self, (): ()) {}

    fn start_over(&mut self) -> bool {
        true
    }

    fn save(&self, _: &mut dyn io::Write) -> io::Result<bool> {
        Ok(true)
    }

    fn restore(&mut self, _: &mut dyn io::Read) -> io::Result<bool> {
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
