//! [`Replica`]: one member's copy of a machine, with the state that the library adds to it.
//!
//! `versions` records what the members can run, `audit` compares their digests, and `repeats`
//! recognises commands that are sent again. All of that is replicated, and saved by `snapshot`.
//! `deliver` exchanges commands with other shards. `duties` decides which entries this member proposes by itself.

mod audit;
mod deliver;
mod duties;
mod execute;
mod repeats;
mod snapshot;
mod versions;

pub use {
    audit::Job,
    duties::{Status, Timers, View},
};

use {
    crate::{
        Build, Error, Shard, Stopped, Types,
        build::{Effects, Program},
        entry::{Batch, Encoded, Entry, Reply},
        fingerprint::mix,
        messages::Exchange,
        outputs::{Outbox, Page},
        planted,
    },
    audit::{Audit, OwnDigests},
    bytes::Bytes,
    core::fmt,
    mosaik_primitives::Digest,
    repeats::Repeats,
    serde::{Deserialize, Serialize},
    std::sync::{Arc, OnceLock},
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

/// Sees each command that reaches the program, as its batch and its place in that batch.
type Witness<'a> = &'a mut dyn FnMut(&Batch, usize, &Effects);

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
    /// A snapshot has these two only if the machine has shards, or has sent a command.
    #[serde(skip)]
    shard: Shard,
    #[serde(skip)]
    exchange: Exchange,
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
    /// Shared with the copies that are saved or hashed on other threads.
    stopped: Arc<OnceLock<Stopped>>,
}

/// One member's copy of a machine.
pub struct Replica {
    ledger: Ledger,
    /// `None` until the machine has been founded.
    program: Option<Box<dyn Program>>,
    own: Own,
}

impl fmt::Debug for Replica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replica")
            .field("index", &self.ledger.index)
            .finish_non_exhaustive()
    }
}

impl Replica {
    /// Creates an empty replica for the node `member`. `process` must differ at each start.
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
                stopped: Arc::default(),
            },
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

    /// Returns why the member must stop. Call this after every other method, and when a [`Job`] ends.
    pub fn stopped(&mut self) -> Option<&Stopped> {
        if let Err(why) = self.compare_states() {
            self.stop(why);
        }
        self.own.stopped.get()
    }

    fn stop(&self, why: Stopped) {
        self.own.stopped.get_or_init(|| why);
    }

    /// Applies a committed entry. Returns `None` once the member has stopped.
    pub fn apply(&mut self, entry: &[u8], place: Place) -> Option<Reply> {
        self.apply_witnessed(entry, place, &mut |_, _, _| {})
    }

    pub(crate) fn apply_witnessed(
        &mut self,
        entry: &[u8],
        place: Place,
        witness: Witness<'_>,
    ) -> Option<Reply> {
        if self.own.stopped.get().is_some() {
            return None;
        }
        let ledger = &mut self.ledger;
        ledger.index += 1;
        if core::mem::replace(&mut ledger.term, place.term) != place.term {
            ledger.era = [place.term, ledger.index, place.time_ms]
                .into_iter()
                .fold(ledger.era, mix);
        }
        Entry::decode(entry)
            .ok_or(Stopped::Format { what: "a command" })
            .and_then(|entry| self.run(entry, place, witness))
            .map_err(|why| self.stop(why))
            .ok()
    }

    fn run(&mut self, entry: Entry, place: Place, witness: Witness<'_>) -> Result<Reply, Stopped> {
        let ledger = &mut self.ledger;
        match entry {
            Entry::Activate { era, .. }
            | Entry::Mark { era, .. }
            | Entry::Destination { era, .. }
            | Entry::Stored { era, .. }
            | Entry::Exchange { era, .. }
                if era != ledger.era && !planted("ignores-eras") =>
            {
                return Ok(Reply::Stale);
            }
            Entry::Found { types, state } => self.found(types, &state, Shard::default())?,
            Entry::FoundShard {
                types,
                state,
                shard,
            } => self.found(types, &state, shard)?,
            Entry::Statement(statement) => {
                ledger.versions.note(statement, ledger.index);
                self.note_own_statement();
            }
            Entry::RollCall => return Ok(Reply::Roll(ledger.versions.call_roll(ledger.index))),
            Entry::Activate {
                roll,
                version,
                voters,
                ..
            } => match ledger.versions.agreed(version, roll, &voters) {
                Ok(Some(types)) => self.activate(types)?,
                Ok(None) => {}
                Err(why) => return Ok(Reply::NotActivated(why)),
            },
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
            Entry::Mark {
                subject, voters, ..
            } => self.mark(subject, voters)?,
            Entry::Vote {
                mark,
                member,
                digest,
            } => self.vote(mark, member, digest)?,
            Entry::Destination { is_topic, .. } => ledger.outbox.is_for_topic = is_topic,
            Entry::Stored { count, .. } => {
                let count = count + u64::from(planted("drops-unstored-outputs"));
                ledger.outbox.remove_upto(count);
            }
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
            self.program = Some(self.own.build.open(&types, state)?);
            self.ledger.versions.activate(types);
        }
        Ok(())
    }

    fn activate(&mut self, types: Types) -> Result<(), Stopped> {
        let (Some(program), Some(active)) = (&mut self.program, self.ledger.versions.active())
        else {
            return Ok(());
        };
        self.own.build.check_runs(types.version())?;
        for version in active.version() + 1..=types.version() {
            program.upgrade(version);
        }
        program.adopt(&types)?;
        self.ledger.versions.activate(types);
        self.ledger.audit.note_change(0);
        // A later build may lack the earlier versions, and so must not find them in a log.
        self.own.compactions += u64::from(!planted("keeps-old-log"));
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

    /// Answers a query, or returns `None` if that is not in the active version.
    pub fn query(&self, query: &Encoded) -> Result<Option<Bytes>, Error> {
        let is_active = self.status().serving()?.id() == query.types;
        let program = self.program.as_ref().filter(|_| is_active);
        program
            .map(|program| program.query(&query.bytes))
            .transpose()
    }

    /// Returns the outputs after the first `count`, or from the oldest that this replica has.
    pub fn outputs(&self, count: u64) -> Result<Page, Error> {
        self.status().serving()?;
        let (start, outputs) = self.ledger.outbox.page(count);
        let mut types = self.ledger.versions.all().to_vec();
        types.retain(|types| {
            outputs
                .iter()
                .any(|output| output.value.types == types.id())
        });
        Ok(Page {
            start,
            outputs,
            types,
        })
    }

    /// Returns the entry that activates `version`, once all `voters` have answered the roll call
    /// `roll` and can run it. Returns `None` if the version is active.
    pub fn activation(
        &self,
        version: u32,
        roll: u64,
        voters: Vec<Digest>,
    ) -> Result<Option<Entry>, Error> {
        self.status().serving()?;
        let agreed = self.ledger.versions.agreed(version, roll, &voters)?;
        Ok(agreed.map(|_| Entry::Activate {
            era: self.ledger.era,
            roll,
            version,
            voters,
        }))
    }

    /// Returns the program's machine, once that has been founded.
    #[cfg(feature = "simulation")]
    pub(crate) fn machine(&self) -> Option<&dyn core::any::Any> {
        Some(self.program.as_ref()?.machine())
    }

    /// Hashes the program's state, once that has been founded.
    #[cfg(feature = "simulation")]
    pub(crate) fn fingerprint(&self) -> Result<Option<u64>, Stopped> {
        let found = self.program.as_ref().map(|program| program.fingerprint());
        Ok(found.transpose()?.map(|found| found.hash))
    }
}
