//! [`Replica`]: one member's copy of a machine, with the state that the library adds to it.
//!
//! `versions` records what the members can run, `audit` compares their digests, and `repeats`
//! recognises commands that are sent again. All of that is replicated, and saved by `snapshot`.
//! Commands come from batches (`execute`), other shards (`deliver`) and timers (`ticks`), and
//! `command` runs each. After a panic, `skips` decides whether to skip the command, and `undo` goes
//! back to it. `duties` decides which entries this member proposes by itself, and `status` what it shows.
//! `tables` looks after the program's tables, and those of the timers and the `ids`. `activation` and
//! `migrating` change the version. `history`, `outputs` and `export` have what others read.

mod activation;
mod audit;
mod command;
mod deliver;
mod duties;
mod execute;
mod export;
mod history;
mod ids;
mod migrating;
mod outputs;
mod repeats;
mod skips;
pub(crate) mod snapshot;
mod status;
mod stored;
mod tables;
mod ticks;
mod undo;
mod versions;

#[cfg(feature = "simulation")]
pub(crate) use command::{Ran, Source};
pub(crate) use status::DAMAGED;
pub use {
    audit::Job,
    command::Caller,
    duties::{Timers, View},
    export::{Content, Export, Part, PartName},
    skips::{Pause, Skip},
    status::Status,
};

use {
    crate::{
        Build, Error, Frozen, Shard, Stopped, Types,
        entry::{Encoded, Entry, Reply, process_of},
        fingerprint::mix,
        history::{self as past, History, Unsent},
        messages::Exchange,
        named::Named,
        outputs::Outbox,
        planted,
        program::Program,
        schedule::Schedule,
        tables::{Binding, Memory, NamedRows, Shelf, catch_loss},
    },
    audit::{Audit, OwnDigests},
    bytes::Bytes,
    command::{Interruption, Witness},
    core::{
        fmt,
        ops::Range,
        sync::atomic::{AtomicU64, Ordering},
    },
    migrating::{Migrating, Trial},
    mosaik_primitives::Digest,
    repeats::Repeats,
    serde::{Deserialize, Serialize},
    skips::{Paused, Skips},
    std::sync::{Arc, OnceLock},
    ticks::Clocks,
    undo::Undo,
    versions::Versions,
};

/// Where an entry is in the log. This is the same on all members.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    /// The term of the leader that appended the entry.
    pub term: u64,
    /// When that leader accepted the entry, in Unix milliseconds.
    pub time_ms: u64,
}

/// The replicated state besides the program's.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Ledger {
    /// The number of entries that have been applied.
    index: u64,
    /// The term of the latest entry.
    term: u64,
    /// A hash of where and when each term began.
    era: u64,
    versions: Versions,
    audit: Audit,
    repeats: Repeats,
    outbox: Outbox,
    shard: Shard,
    exchange: Exchange,
    named: Named,
    schedule: Schedule,
    clocks: Clocks,
    /// The lineage in which timers and leaders' tasks may run. Set only on servers.
    lineage: Option<Digest>,
    /// Whether a leader in that lineage has had tasks of the program.
    has_tasks: bool,
    skips: Skips,
    history: History,
    unsent: Unsent,
    migrating: Migrating,
}

/// What a member's process knows about itself.
#[derive(Clone, Debug)]
struct Own {
    build: Build,
    shard: Shard,
    member: Digest,
    process: u64,
    name: String,
    /// The index of this process's first statement, and the roll call that its latest one answers.
    stated: Option<(u64, u64)>,
    /// The index of the first record that the operator has told this member to ignore.
    overruled: Option<u64>,
    is_overruling: bool,
    /// How often the log has had to be replaced by a snapshot.
    compactions: u64,
    digests: OwnDigests,
    /// The positions of the commands that the operator wants skipped.
    unwanted: Vec<u64>,
    paused: Option<Paused>,
    /// The position of the entry's next command.
    position: u64,
    /// The position of the command that is running, or 0.
    running: Arc<AtomicU64>,
    /// Shared with the copies that are saved or hashed on other threads.
    stopped: Arc<OnceLock<Stopped>>,
    shelf: Arc<Shelf>,
    /// Whether the copy for undoing may have files from before a purge.
    is_purging: bool,
    /// Whether that copy may have a file that is beyond repair.
    has_damaged_checkpoint: bool,
    /// The time of the latest entry.
    time_ms: u64,
    /// That entry's commands, until the history has them.
    ran: Vec<past::Ran>,
    /// The indices of the latest entries that a restore has replayed.
    replayed: Range<u64>,
    trial: Option<Trial>,
    /// The number of `Convert` entries that have had work.
    conversion_steps: u64,
    /// Whether the replica only reads a stopped node's data.
    is_offline: bool,
}

