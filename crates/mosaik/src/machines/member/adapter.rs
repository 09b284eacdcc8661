//! [`Adapter`]: the [`StateMachine`] that runs a machine's [`Replica`] in an ordinary group.

use {
    super::{
        files::Files,
        load::{Call, Load},
        penalty::Penalty,
        predecessor::{self, MARKER, Predecessor},
    },
    crate::machines::{Error, Types, raw::Raw},
    bytes::Bytes,
    core::{
        convert::Infallible,
        panic::AssertUnwindSafe,
        sync::atomic::{AtomicU64, Ordering},
        time::Duration,
    },
    mosaik_groups::{
        ApplyContext, Halted, LeadershipPreference, LogReplaySync, StateMachine, panic_text,
    },
    mosaik_machines::{
        Encoded, Entry, Export, Frozen, HistoryPage, Link, NamedPage, Page, Pending, Place,
        Replica, Reply, Since, Status, Step, Timers, View,
    },
    mosaik_peers::util::spawn_blocking,
    mosaik_primitives::{Datum, Digest, UniqueId},
    mosaik_topics::wire::unix_ms,
    std::{io, panic::catch_unwind, sync::Arc, time::Instant},
    tokio::sync::{Notify, watch},
};

/// How often a member whose tables cannot be written looks whether they have been.
const ROOM_INTERVAL: Duration = Duration::from_millis(100);

/// A query from the member's tasks to its replica.
#[derive(Clone, Debug)]
pub(super) enum ReplicaQuery {
    Nothing,
    /// Has the name of the service that asks.
    Query(Encoded, Option<String>),
    /// Passes the machine's gauges to its [`Load`].
    Gauges,
    Outputs(u64),
    /// Asks for the outputs of this name, after the last one that their topic has.
    NamedOutputs(&'static str, Link),
    /// Asks for the messages to a shard, after the one that it has received.
    Pending(u32, Link),
    Duties(View, Timers),
    /// Asks for the commands of one service, or of all.
    History(Since, Option<String>),
    /// Asks for about this many bytes of the entries from an index on.
    Steps(u64, usize),
    Export,
    Activation {
        version: u32,
        roll: u64,
        voters: Vec<Digest>,
    },
}

#[derive(Clone, Debug)]
pub(super) enum ReplicaAnswer {
    Nothing,
    Reply(Reply),
    /// `None` if the query is not in the active version.
    Answer(Option<Bytes>),
    /// A copy that answers the query on another thread.
    Frozen(Frozen),
    Page(Page),
    NamedPage(NamedPage),
    Pending(Pending),
    Duties(Vec<Entry>, Timers),
    Activation(Option<Entry>),
    History(HistoryPage),
    Steps(Vec<Step>),
    Export(Arc<Export>),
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

/// The replica's state that the member's tasks can read without a query.
#[derive(Clone, Default)]
pub(super) struct Published {
    pub(super) status: watch::Sender<Status>,
    /// The number of entries that have been applied. It changes too often to be part of `status`.
    pub(super) index: Arc<AtomicU64>,
    /// Wakes the task that exchanges messages, for each of the machine's shards.
    pub(super) exchanges: Arc<[Notify]>,
    pub(super) shard: u32,
    /// `None` for a frozen copy.
    pub(super) load: Option<Arc<Load>>,
    pub(super) penalty: Penalty,
}

impl Published {
    fn measure(&self, call: Call) -> Option<impl Sized + use<>> {
        Some(self.load.as_ref()?.measure(call))
    }

    /// Wakes the shards that may have something to exchange with this one after a change.
    fn wake_exchanges(&self, before: &Status, after: &Status) {
        let general = |status: &Status| {
            let versions = status.versions.len();
            (
                status.is_current,
                status.disputed,
                status.is_outbox_full,
                versions,
            )
        };
        let concerns_all = general(before) != general(after);
        if !concerns_all && before.pairs == after.pairs {
            return;
        }
        for (exchange, other) in self.exchanges.iter().zip(0..) {
            if concerns_all || other == self.shard || before.pair(other) != after.pair(other) {
                exchange.notify_one();
            }
        }
    }
}

pub(super) struct Adapter {
    replica: Replica,
    published: Published,
    files: Arc<Files>,
    signature: UniqueId,
    /// The prefix of every entry and snapshot. Empty unless the group has had a predecessor.
    marker: &'static [u8],
    /// Holds the state until the group is converted, with the types that it is converted to.
    predecessor: Option<(Box<dyn Predecessor>, Types)>,
    /// Whether this process has converted the group, whose log must then be compacted.
    has_converted: bool,
    failure: Option<Halted>,
}

impl Adapter {
    pub(super) fn new(
        replica: Replica,
        published: Published,
        files: Arc<Files>,
        predecessor: Option<(Box<dyn Predecessor>, Types)>,
    ) -> Self {
        let (signature, marker) = match &predecessor {
            Some((predecessor, _)) => (predecessor.signature(), MARKER),
            None => (UniqueId::from("mosaik.machines"), &[][..]),
        };
        Self {
            replica,
            published,
            files,
            signature,
            marker,
            predecessor,
            has_converted: false,
            failure: None,
        }
    }

