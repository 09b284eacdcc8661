//! Saves and restores a replica. The program's state is always in the active version's shape, so
//! every build that runs that version reads it.

use {
    super::{Ledger, Replica, audit::OwnDigests, stored, undo::Undo},
    crate::{Stopped, fingerprint::mix, planted, program::Program},
    bytes::Bytes,
    mosaik_state::ids::Ids,
    std::io::{self, Write},
};

/// Precedes the ledger, the state's fingerprint, and the state. Another format needs another prefix.
const PREFIX: &[u8] = b"mosaik machine 5\0";
/// Precedes the timed ids, which the other prefix follows.
const IDS_PREFIX: &[u8] = b"mosaik machine 4\0";

/// Returns the ledger, the state's fingerprint, and the state.
fn decode(snapshot: &[u8]) -> Option<(Ledger, u64, &[u8])> {
    let (timed, snapshot) = match snapshot.strip_prefix(IDS_PREFIX) {
        Some(mut rest) => (Some(Ids::read(&mut rest).ok()?), rest),
        None => (None, snapshot),
    };
    let (mut ledger, rest): (Ledger, _) = match snapshot.strip_prefix(PREFIX) {
        Some(rest) => postcard::take_from_bytes(rest).ok()?,
        None => stored::decode(snapshot)?,
    };
    let (fingerprint, state) = postcard::take_from_bytes(rest).ok()?;
    ledger.repeats.timed = timed;
    Some((ledger, fingerprint, state))
}

impl Replica {
    /// Returns a copy to save on another thread, if the machine offers one.
    pub fn freeze(&self) -> Option<Self> {
        let program = self.program.as_ref().filter(|_| self.own.paused.is_none());
        Some(Self {
            program: Some(program?.freeze()?),
            ledger: self.ledger.clone(),
            own: self.own.clone(),
            undo: Undo::default(),
        })
    }

    /// Writes a snapshot. Fails while the state may be wrong, so that the log is kept from which a
    /// corrected build can rebuild it.
    pub fn save(&self, out: &mut dyn Write) -> io::Result<()> {
        if let Some(why) = self.own.stopped.get() {
            return Err(io::Error::other(why.clone()));
        }
        if self.ledger.audit.disputed().is_some() && !planted("saves-disputed") {
            return Err(io::Error::other("the members' digests differ"));
        }
        if self.own.paused.is_some() && !planted("saves-while-paused") {
            return Err(io::Error::other("the machine is paused at a command"));
        }
        // A group that only asks whether the machine can be saved fails this first write.
        if let Some(timed) = &self.ledger.repeats.timed {
            out.write_all(IDS_PREFIX)?;
            timed.queue().write(out)?;
        }
        out.write_all(PREFIX)?;
        let save = |program: &dyn Program| Ok((program.save()?, program.fingerprint()?.hash));
        let saved = self.program.as_deref().map(save);
        let saved = saved.transpose().map_err(|why: Stopped| {
            self.stop(why.clone());
            io::Error::other(why)
        })?;
        let (state, fingerprint) = saved.unwrap_or_default();
        let head = postcard::to_stdvec(&(&self.ledger, fingerprint));
        out.write_all(&head.map_err(io::Error::other)?)?;
        out.write_all(&state)
    }

    /// Replaces the state by a snapshot's. If this build cannot, the member [stops](Self::stopped).
    pub fn restore(&mut self, snapshot: &[u8]) {
        if let Err(why) = self.try_restore(snapshot) {
            self.stop(why);
        }
    }

    fn try_restore(&mut self, snapshot: &[u8]) -> Result<(), Stopped> {
        let (ledger, saved, state) = decode(snapshot).ok_or(Stopped::Format {
            what: "the snapshot",
        })?;
        (self.program, self.own.digests) = (None, OwnDigests::default());
        self.undo = Undo::default();
        if self.own.paused.take().is_some() && !planted("keeps-its-report") {
            // The snapshot may have the effects of the command, so this member's report about that
            // command must not count for what the member shows from now on.
            (self.own.process, self.own.stated) = (mix(self.own.process, ledger.index), None);
        }
        if let Some(active) = ledger.versions.active() {
            self.check_shard(ledger.shard)?;
            let program = self.own.build.open(active, state)?;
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
        self.ledger = ledger;
        self.note_own_statement();
        self.checkpoint_with(|_| Ok(Bytes::copy_from_slice(state)))
    }
}
