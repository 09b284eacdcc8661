//! Saves and restores a replica. The program's state is always in the active version's shape, so
//! every build that runs that version reads it.

use {
    super::{Ledger, Replica, audit::OwnDigests, stored, undo::Undo},
    crate::{
        Head, Progress, Stopped, Types,
        fingerprint::mix,
        planted,
        program::Program,
        tables::{Binding, Generations, Lost, NamedRows, Rows, Saved, Shelf},
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::{
        io::{self, Write},
        sync::Arc,
    },
};

/// Precedes the ledger, the tables, the state's fingerprint, and the state. Another format needs
/// another prefix.
const PREFIX: &[u8] = b"mosaik machine 7\0";
const MALFORMED: Stopped = Stopped::Format {
    what: "the snapshot",
};

#[derive(Default, Serialize, Deserialize)]
struct SavedTables {
    of_ledger: Vec<Saved>,
    of_program: Vec<(String, Saved)>,
    generations: Generations,
}

/// Returns the ledger, the tables, the state's fingerprint, and the state.
fn decode(snapshot: &[u8]) -> Option<(Ledger, SavedTables, u64, &[u8])> {
    let ((ledger, tables), rest) = match snapshot.strip_prefix(PREFIX) {
        Some(rest) => postcard::take_from_bytes(rest).ok()?,
        None => {
            stored::decode(snapshot).map(|(old, rest)| ((old, SavedTables::default()), rest))?
        }
    };
    let (fingerprint, state) = postcard::take_from_bytes(rest).ok()?;
    Some((ledger, tables, fingerprint, state))
}

pub(crate) fn progress(snapshot: &[u8]) -> Result<Progress, Stopped> {
    let (
        Ledger {
            index,
            history,
            versions,
            ..
        },
        ..,
    ) = decode(snapshot).ok_or(MALFORMED)?;
    Ok(Progress {
        head: Head {
            index,
            ..history.head
        },
        has_history: history.retention.is_some(),
        first_version: versions.active().map_or(0, Types::version),
    })
}

impl SavedTables {
    /// Fills the ledger's tables, and returns the program's. Returns `None` if one is malformed.
    fn open(self, ledger: &mut Ledger, shelf: &Arc<Shelf>) -> Result<Option<NamedRows>, Lost> {
        ledger.use_shelf(shelf);
        for (rows, saved) in ledger.tables_mut().zip(self.of_ledger) {
            match saved.open(shelf)? {
                Some(opened) => *rows = opened,
                None => return Ok(None),
            }
        }
        let named = self.of_program.into_iter();
        let named = named.map(|(name, saved)| Ok(saved.open(shelf)?.map(|rows| (name, rows))));
        named.collect()
    }
}

impl Replica {
    /// Returns a copy to save on another thread, if the machine offers one, or has tables.
    pub fn freeze(&self) -> Option<Self> {
        let program = self
            .program
            .as_ref()
            .filter(|_| self.own.paused.is_none())?;
        // The rest of a state with tables is small. An error comes up again when that is saved.
        let reopen = || {
            let tables = Some(program.tables()).filter(|tables| !tables.is_empty())?;
            let copy = self.own.build.open(&program.save().ok()?, tables.copy());
            let hash = |program: &dyn Program| Some(program.fingerprint().ok()?.hash);
            copy.ok().filter(|copy| hash(&**copy) == hash(&**program))
        };
        Some(Self {
            program: Some(program.freeze().or_else(reopen)?),
            ledger: self.ledger.clone(),
            own: self.own.clone(),
            undo: Undo::default(),
        })
    }

    /// Writes a snapshot, which needs the replica's [files](Self::files). Fails while the state may
    /// be wrong, so that the log is kept from which a corrected build can rebuild it.
    pub fn save(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(why) = self.own.stopped.get() {
            return Err(io::Error::other(why.clone()));
        }
        if let Some(why) = self.loss().filter(|_| !planted("saves-lost-state")) {
            return Err(io::Error::other(why));
        }
        if self.ledger.audit.disputed().is_some() && !planted("saves-disputed") {
            return Err(io::Error::other("the members' digests differ"));
        }
        if self.own.paused.is_some() && !planted("saves-while-paused") {
            return Err(io::Error::other("the machine is paused at a command"));
        }
        // A group that only asks whether the machine can be saved fails this first write.
        out.write_all(PREFIX)?;
        let save = |program: &dyn Program| Ok((program.save()?, program.fingerprint()?.hash));
        let saved = self.program.as_deref().map(save);
        let saved = saved.transpose().map_err(|why: Stopped| {
            self.stop(why.clone());
            io::Error::other(why)
        })?;
        let (state, fingerprint) = saved.unwrap_or_default();
        let mut tables = SavedTables {
            of_ledger: self.ledger.tables().map(Rows::save).collect(),
            ..SavedTables::default()
        };
        if let Some(program) = &self.program {
            tables.generations = program.tables().generations.clone();
            let named = &mut tables.of_program;
            (program.tables()).each(|name, rows| named.push((name.to_owned(), rows.save())));
        }
        let head = postcard::to_io(&(&self.ledger, tables, fingerprint), &mut *out);
        head.map_err(io::Error::other)?;
        out.write_all(&state)
    }

    /// Replaces the state by a snapshot's, and fetches the files that the store lacks. If one is
    /// unavailable, the state is [lost](Self::loss). If this build cannot read the snapshot, the
    /// member [stops](Self::stopped).
    pub fn restore(&mut self, snapshot: &[u8]) {
        if let Err(why) = self.try_restore(snapshot) {
            self.stop(why);
        }
    }

    fn try_restore(&mut self, snapshot: &[u8]) -> Result<(), Stopped> {
        let (mut ledger, tables, saved, state) = decode(snapshot).ok_or(MALFORMED)?;
        if let Some(active) = ledger.versions.active() {
            self.check_shard(ledger.shard)?;
            self.own.build.check_runs(active.version())?;
        }
        (self.program, self.own.digests) = (None, OwnDigests::default());
        self.undo = Undo::default();
        // The stored snapshot may need the damaged files, and the log may have an activation that
        // this member has not applied.
        if self.loss().is_some() && !planted("keeps-damaged-snapshot") {
            self.own.compactions += 1;
        }
        self.own.shelf = self.own.shelf.renewed(self.own.shard.count);
        let generations = tables.generations.clone();
        let Ok(rows) = tables.open(&mut ledger, &self.own.shelf) else {
            return Ok(());
        };
        let rows = rows.ok_or(MALFORMED)?;
        if self.own.paused.take().is_some() && !planted("keeps-its-report") {
            // The snapshot may have the effects of the command, so this member's report about that
            // command must not count for what the member shows from now on.
            (self.own.process, self.own.stated) = (mix(self.own.process, ledger.index), None);
        }
        if let Some(active) = ledger.versions.active() {
            let mut tables = Binding::new(&self.own.shelf, ledger.versions.all(), rows);
            tables.generations = generations;
            if tables.conversions() > 0 || ledger.migrating.has_timers_to_convert() {
                self.own.build.check_converts(active)?;
            }
            let program = self.own.build.open(state, tables)?;
            let restored = program.fingerprint()?;
            if restored.hash != saved && !planted("trusts-snapshots") {
                return Err(Stopped::Unreadable {
                    version: active.version(),
                    what: "the state",
                    reason: "the snapshot has values that this build's types lose".to_owned(),
                });
            }
            (self.program, self.own.digests.size) = (Some(program), (&restored).into());
        }
        // The log of a starting member may still have an earlier version: its last process may have
        // saved this snapshot after the activation, and ended before it had compacted the log.
        if self.ledger.index == 0 && ledger.versions.all().len() > 1 {
            self.own.compactions += u64::from(!planted("forgets-compactions"));
        }
        if planted("saves-no-timers") {
            ledger.schedule = crate::schedule::Schedule::default();
        }
        self.ledger = ledger;
        self.own.is_purging = self.any_table(Rows::is_purging);
        self.note_own_statement();
        self.checkpoint_with(|_| Ok(Bytes::copy_from_slice(state)))
    }
}
