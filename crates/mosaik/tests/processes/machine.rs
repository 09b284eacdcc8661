//! Replicated registers, as state machines with and without snapshots.

use {
    super::history::{Call, Id},
    mosaik::{
        UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, io},
};

/// The maximum number of command ids in one query result.
const PAGE: usize = 10_000;

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Command {
    pub(crate) id: Id,
    pub(crate) key: usize,
    pub(crate) call: Call,
    /// Grows the log to trigger compaction.
    pub(crate) padding: Vec<u8>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Query {
    Value(usize),
    Before(Id),
    /// A page of applied command ids, starting at this offset.
    Held(usize),
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Answer {
    Value(u64),
    Held(Vec<Id>),
}

/// Registers that also record each command's id and the register's previous value.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Registers {
    values: BTreeMap<usize, u64>,
    before: BTreeMap<Id, u64>,
    held: Vec<Id>,
}

impl Registers {
    fn apply(&mut self, command: &Command) {
        let value = self.values.entry(command.key).or_default();
        self.before.insert(command.id, *value);
        *value = command.call.after(*value);
        self.held.push(command.id);
    }

    fn query(&self, query: &Query) -> Answer {
        match query {
            Query::Value(key) => Answer::Value(self.values.get(key).copied().unwrap_or(0)),
            Query::Before(id) => Answer::Value(self.before[id]),
            Query::Held(from) => {
                let some = self.held.iter().skip(*from).take(PAGE);
                Answer::Held(some.copied().collect())
            }
        }
    }
}

pub(crate) trait RegisterMachine:
    StateMachine<Command = Command, Query = Query, QueryResult = Answer> + Default
{
    /// Bytes of padding in each command.
    const PADDING: usize;
}

/// A state machine without snapshots, whose members catch up by replaying the whole log.
pub(crate) type Replayed = Machine<false>;
/// A state machine with snapshots, whose log is compacted. Lagging members receive a snapshot.
pub(crate) type Snapshotted = Machine<true>;

#[derive(Default)]
pub(crate) struct Machine<const SAVES: bool>(Registers);

impl<const SAVES: bool> RegisterMachine for Machine<SAVES> {
    const PADDING: usize = if SAVES { 1 << 10 } else { 0 };
}

impl<const SAVES: bool> StateMachine for Machine<SAVES> {
    type Command = Command;
    type Query = Query;
    type QueryResult = Answer;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("test.registers")
    }

    fn apply(&mut self, command: Command, _: &dyn ApplyContext) {
        self.0.apply(&command);
    }

    fn query(&self, query: Query) -> Answer {
        self.0.query(&query)
    }

    fn start_over(&mut self) -> bool {
        *self = Self::default();
        true
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        if SAVES {
            serde_json::to_writer(out, &self.0)?;
        }
        Ok(SAVES)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        if SAVES {
            self.0 = serde_json::from_reader(from)?;
        }
        Ok(SAVES)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}