/// One member's copy of a machine.
pub struct Replica {
    ledger: Ledger,
    /// `None` until the machine has been founded.
    program: Option<Box<dyn Program>>,
    own: Own,
    undo: Undo,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("index", &self.ledger.index)
            .finish_non_exhaustive()
    }
}

impl Replica {
    /// Creates an empty replica for the node `member`. `process` must differ for each replica.
    /// Its lower half may stay the same within one process of the operating system.
    pub fn new(build: Build, member: Digest, process: u64, name: &str) -> Self {
        Self {
            ledger: Ledger::default(),
            program: None,
            own: Own {
                build,
                shard: Shard::default(),
                member,
                process,
                name: name.chars().take(versions::MAX_NAME_CHARS).collect(),
                stated: None,
                overruled: None,
                is_overruling: false,
                compactions: 0,
                digests: OwnDigests::default(),
                unwanted: Vec::new(),
                paused: None,
                position: 0,
                running: Arc::default(),
                stopped: Arc::default(),
                shelf: Shelf::new(Arc::new(Memory), 1),
                is_purging: false,
                has_damaged_checkpoint: false,
                time_ms: 0,
                ran: Vec::new(),
                replayed: 0..0,
                trial: None,
                conversion_steps: 0,
                is_offline: false,
            },
            undo: Undo::default(),
        }
    }

    /// Makes this the replica of one of several shards.
    #[must_use]
    pub const fn of_shard(mut self, shard: Shard) -> Self {
        self.own.shard = shard;
        self
    }

    /// If this member first differs from the record at `index`, ignores that record and all others
    /// from before this process started.
    #[must_use]
    pub const fn overruling(mut self, index: Option<u64>) -> Self {
        self.own.overruled = index;
        self
    }

    /// Pauses before the commands at these positions, and proposes to skip them.
    #[must_use]
    pub fn skipping(mut self, positions: Vec<u64>) -> Self {
        self.own.unwanted = positions;
        self
    }

    /// Lets the replica answer queries without a group, after the entries that it has been given.
    pub const fn go_offline(&mut self) {
        self.own.is_offline = true;
    }

    /// Keeps the position of the running command in `running`, and 0 at other times.
    #[must_use]
    pub fn with_running(mut self, running: Arc<AtomicU64>) -> Self {
        self.own.running = running;
        self
    }

    /// Returns why the member must stop. Call this after every other method, and when a [`Job`] ends.
    pub fn stopped(&mut self) -> Option<&Stopped> {
        if let Err(why) = self.compare_states().and_then(|()| self.tend_tables()) {
            self.stop(why);
        }
        self.own.stopped.get()
    }

    fn stop(&self, why: Stopped) {
        self.own.stopped.get_or_init(|| why);
    }

    /// Applies a committed entry. Returns `None` once the member has stopped, or its state is
    /// [lost](Self::loss).
    pub fn apply(&mut self, entry: &[u8], place: Place) -> Option<Reply> {
        let reply = self.apply_witnessed(entry, place, &mut |_| {})?;
        Some(self.disclose(reply))
    }

    /// Hides outcomes while the other members could skip a command without this one's report.
    pub(crate) fn disclose(&self, reply: Reply) -> Reply {
        match reply {
            Reply::Executed(..) if !self.is_current() && !planted("answers-while-absent") => {
                Reply::Withheld
            }
            reply => reply,
        }
    }

    pub(crate) fn apply_witnessed(
        &mut self,
        entry: &[u8],
        place: Place,
        witness: Witness<'_>,
    ) -> Option<Reply> {
        if self.own.stopped.get().is_some() || self.loss().is_some() {
            return None;
        }
        let applied = catch_loss(|| match Entry::decode(entry) {
            Some(Entry::Replay { steps, is_last }) => self.replay(&steps, is_last, witness),
            decoded => self.apply_logged(decoded, entry, place, witness),
        });
        self.own.running.store(0, Ordering::Relaxed);
        applied?.map_err(|why| self.stop(why)).ok()
    }