    fn publish(&self) {
        let mut status = self.replica.status();
        status.compactions += u64::from(self.has_converted);
        status.is_busy &= self.predecessor.is_none();
        let Published {
            status: shown,
            index,
            ..
        } = &self.published;
        index.store(self.replica.index(), Ordering::Relaxed);
        shown.send_if_modified(|shown| {
            let has_changed = *shown != status;
            self.published.wake_exchanges(shown, &status);
            *shown = status;
            has_changed
        });
    }

    /// Waits while the other members commit more than this one's disk takes.
    fn await_room(&mut self) {
        while self.replica.is_backlogged()
            && self.replica.stopped().is_none()
            && !self.files.is_abandoned()
        {
            self.publish();
            std::thread::sleep(ROOM_INTERVAL);
        }
    }

    fn run(
        &mut self,
        command: &Bytes,
        context: &dyn ApplyContext,
    ) -> Result<Option<Reply>, Halted> {
        let _stopwatch = self.published.measure(Call::Apply);
        let place = Place {
            term: context.committed().term().as_u64(),
            time_ms: unix_ms(context.committed_time()),
        };
        let Some(entry) = command.strip_prefix(self.marker) else {
            let Some((predecessor, _)) = &mut self.predecessor else {
                tracing::warn!("a command from before the group became a machine was not applied");
                return Ok(None);
            };
            return predecessor.apply(command, context).map(|()| None);
        };
        let apply = || {
            let Some((predecessor, types)) = self.predecessor.take() else {
                return Ok(self.replica.apply(entry, place));
            };
            let founding = predecessor::founding(predecessor, command, &types)?;
            self.has_converted = true;
            Ok(self.replica.apply(&founding, place))
        };
        // The replica catches commands' panics. Catch the others here. A converted group may have `PanicPolicy::Skip`, which would leave half
        // a batch applied.
        catch_unwind(AssertUnwindSafe(apply)).unwrap_or_else(|panic| {
            Err(Halted::Panicked {
                index: context.committed().index(),
                message: panic_text(&*panic).into(),
            })
        })
    }
}

impl StateMachine for Adapter {
    type Command = Raw;
    type Query = Local<ReplicaQuery>;
    type QueryResult = Local<Result<ReplicaAnswer, Error>>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.signature
    }

    fn apply(&mut self, command: Raw, context: &dyn ApplyContext) {
        self.apply_batch([command], context);
    }

    fn apply_batch(&mut self, commands: impl IntoIterator<Item = Raw>, context: &dyn ApplyContext) {
        self.await_room();
        let (began, skips) = (Instant::now(), self.replica.skips().0);
        for Raw(command) in commands {
            if self.failure.is_some() {
                break;
            }
            match self.run(&command, context) {
                Ok(Some(reply)) => {
                    context.set_result(Local(Ok::<_, Error>(ReplicaAnswer::Reply(reply))));
                }
                Ok(None) => {}
                Err(why) => self.failure = Some(why),
            }
        }
        if let (count, Some(caller)) = self.replica.skips()
            && count != skips
        {
            self.published
                .penalty
                .impose(caller.clone(), began.elapsed());
        }
        // Callers look at the status as soon as they have their results.
        self.publish();
    }

