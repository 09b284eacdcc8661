//! Applies commands to a state machine and provides its [`ApplyContext`].

use {
    super::{
        cursor::Cursor,
        driver::proposing::results::{Awaited, Filled, ResultSlot},
        index::Term,
        machine::{QueryResult, StateMachine},
    },
    core::{cell::Cell, time::Duration},
    mosaik_peers::util::{GroupId, NetworkId, PeerId},
    mosaik_primitives::time::UnixMillis,
    std::time::SystemTime,
};

/// The information available to a state machine while it applies a command.
pub trait ApplyContext {
    /// Returns the index and term of the command being applied. Inside `apply_batch`, this is the
    /// command that the state machine most recently took from the iterator.
    ///
    /// Members divide commands into batches differently. A machine that implements `apply_batch`
    /// must not let that influence its state.
    fn committed(&self) -> Cursor;

    /// The end of this member's log. Differs between members, so it must not influence the state.
    fn log_position(&self) -> Cursor;

    /// Returns this member's term. Differs between members, so it must not influence the state.
    fn current_term(&self) -> Term;

    /// Returns the group's id.
    fn group_id(&self) -> &GroupId;

    /// Returns the network's id.
    fn network_id(&self) -> &NetworkId;

    /// Returns the wall-clock time at which a leader accepted the command being applied, by
    /// that leader's clock and with millisecond precision. It is the same for a whole batch.
    ///
    /// The time is the same on every member and never decreases, so a state machine can use it
    /// for deadlines. It can differ from real time: if a new leader's clock is behind, the
    /// returned time advances slightly more slowly until that clock has caught up. The default
    /// implementation returns the Unix epoch.
    fn committed_time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }

    /// Returns the node that signed the command being applied. Only the Byzantine groups of
    /// `mosaik-bft` have signed commands; elsewhere this is `None`.
    fn sender(&self) -> Option<PeerId> {
        None
    }

    /// Returns the validators of a Byzantine group, sorted by id. Empty in other groups.
    fn validators(&self) -> &[PeerId] {
        &[]
    }

    /// Returns the slot for the current command's result, if a call on this member waits for it.
    #[doc(hidden)]
    fn result_slot(&self) -> Option<&ResultSlot> {
        None
    }
}

impl dyn ApplyContext + '_ {
    /// Reports the result of the command being applied, which must be of the machine's
    /// [`QueryResult`](StateMachine::QueryResult) type. Only a machine that implements
    /// [`StateMachine::apply_batch`] needs to call this.
    pub fn set_result(&self, result: impl QueryResult) {
        if let Some(slot) = self.result_slot() {
            slot.set(Filled::Applied(Some(Box::new(result))));
        }
    }
}

/// A committed command, ready to be applied.
#[derive(Clone, Debug)]
pub(crate) struct Committed<C> {
    pub(crate) command: C,
    pub(crate) term: Term,
    pub(crate) time: UnixMillis,
}

/// Applies commands to a machine, and is the context that the machine sees.
///
/// If the machine panics, [`ApplyContext::committed`] identifies the command that caused it.
#[derive(Clone, Debug)]
pub(crate) struct Applying {
    network_id: NetworkId,
    group_id: GroupId,
    log_position: Cursor,
    current_term: Term,
    committed: Cell<Cursor>,
    time: Cell<UnixMillis>,
    pub(super) awaited: Awaited,
}

impl Applying {
    pub(crate) fn new(network_id: NetworkId, group_id: GroupId, committed: Cursor) -> Self {
        Self {
            network_id,
            group_id,
            log_position: committed,
            current_term: committed.term(),
            committed: Cell::new(committed),
            time: Cell::default(),
            awaited: Awaited::new(),
        }
    }

    /// Starts afresh in the same group, with `committed` as the last applied command.
    pub(super) fn reset_to(&mut self, committed: Cursor) {
        *self = Self::new(self.network_id, self.group_id, committed);
    }

    /// Skips the commands up to `last`.
    pub(super) fn skip_to(&self, last: Cursor) {
        self.committed.set(last);
    }

    pub(crate) const fn set_member(&mut self, log_position: Cursor, current_term: Term) {
        self.log_position = log_position;
        self.current_term = current_term;
    }