    /// Applies the `decoded` form of `entry`, and keeps the entry for undoing.
    fn apply_logged(
        &mut self,
        decoded: Option<Entry>,
        entry: &[u8],
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Reply, Stopped> {
        self.undo.record(entry, place);
        let reply = self.step(decoded, entry, place, witness)?;
        self.advance_checkpoint().map(|()| reply)
    }

    fn step(
        &mut self,
        decoded: Option<Entry>,
        entry: &[u8],
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Reply, Stopped> {
        let ledger = &mut self.ledger;
        ledger.index += 1;
        if core::mem::replace(&mut ledger.term, place.term) != place.term {
            ledger.era = [place.term, ledger.index, place.time_ms]
                .into_iter()
                .fold(ledger.era, mix);
        }
        self.own.position = skips::first_position(ledger.index);
        self.own.time_ms = place.time_ms;
        self.own.ran.clear();
        let decoded = decoded.ok_or(Stopped::Format { what: "a command" })?;
        let reply = match self.run(decoded, place, witness) {
            Ok(reply) => reply,
            Err(Interruption::Paused) => Reply::Withheld,
            Err(Interruption::Stopped(why)) => return Err(why),
        };
        // The entries of a pause are recorded by the skip that ends it.
        if self.own.paused.is_none() && self.ledger.history.head.index < self.ledger.index {
            self.record(entry, place, false);
        }
        Ok(reply)
    }

    fn run(
        &mut self,
        entry: Entry,
        place: Place,
        witness: Witness<'_>,
    ) -> Result<Reply, Interruption> {
        let ledger = &mut self.ledger;
        match entry {
            Entry::Activate { era, .. }
            | Entry::Try { era, .. }
            | Entry::Migrate { era, .. }
            | Entry::Mark { era, .. }
            | Entry::Destination { era, .. }
            | Entry::Stored { era, .. }
            | Entry::Exchange { era, .. }
            | Entry::Tick { era, .. }
            | Entry::Resume { era, .. }
            | Entry::Published { era, .. }
            | Entry::Panicked { era, .. }
            | Entry::Skip { era, .. }
                if era != ledger.era && !planted("ignores-eras") =>
            {
                return Ok(Reply::Stale);
            }
            Entry::Statement(statement) => {
                let process = process_of(statement.member, statement.process);
                ledger.skips.note_statement(process, ledger.index);
                ledger.versions.note(statement, ledger.index);
                self.note_own_statement();
            }
            Entry::Mark {
                subject, voters, ..
            } => self.mark(subject, voters)?,
            Entry::Vote {
                mark,
                member,
                digest,
            } => self.vote(mark, member, digest)?,
            Entry::Panicked {
                process, failure, ..
            } => self.note_report(process, *failure, place, witness)?,
            Entry::Skip { position, .. } => self.skip_by_order(position, place, witness)?,
            // A paused member reads on only to learn what becomes of its command.
            _ if self.own.paused.is_some() => return Err(Interruption::Paused),
            Entry::Found { types, state } => self.found(types, &state, Shard::default())?,
            Entry::FoundShard {
                types,
                state,
                shard,
            } => self.found(types, &state, shard)?,
            Entry::RollCall => return Ok(Reply::Roll(ledger.versions.call_roll(ledger.index))),
            Entry::Activate {
                roll,
                version,
                voters,
                ..
            } => match ledger.versions.agreed(version, roll, &voters) {
                Ok(Some(types)) => return self.activate(types),
                Ok(None) => {}
                Err(why) => return Ok(Reply::NotActivated(why)),
            },
            Entry::Migrate {
                roll,
                version,
                voters,
                tried,
                ..
            } => match ledger.versions.agreed(version, roll, &voters) {
                Ok(Some(types)) => return self.migrate(types, tried),
                Ok(None) => {}
                Err(why) => return Ok(Reply::NotActivated(why)),
            },
            Entry::Try { process, types, .. } => self.begin_trial(process, types)?,
            Entry::Convert(count) => self.convert(count.into())?,
            Entry::Retain(retention) => self.retain(retention, place),
            Entry::Forget => self.forget(),
            Entry::Replay { .. } => return Err(Stopped::Format { what: "a replay" }.into()),
            Entry::Execute(batch) => return self.execute(&batch, usize::MAX, place, witness),
            Entry::Submit(batch) => {
                ledger.repeats.keep_ids(place.time_ms);
                return self.execute(&batch, execute::BATCH_OUTCOME_BYTES, place, witness);
            }
            Entry::SubmitWhole(batch) => {
                ledger.repeats.keep_ids(place.time_ms);
                return self.execute(&batch, usize::MAX, place, witness);
            }
            Entry::Lead => {}
            Entry::Purge => self.purge(),
            Entry::Destination { is_topic, .. } => ledger.outbox.is_for_topic = is_topic,
            Entry::Stored { count, .. } => self.note_stored(count),
            Entry::Exchange {
                types,
                deliveries,
                confirmations,
                ..
            } => {
                for (to, link) in confirmations {
                    ledger.exchange.confirm(to, link);
                }
                return self.deliver(types, deliveries, place, witness);
            }
            Entry::Tick {
                member,
                clock_ms,
                voters,
                ..
            } => self.tick(member, clock_ms, &voters, place, witness)?,
            Entry::Resume {
                lineage, has_tasks, ..
            } => (ledger.lineage, ledger.has_tasks) = (Some(lineage), has_tasks),
            Entry::Published { name, link, .. } => self.note_published(&name, link),
            Entry::Absent(members) => {
                let (absent, versions) = (&mut ledger.skips.absent, &ledger.versions);
                absent.extend(members);
                absent.retain(|member| versions.statement(member).is_some());
            }
        }
        Ok(Reply::Done)
    }

    fn check_shard(&self, stored: Shard) -> Result<(), Stopped> {
        if stored == self.own.shard || planted("runs-any-shard") {
            return Ok(());
        }
        Err(Stopped::Shards {
            stored: stored.count,
            configured: self.own.shard.count,
        })
    }

    fn found(&mut self, types: Types, state: &[u8], shard: Shard) -> Result<(), Stopped> {
        if self.program.is_none() {
            self.check_shard(shard)?;
            self.ledger.shard = shard;
            let versions = core::slice::from_ref(&types);
            let tables = Binding::new(&self.own.shelf, versions, NamedRows::new());
            self.program = Some(self.own.build.open(state, tables)?);
            self.ledger.versions.activate(types);
        }
        Ok(())
    }

    /// Notes whether the state has a statement of this process. From then on, the member has
    /// compared every record from before its start.
    fn note_own_statement(&mut self) {
        let own = &mut self.own;
        let Some((index, roll)) = self.ledger.versions.stated_by(&own.member, own.process) else {
            return;
        };
        if own.stated.is_none() && own.is_overruling {
            // Members that replay the log must not meet the overruled records.
            own.compactions += 1;
        }
        own.stated = Some((own.stated.map_or(index, |(first, _)| first), roll));
    }

    /// Returns the program, or `None` unless `types` is the active version.
    fn program_of(&self, types: u64) -> Result<Option<&dyn Program>, Error> {
        let is_active = self.serving()?.id() == types;
        Ok(self.program.as_deref().filter(|_| is_active))
    }

    /// Answers the query of a service, or returns `None` if the query is not in the active version.
    pub fn query(&self, query: &Encoded, sender: Option<&str>) -> Result<Option<Bytes>, Error> {
        let answer = |program: &dyn Program| program.query(&query.bytes, sender, self.ledger.shard);
        self.program_of(query.types)?.map(answer).transpose()
    }

    /// Returns a copy for queries in the version `types`, if that is active and the machine offers one.
    pub fn freeze_for_queries(&self, types: u64) -> Result<Option<Frozen>, Error> {
        // The first write during such a query would copy a table's open generation.
        let program = self.program_of(types)?;
        let program = program.filter(|program| program.tables().is_empty());
        let copy = program.and_then(Program::freeze);
        Ok(copy.map(|copy| Frozen(copy.into(), self.ledger.shard)))
    }

    /// Returns the machine's own gauges, or none while the member does not serve.
    pub fn gauges(&self) -> Vec<(&'static str, f64)> {
        let program = self.program.as_deref().filter(|_| self.serving().is_ok());
        let mut gauges = program.map_or_default(Program::gauges);
        if let count @ 1.. = self.conversions() {
            gauges.push(("tables_to_convert", count as f64));
        }
        gauges
    }

    /// Returns the program's machine, once that has been founded, and unless a panic or a loss has torn it.
    #[cfg(feature = "simulation")]
    pub(crate) fn machine(&self) -> Option<&dyn core::any::Any> {
        let is_whole = self.own.paused.is_none() && self.loss().is_none();
        let program = self.program.as_ref().filter(|_| is_whole);
        Some(program?.machine())
    }

    /// Hashes the program's state, once that has been founded.
    #[cfg(feature = "simulation")]
    pub(crate) fn fingerprint(&self) -> Result<Option<u64>, Stopped> {
        let found = self.program.as_ref().map(|program| program.fingerprint());
        Ok(found.transpose()?.map(|found| found.hash))
    }
}
