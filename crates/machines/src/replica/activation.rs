//! Activates a version.

use {
    super::{Replica, command::Interruption},
    crate::{
        Entry, Error, Reply, Skipped, Types, planted, program::Program, requests::for_request,
    },
    mosaik_primitives::Digest,
};

impl Replica {
    /// Returns the entry that activates `version`, once all `voters` have answered the roll call
    /// `roll` and can run it. Returns `None` if the version is active. After [`Entry::Try`] and
    /// [`Error::Trying`], ask again.
    pub fn activation(
        &self,
        version: u32,
        roll: u64,
        voters: Vec<Digest>,
    ) -> Result<Option<Entry>, Error> {
        self.serving()?;
        let agreed = self.ledger.versions.agreed(version, roll, &voters)?;
        let Some((types, program)) = agreed.zip(self.program.as_ref()) else {
            return Ok(None);
        };
        if !self.own.build.runs(version) && !planted("activates-alone") {
            let why = format!("this member does not vote, and lacks version {version}");
            return Err(Error::Unavailable(why));
        }
        if self.needs_migration(&types)? {
            return self.migration_entry(&types, roll, voters).map(Some);
        }
        // The entry checks this again. With several shards, none should begin if another cannot.
        for_request(|| program.tables().check_activation(&types))?;
        Ok(Some(Entry::Activate {
            era: self.ledger.era,
            roll,
            version,
            voters,
        }))
    }

    pub(super) fn activate(&mut self, types: Types) -> Result<Reply, Interruption> {
        if self.program.is_none() {
            return Ok(Reply::Done);
        }
        self.own.build.check_runs(types.version())?;
        match self.needs_migration(&types) {
            Ok(false) => {}
            Ok(true) => return Err(Self::other_migrations(&types).into()),
            Err(why) => return Ok(Reply::NotActivated(why)),
        }
        let upgrade = |program: &mut dyn Program| match program.tables().check_activation(&types) {
            Ok(()) => program.upgrade(&types).map(Ok),
            refused => Ok(refused),
        };
        let upgraded = self.guarded(None, upgrade)?;
        let upgraded = upgraded.map_err(|Skipped { location }| Error::Skipped { location });
        if let Err(why) = upgraded.flatten() {
            return Ok(Reply::NotActivated(why));
        }
        self.note_activation(types);
        Ok(Reply::Done)
    }

    pub(super) fn note_activation(&mut self, types: Types) {
        self.ledger.versions.activate(types);
        self.ledger.audit.note_change(0);
        // A later build may lack the earlier versions, and so must not find them in a log.
        self.own.compactions += u64::from(!planted("keeps-old-log"));
    }
}
