//! Saves and restores a replica's state, for snapshots and resets.

use {
    super::{
        super::{
            context::{ApplyContext, Applying},
            cursor::Cursor,
            error::Halted,
            index::Index,
            machine::StateMachine,
            setup::SaveError,
            store::{ChunkReader, ChunkWriter, Saved},
            sync::StateSyncProvider,
        },
        Replica, guarded,
    },
    mosaik_primitives::Digest,
    mosaik_storage::LogStore,
    std::io::{self, Write},
};

/// Maximum size of the initial state that is kept for resets.
const INITIAL_BYTES: usize = 64 << 10;

/// Creates a state machine in its initial state.
pub(in crate::groups) type Remake<M> = Box<dyn Fn() -> M + Send + Sync>;

/// The means to reset a machine to its initial state.
pub(super) struct Initial<M> {
    can_save: bool,
    pub(super) remake: Option<Remake<M>>,
    state: Option<Vec<u8>>,
}

impl<M> Default for Initial<M> {
    fn default() -> Self {
        Self {
            can_save: false,
            remake: None,
            state: None,
        }
    }
}

impl<M: StateMachine> Initial<M> {
    pub(super) const fn can_save(&self) -> bool {
        self.can_save
    }

    /// Resets `machine` to the initial state. Returns whether that succeeded.
    pub(super) fn bring_back(&self, machine: &mut M) -> bool {
        if let Some(remake) = &self.remake {
            *machine = remake();
            return true;
        }
        let Some(state) = &self.state else {
            return false;
        };
        machine.restore(&mut &state[..]).unwrap_or_else(|error| {
            tracing::error!(%error, "the state before the first command could not be restored");
            false
        })
    }
}

/// A size-limited write buffer.
#[derive(Default)]
struct Little {
    kept: Vec<u8>,
    is_more: bool,
}

impl Write for Little {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.is_more |= self.kept.len() + data.len() > INITIAL_BYTES;
        if self.is_more {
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

/// A writer that can be cancelled.
struct Stoppable<W, F> {
    to: W,
    is_over: F,
}

impl<W: Write, F: Fn() -> bool> Write for Stoppable<W, F> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if (self.is_over)() {
            return Err(io::Error::other("the group ends on this node"));
        }
        self.to.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

/// A frozen copy of the machine, to be saved in the background.
pub(in crate::groups) struct Snapshot<M> {
    machine: M,
    position: Cursor,
}

impl<M: StateMachine> Snapshot<M> {
    /// Stages the snapshot unless cancelled. May block.
    pub(in crate::groups) fn save(
        &self,
        store: &mut impl LogStore,
        group: Digest,
        is_over: impl Fn() -> bool,
    ) -> Result<Saved, SaveError> {
        let saved = save(&self.machine, self.position, store, group, is_over);
        saved.unwrap_or_else(|panicked| Err(SaveError::Failed(panicked.to_string())))
    }
}

fn save<M: StateMachine>(
    machine: &M,
    position: Cursor,
    store: &mut impl LogStore,
    group: Digest,
    is_over: impl Fn() -> bool,
) -> Result<Result<Saved, SaveError>, Halted> {
    let mut out = Stoppable {
        to: ChunkWriter::new(store, group, position),
        is_over,
    };
    let saved = guarded("state machine", || machine.save(&mut out))?;
    let Stoppable { to: out, is_over } = out;
    if is_over() {
        return Ok(Err(SaveError::Ended));
    }
    Ok(match saved {
        Ok(true) => out
            .finish()
            .map_err(|error| SaveError::Failed(error.to_string())),
        Ok(false) => Err(SaveError::Cannot),
        Err(error) => {
            let why = out
                .failure()
                .map_or_else(|| error.to_string(), |why| why.to_string());
            Err(SaveError::Failed(why))
        }
    })
}

impl<M: StateMachine> Replica<M> {
    /// Checks whether the machine supports saving, and stores its initial state if that is small.
    pub(in crate::groups) fn keep_initial(&mut self) -> Result<(), Halted> {
        let mut little = Little::default();
        let machine = &self.parts.machine;
        let saved = guarded("state machine", || machine.save(&mut little))?;
        // An error may be transient, so assume that saving is supported.
        let can_save = saved.as_ref().map_or(true, |can| *can);
        let is_whole = saved.is_ok_and(|can| can) && !little.is_more;
        self.initial.can_save = can_save;
        self.initial.state = is_whole.then_some(little.kept);
        Ok(())
    }

    /// Saves the state to the group's staging area unless cancelled. May block.
    pub(in crate::groups) fn save(
        &self,
        store: &mut impl LogStore,
        group: Digest,
        is_over: impl Fn() -> bool,
    ) -> Result<Result<Saved, SaveError>, Halted> {
        if self.is_partial {
            return Ok(Err(SaveError::Ended));
        }
        save(&self.parts.machine, self.committed(), store, group, is_over)
    }

    /// Returns a copy of the state to save in the background, if the machine supports that.
    pub(in crate::groups) fn freeze(&self) -> Result<Option<Snapshot<M>>, Halted> {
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
    pub(in crate::groups) fn restore(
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
        if !restored.map_err(unreadable)? {
            let why = "the log was cut, and the state machine does not restore what was saved: \
                       implement `StateMachine::restore`";
            return Err(Halted::Storage(why.into()));
        }
        let (network, group) = {
            let applying = &self.parts.applying;
            (*applying.network_id(), *applying.group_id())
        };
        self.parts.applying = Applying::new(network, group, position);
        self.tell_provider()
    }

    /// Returns how far the state sync allows the log to be compacted.
    pub(in crate::groups) fn safe_to_cut(&mut self) -> Result<Option<Index>, Halted> {
        if self.is_partial {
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
    pub(in crate::groups) fn cut(&mut self, upto: Index) -> Result<(), Halted> {
        if !self.keeps_commands {
            return Ok(());
        }
        let log = &mut *self.parts.log;
        guarded("the store of commands", || log.prune_prefix(upto))
    }
}
