//! [`Adapter`]: the [`StateMachine`] that runs a machine's [`Replica`] in an ordinary group.

use {
    crate::{
        groups::{ApplyContext, Halted, LogReplaySync, StateMachine},
        machines::{Error, raw::Raw},
        util::{inspection::millis, spawn_blocking},
    },
    bytes::Bytes,
    core::convert::Infallible,
    mosaik_machines::{Encoded, Entry, Page, Place, Replica, Reply, Status, Timers, View},
    mosaik_primitives::{Datum, Digest, UniqueId},
    std::{io, time::SystemTime},
    tokio::sync::watch,
};

/// What the member's tasks ask its replica.
#[derive(Clone, Debug)]
pub(super) enum Question {
    Nothing,
    Query(Encoded),
    Outputs(u64),
    Duties(View, Timers),
    Activation {
        version: u32,
        roll: u64,
        voters: Vec<Digest>,
    },
}

#[derive(Clone, Debug)]
pub(super) enum Finding {
    Nothing,
    Reply(Reply),
    /// `None` if the query is not in the active version.
    Answer(Option<Bytes>),
    Page(Page),
    Duties(Vec<Entry>, Timers),
    Activation(Option<Entry>),
}

/// A query or result of the group, which never leaves the process.
#[derive(Clone, Debug)]
pub(super) struct Local<T>(pub(super) T);

impl<T: Send + 'static> Datum for Local<T> {
    type DecodeError = io::Error;
    type EncodeError = io::Error;

    fn encode(&self) -> io::Result<Bytes> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn decode(_: &[u8]) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

pub(super) struct Adapter {
    pub(super) replica: Replica,
    pub(super) status: watch::Sender<Status>,
}

impl Adapter {
    fn publish(&self) {
        let status = self.replica.status();
        self.status.send_if_modified(|shown| {
            let has_changed = *shown != status;
            *shown = status;
            has_changed
        });
    }
}

impl StateMachine for Adapter {
    type Command = Raw;
    type Query = Local<Question>;
    type QueryResult = Local<Result<Finding, Error>>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik.machines")
    }

    fn apply(&mut self, entry: Raw, context: &dyn ApplyContext) {
        self.apply_batch([entry], context);
    }

    fn apply_batch(&mut self, entries: impl IntoIterator<Item = Raw>, context: &dyn ApplyContext) {
        for Raw(entry) in entries {
            let time = context
                .committed_time()
                .duration_since(SystemTime::UNIX_EPOCH);
            let place = Place {
                term: context.committed().term().as_u64(),
                time_ms: time.map_or(0, millis),
            };
            if let Some(reply) = self.replica.apply(&entry, place) {
                context.set_result(Local(Ok::<_, Error>(Finding::Reply(reply))));
            }
        }
        // Callers look at the status as soon as they have their results.
        self.publish();
    }

    fn query(&self, Local(question): Local<Question>) -> Self::QueryResult {
        let replica = &self.replica;
        Local(match question {
            Question::Nothing => Ok(Finding::Nothing),
            Question::Query(query) => replica.query(&query).map(Finding::Answer),
            Question::Outputs(count) => replica.outputs(count).map(Finding::Page),
            Question::Duties(view, mut timers) => {
                let entries = replica.duties(&view, &mut timers);
                Ok(Finding::Duties(entries, timers))
            }
            Question::Activation {
                version,
                roll,
                voters,
            } => replica
                .activation(version, roll, voters)
                .map(Finding::Activation),
        })
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        self.replica.save(out).map(|()| true)
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self {
            replica: self.replica.freeze()?,
            status: self.status.clone(),
        })
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut snapshot = Vec::new();
        from.read_to_end(&mut snapshot)?;
        self.replica.restore(&snapshot);
        self.publish();
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn decode_command(bytes: &Bytes) -> Result<Raw, Infallible> {
        Ok(Raw(bytes.clone()))
    }

    fn review(&mut self) -> Result<(), Halted> {
        if let Some(job) = self.replica.take_job() {
            // The job leaves its result in the replica, which the duties keep asking meanwhile.
            drop(spawn_blocking(job));
        }
        let stopped = self.replica.stopped().cloned();
        self.publish();
        stopped.map_or(Ok(()), |why| Err(Halted::Machine(why)))
    }
}