    /// Applies `commands`, passing consecutive ones with the same timestamp as one batch. The
    /// position that `committed` returns advances each time the machine takes a command.
    pub(crate) fn apply<M: StateMachine>(
        &self,
        machine: &mut M,
        commands: impl IntoIterator<Item = Committed<M::Command>>,
    ) {
        let mut commands = commands.into_iter().peekable();
        while let Some(time) = commands.peek().map(|next| next.time) {
            self.time.set(time);
            let mut batch = core::iter::from_fn(|| {
                let next = commands.next_if(|next| next.time == time)?;
                let index = self.committed.get().index().next();
                self.committed.set(Cursor::new(next.term, index));
                if let Some(slot) = self.result_slot() {
                    slot.set(Filled::Applied(None));
                }
                Some(next.command)
            });
            machine.apply_batch(&mut batch, self);
            // Skip any commands that the machine left in its batch.
            batch.for_each(drop);
        }
    }
}

impl ApplyContext for Applying {
    fn committed(&self) -> Cursor {
        self.committed.get()
    }

    fn log_position(&self) -> Cursor {
        self.log_position
    }

    fn current_term(&self) -> Term {
        self.current_term
    }

    fn group_id(&self) -> &GroupId {
        &self.group_id
    }

    fn network_id(&self) -> &NetworkId {
        &self.network_id
    }

    fn committed_time(&self) -> SystemTime {
        // Fall back to the epoch for times that the system cannot represent.
        let since = Duration::from_millis(self.time.get().0);
        SystemTime::UNIX_EPOCH
            .checked_add(since)
            .unwrap_or(SystemTime::UNIX_EPOCH)
    }

    fn result_slot(&self) -> Option<&ResultSlot> {
        self.awaited.get(&self.committed.get().index())
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{LogReplaySync, index::Index},
        mosaik_primitives::UniqueId,
    };

    /// Records each command with its position and time.
    #[derive(Default)]
    struct Notes(Vec<(u32, Cursor, u64)>);

    impl StateMachine for Notes {
        type Command = u32;
        type Query = ();
        type QueryResult = ();
        type StateSync = LogReplaySync<Self>;

        fn signature(&self) -> UniqueId {
            UniqueId::from("notes")
        }

        fn apply(&mut self, command: u32, ctx: &dyn ApplyContext) {
            let time = ctx.committed_time();
            let time = time.duration_since(SystemTime::UNIX_EPOCH).unwrap();
            self.0
                .push((command, ctx.committed(), time.as_millis() as u64));
        }

        fn query(&self, (): ()) {}

        fn state_sync(&self) -> LogReplaySync<Self> {
            LogReplaySync::default()
        }
    }

    /// Takes only the first command of each batch, and records its position.
    #[derive(Default)]
    struct Picky(Vec<(u32, Cursor)>);

    impl StateMachine for Picky {
        type Command = u32;
        type Query = ();
        type QueryResult = ();
        type StateSync = LogReplaySync<Self>;

        fn signature(&self) -> UniqueId {
            UniqueId::from("picky")
        }

        fn apply(&mut self, _: u32, _: &dyn ApplyContext) {}

        fn apply_batch(&mut self, commands: impl IntoIterator<Item = u32>, ctx: &dyn ApplyContext) {
            let first = commands.into_iter().next();
            self.0
                .extend(first.map(|command| (command, ctx.committed())));
        }

        fn query(&self, (): ()) {}

        fn state_sync(&self) -> LogReplaySync<Self> {
            LogReplaySync::default()
        }
    }

    fn commands() -> Vec<Committed<u32>> {
        [(10, 1, 5), (11, 1, 5), (12, 2, 5), (13, 2, 9)]
            .map(|(command, term, time)| Committed {
                command,
                term: Term::from(term),
                time: UnixMillis(time),
            })
            .into()
    }

    fn at(term: u64, index: u64) -> Cursor {
        Cursor::new(term.into(), index.into())
    }

    #[test]
    fn each_command_sees_its_own_position_and_time() {
        let applying = Applying::new(NetworkId::zero(), GroupId::zero(), at(1, 6));
        let mut notes = Notes::default();
        applying.apply(&mut notes, commands());
        let expected = [
            (10, at(1, 7), 5),
            (11, at(1, 8), 5),
            (12, at(2, 9), 5),
            (13, at(2, 10), 9),
        ];
        assert_eq!(notes.0, expected);
        assert_eq!(applying.committed().index(), Index::from(10));
    }

    #[test]
    fn unconsumed_commands_of_a_batch_are_skipped_deterministically() {
        let applying = Applying::new(NetworkId::zero(), GroupId::zero(), at(1, 6));
        let mut picky = Picky::default();
        applying.apply(&mut picky, commands());
        assert_eq!(picky.0, [(10, at(1, 7)), (13, at(2, 10))]);
    }
}
