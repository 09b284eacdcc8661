//! Saves and restores a replica's state, for snapshots and resets.

use {
    super::{
        super::{
            cursor::Cursor,
            error::Halted,
            index::Index,
            machine::StateMachine,
            store::{ChunkReader, ChunkWriter, Saved},
            sync::StateSyncProvider,
        },
        Replica, guarded,
    },
    crate::driver::setup::SaveError,
    mosaik_primitives::Digest,
    mosaik_storage::{LogStore, StoreError},
    std::io::{self, Write},
};

/// Maximum size of the initial state that is kept for resets.
const INITIAL_BYTES: usize = 64 << 10;

/// Creates a state machine in its initial state.
pub(crate) type MachineFactory<M> = Box<dyn Fn() -> M + Send + Sync>;

/// Holds what is needed to reset a state machine to its initial state.
pub(super) struct Initial<M> {
    can_save: bool,
    pub(super) factory: Option<MachineFactory<M>>,
    state: Option<Vec<u8>>,
}

impl<M> Default for Initial<M> {
    fn default() -> Self {
        Self {
            can_save: false,
            factory: None,
            state: None,
        }
    }
}

impl<M: StateMachine> Initial<M> {
    pub(super) const fn can_save(&self) -> bool {
        self.can_save
    }

    /// Resets `machine` to the initial state. Returns whether that succeeded.
    pub(super) fn reset(&self, machine: &mut M) -> bool {
        if let Some(factory) = &self.factory {
            *machine = factory();
            return true;
        }
        let Some(state) = &self.state else {
            return false;
        };
        machine.restore(&mut &state[..]).unwrap_or_else(|error| {
            error!(%error, "failed to restore the initial state");
            false
        })
    }
}

#[derive(Default)]
struct LimitedBuffer {
    kept: Vec<u8>,
    overflowed: bool,
}

impl Write for LimitedBuffer {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.overflowed |= self.kept.len() + data.len() > INITIAL_BYTES;
        if self.overflowed {
            self.kept = Vec::new();
        } else {
            self.kept.extend_from_slice(data);
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Stoppable<W, F> {
    to: W,
    is_cancelled: F,
}

impl<W: Write, F: Fn() -> bool> Write for Stoppable<W, F> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if (self.is_cancelled)() {
            return Err(io::Error::other("the group is shutting down on this node"));
        }
        self.to.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// A frozen copy of the machine, to be saved in the background.
pub(crate) struct Snapshot<M> {
    machine: M,
    position: Cursor,
}

impl<M: StateMachine> Snapshot<M> {
    /// Writes the snapshot to the store's staging area unless cancelled. May block.
    pub(crate) fn save(
        &self,
        store: &mut impl LogStore,
        group: Digest,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Saved, SaveError> {
        let saved = save(&self.machine, self.position, store, group, is_cancelled);
        saved.unwrap_or_else(|panicked| Err(SaveError::Failed(panicked.to_string())))
    }
}

fn save<M: StateMachine>(
    machine: &M,
    position: Cursor,
    store: &mut impl LogStore,
    group: Digest,
    is_cancelled: impl Fn() -> bool,
) -> Result<Result<Saved, SaveError>, Halted> {
    let mut out = Stoppable {
        to: ChunkWriter::new(store, group, position),
        is_cancelled,
    };
    let saved = guarded("state machine", || {
        out.to.attach(&machine.attachments())?;
        machine.save(&mut out)
    })?;
    if (out.is_cancelled)() {
        return Ok(Err(SaveError::Ended));
    }
    let not_stored = |error| match error {
        StoreError::NoSpace { .. } => SaveError::NoSpace,
        other => SaveError::Failed(other.to_string()),
    };
    Ok(match saved {
        Ok(true) => out.to.finish().map_err(not_stored),
        Ok(false) => Err(SaveError::Cannot),
        Err(error) => Err(match out.to.failure() {
            Some(failure) => not_stored(failure),
            None => SaveError::Failed(error.to_string()),
        }),
    })
}

impl<M: StateMachine> Replica<M> {
    /// Checks whether the state machine supports saving, and keeps its initial state for later
    /// resets if that state is at most `INITIAL_BYTES` long.
    pub(crate) fn save_initial(&mut self) -> Result<(), Halted> {
        let mut buffer = LimitedBuffer::default();
        let machine = &self.parts.machine;
        let saved = guarded("state machine", || machine.save(&mut buffer))?;
        // If `save` returned an error, assume that it is supported, as the error may be transient.
        let can_save = saved.as_ref().map_or(true, |can| *can);
        let is_whole = saved.is_ok_and(|can| can) && !buffer.overflowed;
        self.initial.can_save = can_save;
        self.initial.state = is_whole.then_some(buffer.kept);
        Ok(())
    }

    /// Saves the state to the group's staging area unless cancelled. May block.
    pub(crate) fn save(
        &self,
        store: &mut impl LogStore,
        group: Digest,
        is_cancelled: impl Fn() -> bool,
    ) -> Result<Result<Saved, SaveError>, Halted> {
        if self.is_partial {
            return Ok(Err(SaveError::Ended));
        }
        save(
            &self.parts.machine,
            self.committed(),
            store,
            group,
            is_cancelled,
        )
    }

    /// Returns a copy of the state to save in the background, if the machine supports that.
    pub(crate) fn freeze(&self) -> Result<Option<Snapshot<M>>, Halted> {
        if self.is_partial {
            return Ok(None);
        }
        let machine = guarded("state machine", || self.parts.machine.freeze())?;
        Ok(machine.map(|machine| Snapshot {
            machine,
            position: self.committed(),
        }))
    }

    /// Restores the stored snapshot. May block.
    pub(crate) fn restore(
        &mut self,
        store: &mut impl LogStore,
        group: Digest,
        chunks: u32,
    ) -> Result<(), Halted> {
        let unreadable = |error: io::Error| {
            Halted::Storage(format!("the stored state cannot be restored: {error}").into())
        };
        let (mut from, position) = ChunkReader::new(store, group, chunks).map_err(unreadable)?;
        let machine = &mut self.parts.machine;
        let restored = guarded("state machine", || machine.restore(&mut from))?;
        if restored.is_err() {
            // The machine may know that the store is not at fault.
            guarded("state machine", || machine.review())??;
        }
        if !restored.map_err(unreadable)? {
            let why = "the log was compacted, but the state machine cannot restore the snapshot: \
                       implement `StateMachine::restore`";
            return Err(Halted::Storage(why.into()));
        }
        self.parts.applying.reset_to(position);
        self.notify_provider()
    }

    /// Returns how far the state sync allows the log to be compacted.
    pub(crate) fn safe_to_compact(&mut self) -> Result<Option<Index>, Halted> {
        if self.is_partial || !guarded("state machine", || self.parts.machine.may_compact())? {
            return Ok(None);
        }
        let applied = self.committed().index();
        let (provider, parts) = (&mut self.provider, &mut self.parts);
        let safe = guarded("state synchronisation", || {
            provider.safe_to_prune_prefix(parts)
        })?;
        Ok(safe
            .map(|safe| safe.min(applied))
            .filter(|safe| !safe.is_zero()))
    }

    /// Prunes the application's command store after compaction.
    pub(crate) fn compact(&mut self, upto: Index) -> Result<(), Halted> {
        if !self.keeps_commands {
            return Ok(());
        }
        let log = &mut *self.parts.log;
        guarded("command store", || log.prune_prefix(upto))
    }
}
