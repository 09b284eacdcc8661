//! [`Undo`]: lets a replica go back to a recent command, from a checkpoint and the entries since.
//!
//! Both are in memory, so that going back needs neither a disk nor the group's log.

use {
    super::{Ledger, Place, Replica, Skip, command::Witness, skips::index_of},
    crate::{Entry, Stopped, planted, program::Program, tables::Binding},
    bytes::Bytes,
};

/// The entries since the checkpoint may have this size, or that of half the state and of the
/// tables' open generations. Checkpoints then
/// add little to each command, and replaying takes about as long as decoding the state.
const MIN_BYTES: u64 = 1 << 20;
/// A member that does not serve keeps its checkpoint until the entries have this many bytes more.
const CATCHING_UP_BYTES: u64 = 256 << 20;
const ENTRY_OVERHEAD_BYTES: u64 = 64;

#[derive(Default)]
enum State {
    #[default]
    Unfounded,
    Frozen(Box<dyn Program>),
    Saved(Bytes, Binding),
}

#[derive(Default)]
pub(super) struct Undo {
    ledger: Ledger,
    state: State,
    entries: Vec<(Box<[u8]>, Place)>,
    bytes: u64,
    /// The command that is being skipped, while the replica replays the entries before it.
    skip: Option<Skip>,
}

impl Undo {
    /// Returns the checkpoint of a replica that has applied nothing.
    pub(super) fn of(ledger: &Ledger) -> Self {
        Self {
            ledger: ledger.clone(),
            ..Self::default()
        }
    }

    pub(super) fn record(&mut self, entry: &[u8], place: Place) {
        self.bytes += entry.len() as u64 + ENTRY_OVERHEAD_BYTES;
        self.entries.push((entry.into(), place));
    }

    pub(super) const fn is_replaying(&self) -> bool {
        self.skip.is_some()
    }

    /// Returns the position of the command that is being skipped.
    pub(super) fn skipped(&self) -> Option<u64> {
        self.skip.as_ref().map(|skip| skip.position)
    }

    pub(super) fn skip_at(&mut self, position: u64) -> Option<&mut Skip> {
        self.skip.as_mut().filter(|skip| skip.position == position)
    }
}

impl Replica {
    /// Returns whether the entry must end, so that going back cannot meet a second panic.
    pub(super) fn has_just_skipped(&self) -> bool {
        let skip = self.undo.skip.as_ref();
        skip.is_some_and(|skip| skip.position < self.own.position)
    }

    /// Takes a checkpoint if that is due. A member that does not serve may still meet the skip of a
    /// command that it has applied, and so keeps the old one.
    pub(super) fn advance_checkpoint(&mut self) -> Result<(), Stopped> {
        if self.undo.bytes < MIN_BYTES {
            return Ok(());
        }
        let mut due = self.own.digests.size.bytes / 2;
        self.each_table(|rows| due += rows.open_bytes());
        let may_forget = self.is_current() || planted("forgets-while-catching-up");
        let due = due.max(MIN_BYTES) + if may_forget { 0 } else { CATCHING_UP_BYTES };
        if self.undo.bytes < due || self.own.paused.is_some() {
            return Ok(());
        }
        self.take_checkpoint()
    }

    pub(super) fn take_checkpoint(&mut self) -> Result<(), Stopped> {
        self.checkpoint_with(Program::save)
    }

    /// Takes a checkpoint. `save` encodes the state, unless the machine offers a copy.
    pub(super) fn checkpoint_with(
        &mut self,
        save: impl FnOnce(&(dyn Program + 'static)) -> Result<Bytes, Stopped>,
    ) -> Result<(), Stopped> {
        self.undo = Undo::default();
        if let Some(program) = self.program.as_deref() {
            self.undo.state = match program.freeze() {
                Some(copy) => State::Frozen(copy),
                None => State::Saved(save(program)?, program.tables().copy()),
            };
        }
        self.undo.ledger = self.ledger.clone();
        Ok(())
    }

    /// Returns to the state after the entry of a command, which is applied without that command and
    /// its later ones. Only the place in the log remains. Returns the skip with its caller.
    pub(super) fn go_back_to(&mut self, skip: Skip, witness: Witness<'_>) -> Result<Skip, Stopped> {
        let (position, index) = (skip.position, index_of(skip.position));
        let cannot = Stopped::CannotUndo { position };
        let Undo {
            ledger,
            state,
            entries,
            ..
        } = core::mem::take(&mut self.undo);
        let count = usize::try_from(index.saturating_sub(ledger.index));
        let replayed = count
            .ok()
            .and_then(|count| entries.get(..count)?.split_last());
        let ((last, last_place), earlier) = replayed.ok_or_else(|| cannot.clone())?;
        let torn = self.program.take();
        self.program = match state {
            _ if planted("keeps-torn-state") => torn,
            State::Frozen(copy) => Some(copy),
            State::Saved(state, tables) => {
                drop(torn);
                Some(self.own.build.open(&state, tables)?)
            }
            State::Unfounded => None,
        };
        let now = core::mem::replace(&mut self.ledger, ledger);
        (self.own.paused, self.undo.skip) = (None, Some(skip));
        self.own.digests.forget_from(index);
        for (entry, place) in earlier {
            self.step(Entry::decode(entry), entry, *place, &mut |_| {})?;
        }
        self.step(Entry::decode(last), last, *last_place, witness)?;
        if !self.has_just_skipped() || self.own.paused.is_some() {
            return Err(cannot);
        }
        let void = &entries[earlier.len() + 1..];
        for (nth, (entry, place)) in void.iter().enumerate() {
            self.record(entry, *place, nth + 1 < void.len());
        }
        let ledger = &mut self.ledger;
        (ledger.index, ledger.term, ledger.era) = (now.index, now.term, now.era);
        // The skip may have voided this process's statement.
        let own = &mut self.own;
        own.stated = own.stated.filter(|(first, _)| *first < index);
        self.note_own_statement();
        self.undo.skip.take().ok_or(cannot)
    }
}
