//! [`Machine`]: connects a log's table to its group.

use {
    super::{Command, Table, snapshot::Snapshot},
    core::sync::atomic::Ordering,
    mosaik_groups::{ApplyContext, LogReplaySync, StateMachine},
    mosaik_primitives::Digest,
    mosaik_topics::{
        state::{Entry, Outcome},
        wire::unix_ms,
    },
    std::{io, sync::Arc},
};

pub(crate) struct Machine {
    table: Arc<Table>,
    frozen: Option<Snapshot>,
}

impl Machine {
    pub(super) const fn new(table: Arc<Table>) -> Self {
        Self {
            table,
            frozen: None,
        }
    }
}

impl Table {
    /// Applies a command that was committed at the time `now`. There is no outcome unless the
    /// command is for a topic that continues in this log.
    pub(in crate::topics) fn apply(&self, command: Command, now: u64) -> Option<Outcome> {
        let entry = match (command, &self.own) {
            (Command::For(key, entry), _) => {
                let store = self.by_key(&key)?;
                return (!store.is_closed.load(Ordering::Acquire)).then(|| store.apply(entry, now));
            }
            (Command::Own(operation), _) => Entry::Own(operation),
            (Command::Request(turn, operation), _) => Entry::Request(turn, operation),
            (Command::Import(step), _) => Entry::Import(step),
            (Command::Close, Some(store)) => {
                store.is_closed.store(true, Ordering::Release);
                store.wake();
                return None;
            }
            (Command::Change(change), None) => {
                self.change(*change);
                return None;
            }
            (Command::Close | Command::Change(_), _) => return None,
        };
        let store = self.own.as_ref()?;
        (!store.is_closed.load(Ordering::Acquire)).then(|| store.apply(entry, now))
    }
}

impl StateMachine for Machine {
    type Command = Command;
    type Query = ();
    type QueryResult = Outcome;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> Digest {
        Digest::hash(b"mosaik topic")
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        self.apply_with_result(command, context);
    }

    fn apply_with_result(
        &mut self,
        command: Command,
        context: &dyn ApplyContext,
    ) -> Option<Outcome> {
        self.table.apply(command, unix_ms(context.committed_time()))
    }

    fn query(&self, (): ()) -> Outcome {
        Outcome::Done
    }

    fn start_over(&mut self) -> bool {
        self.table.clear();
        true
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self {
            table: Arc::clone(&self.table),
            frozen: Some(self.table.freeze()),
        })
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        match &self.frozen {
            Some(snapshot) => snapshot.write(out)?,
            None => self.table.freeze().write(out)?,
        }
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        self.table.restore(from).map(|()| true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