    fn query(&self, Local(question): Local<ReplicaQuery>) -> Self::QueryResult {
        let replica = &self.replica;
        Local(match question {
            _ if self.failure.is_some() => {
                Err(Error::Unavailable("the member has stopped".to_owned()))
            }
            ReplicaQuery::Nothing => Ok(ReplicaAnswer::Nothing),
            // Propose nothing before the conversion. Earlier builds are still members, and could
            // not decode an entry.
            ReplicaQuery::Duties(..) if self.predecessor.is_some() => Ok(ReplicaAnswer::Nothing),
            ReplicaQuery::Query(query, sender) => {
                if let Ok(Some(copy)) = replica.freeze_for_queries(query.types) {
                    Ok(ReplicaAnswer::Frozen(copy))
                } else {
                    let _stopwatch = self.published.measure(Call::Query);
                    (replica.query(&query, sender.as_deref())).map(ReplicaAnswer::Answer)
                }
            }
            ReplicaQuery::Gauges => {
                if let Some(load) = &self.published.load {
                    load.set_gauges(replica.gauges());
                }
                Ok(ReplicaAnswer::Nothing)
            }
            ReplicaQuery::History(since, sender) => replica
                .history(since, sender.as_deref())
                .map(ReplicaAnswer::History),
            ReplicaQuery::Steps(first, bytes) => {
                replica.steps(first, bytes).map(ReplicaAnswer::Steps)
            }
            ReplicaQuery::Export => replica.export().map(Arc::new).map(ReplicaAnswer::Export),
            ReplicaQuery::Outputs(count) => replica.outputs(count).map(ReplicaAnswer::Page),
            ReplicaQuery::NamedOutputs(name, after) => replica
                .named_outputs(name, after)
                .map(ReplicaAnswer::NamedPage),
            ReplicaQuery::Pending(to, received) => {
                replica.pending(to, received).map(ReplicaAnswer::Pending)
            }
            ReplicaQuery::Duties(view, mut timers) => {
                let entries = replica.duties(&view, &mut timers);
                Ok(ReplicaAnswer::Duties(entries, timers))
            }
            ReplicaQuery::Activation {
                version,
                roll,
                voters,
            } => replica
                .activation(version, roll, voters)
                .map(ReplicaAnswer::Activation),
        })
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        if let Some(why) = &self.failure {
            return Err(io::Error::other(why.clone()));
        }
        if let Some((predecessor, _)) = &self.predecessor {
            // Return an error rather than `false`. The group asks only once whether its state can
            // be saved, and after the conversion it can.
            let cannot = || io::Error::other("the state can be saved once the group is a machine");
            return predecessor.save(out)?.then_some(true).ok_or_else(cannot);
        }
        out.write_all(self.marker)?;
        self.replica.save(out).map(|()| true)
    }

    fn freeze(&self) -> Option<Self> {
        Some(Self {
            replica: self.replica.freeze()?,
            published: Published::default(),
            files: Arc::clone(&self.files),
            predecessor: None,
            failure: self.failure.clone(),
            ..*self
        })
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut snapshot = Vec::new();
        from.read_to_end(&mut snapshot)?;
        match (snapshot.strip_prefix(self.marker), &mut self.predecessor) {
            (Some(snapshot), _) => {
                self.predecessor = None;
                self.replica.restore(snapshot);
            }
            (None, Some((predecessor, _))) => return predecessor.restore(&mut &snapshot[..]),
            (None, None) => return Ok(false),
        }
        self.publish();
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        let predecessor = self.predecessor.as_ref();
        predecessor.map_or_default(|(plain, _)| plain.leadership_preference())
    }

    fn decode_command(bytes: &Bytes) -> Result<Raw, Infallible> {
        Ok(Raw(bytes.clone()))
    }

    /// Allows compaction only before the conversion, or while the replica serves. A build with a
    /// changed rule must be checked against the records in its log before it replaces that log.
    fn may_compact(&self) -> bool {
        self.predecessor.is_some() || self.replica.serving().is_ok()
    }

    fn attachments(&self) -> Vec<u128> {
        self.files.stage(self.replica.files())
    }

    fn lend_attachments(&self) {
        self.files.lend(self.replica.files());
    }

    fn has_lost_state(&self) -> bool {
        self.replica.loss().is_some()
    }

    fn review(&mut self) -> Result<(), Halted> {
        for (id, why) in self.files.take_unrepaired() {
            self.replica.note_unreadable(id, why);
        }
        if let Some(job) = self.replica.take_job() {
            // The job stores its result in the replica, which `duties::propose` keeps polling.
            drop(spawn_blocking(job));
        }
        let stopped = self.replica.stopped().cloned().map(Halted::Machine);
        self.publish();
        self.failure.clone().or(stopped).map_or(Ok(()), Err)
    }
}
