//! Tries a migration, activates it, and converts rows and timers afterwards (ADR 83).
//!
//! A panic in a migration would pause every member. So `Try` marks the tables, and one member then
//! migrates a copy with all its rows. `Migrate` does the same on every member, but checks only the
//! rows that have been written since the mark. It keeps the copy if that succeeds.

use {
    super::{Job, Replica, command::Interruption},
    crate::{
        Build, Encoded, Entry, Error, Reply, Stopped, Types, panics,
        program::Program,
        schedule::Schedule,
        tables::{Binding, Rows, Scope, catch_loss},
    },
    bytes::Bytes,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// For how long a trial's result counts once the member has used it. Later writes lengthen the pause.
const TRIAL_MS: u64 = 60_000;
/// Trials that begin within this time share a mark. Otherwise, members that activate at once would
/// void each other's trials for ever.
const SHARED_MARK_MS: u64 = 5_000;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Migrating {
    /// The index of the latest `Try` that has marked the tables, and its time.
    tried: u64,
    tried_ms: u64,
    /// The key of the next timer to convert.
    next_timer: Option<Vec<u8>>,
}

impl Migrating {
    pub(super) const fn has_timers_to_convert(&self) -> bool {
        self.next_timer.is_some()
    }
}

#[derive(Debug)]
enum Verdict {
    Running,
    Failed(Error),
    /// Has the time of the latest entry when the verdict was first used.
    Passed(Option<u64>),
    Spent,
}

/// This member's trial.
#[derive(Clone, Debug)]
pub(super) struct Trial {
    tried: u64,
    types: u64,
    verdict: Arc<Mutex<Verdict>>,
}

/// A state to migrate.
struct Subject {
    build: Build,
    versions: Vec<Types>,
    state: Bytes,
    tables: Binding,
    schedule: Schedule,
}

fn refusal(version: u32, why: &dyn core::fmt::Display) -> Error {
    Error::Invalid(format!(
        "version {version} was not activated, because {why}"
    ))
}

fn convert_timer(
    build: &Build,
    versions: &[Types],
    to: &Types,
    command: Encoded,
) -> Result<Encoded, String> {
    let then = versions.iter().rfind(|then| then.id() == command.types);
    let bytes = build.convert_command(then.ok_or("its version is unknown")?, to, command.bytes);
    Ok(Encoded {
        types: to.id(),
        bytes: bytes.map_err(|why| why.to_string())?,
    })
}

impl Subject {
    fn migrate(self, types: &Types, scope: Scope) -> Result<Box<dyn Program>, Error> {
        let (build, versions) = (&self.build, &self.versions);
        let migrate = || {
            let old = build.open(&self.state, self.tables);
            let new = old.and_then(|old| build.migrate(old, types));
            let new = new.and_then(|new| new.fingerprint().map(|_| new));
            let new = new.map_err(|why| why.to_string())?;
            new.tables().check_conversions(scope)?;
            let check = |command| convert_timer(build, versions, types, command).map(drop);
            let checked = self.schedule.check(scope, check);
            checked.map_err(|why| format!("a timer cannot be converted: {why}"))?;
            Ok(new)
        };
        let migrated = panics::catch(migrate);
        let migrated = migrated.unwrap_or_else(|panic| Err(format!("the migration {panic}")));
        migrated.map_err(|why: String| refusal(types.version(), &why))
    }
}

impl Replica {
    /// Returns how many tables, with that of the timers, have rows from before a migration.
    pub(super) fn conversions(&self) -> usize {
        let tables = self.program.as_ref().map(|program| program.tables());
        let has_timers = self.ledger.migrating.has_timers_to_convert();
        tables.map_or(0, Binding::conversions) + usize::from(has_timers)
    }

    /// Returns whether activating `types` is a migration. Fails if that cannot happen now.
    pub(super) fn needs_migration(&self, types: &Types) -> Result<bool, Error> {
        let version = types.version();
        if self.conversions() > 0 {
            let why = "the previous migration is still converting rows; try again later";
            return Err(refusal(version, &why));
        }
        let active = self.ledger.versions.active().map_or(0, Types::version);
        let needed = self.own.build.needs_migration(active, version);
        needed.map_err(|why| refusal(version, &why))
    }

    fn subject(&self) -> Result<Subject, Stopped> {
        let program = self.program.as_ref().expect("a version is active");
        Ok(Subject {
            build: self.own.build.clone(),
            versions: self.ledger.versions.all().to_vec(),
            state: program.save()?,
            tables: program.tables().copy(),
            schedule: self.ledger.schedule.clone(),
        })
    }

    /// Returns the verdict of this member's trial of `types` since the mark.
    fn verdict(&self, types: &Types) -> Option<&Mutex<Verdict>> {
        let trial = self.own.trial.as_ref()?;
        let is_current = (trial.tried, trial.types) == (self.ledger.migrating.tried, types.id());
        is_current.then_some(&*trial.verdict)
    }

    /// Returns the next entry on the way to a migration.
    pub(super) fn migration_entry(
        &self,
        types: &Types,
        roll: u64,
        voters: Vec<Digest>,
    ) -> Result<Entry, Error> {
        let (era, tried, now_ms) = (
            self.ledger.era,
            self.ledger.migrating.tried,
            self.own.time_ms,
        );
        if let Some(verdict) = self.verdict(types) {
            let mut verdict = verdict.lock();
            match &mut *verdict {
                Verdict::Running => return Err(Error::Trying),
                Verdict::Failed(why) => {
                    let why = why.clone();
                    *verdict = Verdict::Spent;
                    return Err(why);
                }
                Verdict::Passed(since) => {
                    if now_ms < since.get_or_insert(now_ms).saturating_add(TRIAL_MS) {
                        let version = types.version();
                        return Ok(Entry::Migrate {
                            era,
                            roll,
                            version,
                            voters,
                            tried,
                        });
                    }
                }
                Verdict::Spent => {}
            }
        }
        Ok(Entry::Try {
            era,
            process: self.own.process,
            types: types.clone(),
        })
    }

    pub(super) fn begin_trial(&mut self, process: u64, types: Types) -> Result<(), Stopped> {
        let (migrating, now_ms) = (&mut self.ledger.migrating, self.own.time_ms);
        if now_ms >= migrating.tried_ms.saturating_add(SHARED_MARK_MS) {
            (migrating.tried, migrating.tried_ms) = (self.ledger.index, now_ms);
            self.each_table_mut(Rows::mark);
        }
        let tried = self.ledger.migrating.tried;
        let is_running = |verdict: &Mutex<Verdict>| matches!(*verdict.lock(), Verdict::Running);
        if process != self.own.process
            || self.undo.is_replaying()
            || self.program.is_none()
            || self.needs_migration(&types) != Ok(true)
            || self.verdict(&types).is_some_and(is_running)
        {
            return Ok(());
        }
        let (subject, verdict) = (self.subject()?, Arc::new(Mutex::new(Verdict::Running)));
        self.own.trial = Some(Trial {
            tried,
            types: types.id(),
            verdict: Arc::clone(&verdict),
        });
        let job: Job = Box::new(move || {
            let found = match catch_loss(|| subject.migrate(&types, Scope::All)) {
                Some(Ok(_)) => Verdict::Passed(None),
                Some(Err(why)) => Verdict::Failed(why),
                None => Verdict::Spent,
            };
            *verdict.lock() = found;
        });
        self.own.digests.add_job(job);
        Ok(())
    }

    pub(super) fn migrate(&mut self, types: Types, tried: u64) -> Result<Reply, Interruption> {
        self.own.build.check_runs(types.version())?;
        match self.needs_migration(&types) {
            Ok(true) if tried == self.ledger.migrating.tried => {}
            Ok(true) => return Ok(Reply::NotActivated(Error::Trying)),
            Ok(false) => return Err(Self::other_migrations(&types).into()),
            Err(why) => return Ok(Reply::NotActivated(why)),
        }
        let migrated = self.subject()?.migrate(&types, Scope::SinceMark);
        self.own.shelf.check();
        match migrated {
            Ok(program) => self.program = Some(program),
            Err(why) => return Ok(Reply::NotActivated(why)),
        }
        self.ledger.migrating.next_timer = (self.ledger.schedule.len() > 0).then(Vec::new);
        self.note_activation(types);
        Ok(Reply::Done)
    }

    /// Returns why a member stops whose build disagrees with the log about a migration.
    pub(super) fn other_migrations(types: &Types) -> Stopped {
        Stopped::Unreadable {
            version: types.version(),
            what: crate::error::MIGRATION,
            reason: "only one of the log and this build has a migration to that version".to_owned(),
        }
    }

    /// Returns the leader's next entry while rows or timers have to be converted.
    pub(super) fn conversion(&self) -> Option<Entry> {
        // Commands wait during an entry, and many shards share the processors.
        let count = (self.own.shelf.generation_bytes / 512).clamp(2, 4_096);
        (self.conversions() > 0).then_some(Entry::Convert(count as u16))
    }

    /// Converts the next rows, or else the next timers.
    pub(super) fn convert(&mut self, count: usize) -> Result<(), Interruption> {
        let has_rows =
            self.conversions() > usize::from(self.ledger.migrating.has_timers_to_convert());
        let ledger = &mut self.ledger;
        if has_rows {
            // After an operator's skip, the next entry tries the same rows.
            let _ = self.guarded(None, |program| {
                program.tables_mut().convert(count);
                Ok(())
            })?;
        } else if let Some(next) = ledger.migrating.next_timer.take() {
            let versions = ledger.versions.all();
            let active = versions.last().expect("a migration has been activated");
            let convert = |command| convert_timer(&self.own.build, versions, active, command);
            let next = ledger.schedule.convert(&next, count, convert);
            ledger.migrating.next_timer = next.map_err(|reason| Stopped::Unreadable {
                version: active.version(),
                what: "a timer",
                reason,
            })?;
        } else {
            return Ok(());
        }
        self.ledger.audit.note_change(0);
        self.own.conversion_steps += 1;
        if self.conversions() == 0 {
            let shard = self.ledger.shard.index;
            tracing::info!(shard, "the migration has converted all rows");
            // A later build may lack the migration, and so must not need it for the log.
            self.own.compactions += 1;
        }
        Ok(())
    }
}
