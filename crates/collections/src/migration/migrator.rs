//! [`Migrator`]: commits the steps of a migration until it is complete or has failed.

use {
    super::{
        Migratable,
        entries::{Converter, convert_all},
        plan::{self, Step},
    },
    crate::{
        Error,
        machine::{
            Served,
            export::{Export, Moved},
        },
        replicated::{Blueprint, Opening, Replicated, Role},
        site::Site,
        state::{
            Schema, State,
            snapshot::Content,
            succession::{Attempt, MAX_ANCESTORS, NEW_MEANING, Phase, Seal, Transition},
        },
    },
    core::time::Duration,
    mosaik_peers::util::{GroupId, inspection::problem_kind, texts},
    mosaik_primitives::{Digest, ShortFmtExt},
    std::sync::Arc,
    tokio::time::{Instant, sleep},
};

/// The size at which a batch takes no more entries.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_IDS: usize = 1 << 16;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How long a migration waits before it logs why, and how often it repeats that.
const FIRST_WARNING_DELAY: Duration = Duration::from_secs(4);
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

enum StepError {
    Transient(String),
    Final(String),
}

impl From<Error<()>> for StepError {
    fn from(error: Error<()>) -> Self {
        match error {
            Error::MigrationFailed((), why) | Error::Denied((), why) => Self::Final(why),
            Error::Offline(()) => Self::Transient("the collection has no leader".to_owned()),
            error => Self::Transient(error.to_string()),
        }
    }
}

struct Migrator<Old: Migratable, New: Migratable> {
    converter: Arc<Converter<Old::State>>,
    changes_meaning: bool,
    /// Whether the new collection shuts out nodes that can read the old one.
    excludes_readers: bool,
    site: Arc<Site>,
    new: Replicated<New::State>,
    blueprint: Blueprint<Old::State>,
    from: GroupId,
    /// The old collection. It is opened only if needed, because opening it copies its content.
    old: Option<Replicated<Old::State>>,
    /// The id of a seal, and the converted entries of the content that it sealed.
    converted: Option<(Digest, Vec<Moved>)>,
    /// Why the sealed content cannot be copied. Reported once the seal is lifted.
    failure: Option<String>,
}

/// Migrates from `blueprint` into `new`, which was opened with `opening`.
pub(crate) async fn run<Old: Migratable, New: Migratable>(
    converter: Converter<Old::State>,
    site: Arc<Site>,
    opening: Opening,
    mut blueprint: Blueprint<Old::State>,
    new: Replicated<New::State>,
) -> Result<(), String> {
    let from = *blueprint.group_config().group_id();
    if Old::State::KIND != New::State::KIND {
        return Err(format!(
            "a {} cannot become a {}",
            Old::State::KIND,
            New::State::KIND
        ));
    }
    if from == *new.id() {
        return Err(
            "the old and the new collection are the same; give the new one a higher version (`with_version`, or `version=` in Python)"
                .to_owned(),
        );
    }
    // Avoid voting in the old collection, because a voter could found it again, empty. Keepers
    // found it only if there is none.
    let (old, may_lack) = (&mut blueprint.opening, opening.config.may_lack_predecessor);
    let may_vote =
        may_lack || old.config.is_founded_once(&site.groups) || site.groups.has_stored(from).await;
    // In a chain of migrations, the first one decides whether there is any content.
    old.config.is_without_vote =
        opening.config.is_without_vote || !may_vote && old.config.migration.is_none();
    old.config.may_lack_predecessor |= may_lack;
    (old.is_internal, old.name) = (true, opening.name);
    let excludes_readers = opening.config.excludes_readers_of(&old.config);
    let mut migrator = Migrator::<Old, New> {
        excludes_readers,
        converter: Arc::new(converter),
        changes_meaning: opening.config.changes_meaning,
        site,
        new: new.clone(),
        blueprint,
        from,
        old: None,
        converted: None,
        failure: None,
    };
    tokio::select! {
        outcome = migrator.run() => outcome,
        () = new.store.until(|| new.store.read().succession.is_confirmed()) => Ok(()),
        () = new.ended() => Ok(()),
    }
}

impl<Old: Migratable, New: Migratable> Migrator<Old, New> {
    async fn run(&mut self) -> Result<(), String> {
        let mut warn_at = Instant::now() + FIRST_WARNING_DELAY;
        loop {
            match self.step().await {
                Ok(Step::Done) => return Ok(()),
                Ok(_) => warn_at = Instant::now() + FIRST_WARNING_DELAY,
                Err(StepError::Final(why)) => return Err(why),
                Err(StepError::Transient(why)) => {
                    if Instant::now() >= warn_at {
                        warn_at = Instant::now() + WARNING_INTERVAL;
                        warn!(collection = %self.new.group, "the migration waits: {why}");
                    }
                    sleep(RETRY_DELAY).await;
                }
            }
        }
    }

    fn old(&mut self) -> Replicated<Old::State> {
        self.old
            .get_or_insert_with(|| self.blueprint.clone().open_at(&self.site, Role::Writer))
            .clone()
    }

    async fn read_old(&mut self) -> Result<Content<Old::State>, StepError> {
        let old = self.old();
        let subject = format!(
            "the old collection, a {} (group {})",
            old.reader.description,
            self.from.short()
        );
        let read = old.refreshed().await;
        // A queue that is opened with another order works, but the copy would keep that order.
        if let Some(refusal) = old.status().problems.iter().find(|problem| {
            problem.kind == problem_kind::NOT_KEPT && texts::is_other_order(&problem.detail)
        }) {
            return Err(StepError::Final(format!(
                "{subject}: {}; migrate it with its Rust types",
                refusal.detail
            )));
        }
        match read {
            Ok(_) | Err(Error::Migrated(..)) => Ok(old.store.read().clone()),
            Err(Error::Offline(())) => Err(StepError::Transient(format!(
                "{subject}, is unavailable. Start its nodes, and check the old types and settings. If there has never been one, \
                 use `allow_missing_predecessor`"
            ))),
            Err(error @ (Error::MigrationFailed(..) | Error::NotKept(..) | Error::Denied(..))) => {
                Err(StepError::Final(format!("{subject}: {error}")))
            }
            Err(error) => Err(StepError::Transient(format!("{subject}: {error}"))),
        }
    }

    async fn step(&mut self) -> Result<Step, StepError> {
        self.new.group.when().online().await;
        self.new.gate.barrier().await?;
        let (new, is_empty) = {
            let content = self.new.store.read();
            (content.succession.clone(), content.state.len() == 0)
        };
        let step = if let Some(step) = plan::begin(&new, is_empty, &self.from) {
            step
        } else {
            let old = self.read_old().await?;
            let step = plan::next(&new, self.new.id(), &old.succession);
            match step {
                Step::Seal(after, phase) => self.seal(old, after, phase).await?,
                Step::Copy(attempt, offset) => self.copy(old, attempt, offset).await?,
                // No migrator opens the old collection after the confirmation.
                Step::Confirm if self.excludes_readers => self.discard(old.succession.seal).await?,
                _ => {}
            }
            step
        };
        match step {
            Step::Prepare => self.new.transition(Transition::Prepare(self.from)).await?,
            Step::Abort(attempt) => self.new.transition(Transition::Abort(attempt)).await?,
            Step::Resolve(seal, phase) => {
                self.old()
                    .transition(Transition::Resolve(seal, phase))
                    .await?;
            }
            Step::Confirm => self.new.transition(Transition::Confirm).await?,
            Step::Wait(why) => return Err(StepError::Transient(why.to_owned())),
            Step::Fail(why) => return Err(StepError::Final(why.to_owned())),
            Step::Seal(..) | Step::Copy(..) | Step::Done => {}
        }
        Ok(step)
    }

    async fn convert(&mut self, state: Old::State) -> Result<Vec<Moved>, String> {
        let (converter, access) = (Arc::clone(&self.converter), self.old().access);
        let converted = mosaik_peers::util::spawn_blocking(move || {
            convert_all::<Old>(&converter, &access, &state)
        });
        converted.await.map_err(|why| why.to_string())?
    }

    async fn seal(
        &mut self,
        content: Content<Old::State>,
        after: u64,
        phase: Phase,
    ) -> Result<(), StepError> {
        let old = self.old();
        if phase == Phase::Pending {
            if let Some(why) = self.failure.take() {
                return Err(StepError::Final(why));
            }
            self.convert(content.state)
                .await
                .map_err(StepError::Final)?;
        }
        let seal = Seal {
            id: Digest::random(),
            successor: *self.new.id(),
            phase,
        };
        Ok(old.transition(Transition::Seal { after, seal }).await?)
    }

    /// Removes the old content, unless it has writes that the new collection may lack.
    async fn discard(&mut self, seal: Option<Seal>) -> Result<(), Error<()>> {
        if seal.is_some_and(|seal| seal.phase == Phase::Complete) {
            self.old().transition(Transition::Discard).await?;
            self.site.forget_commands(self.from).await;
        }
        Ok(())
    }

    async fn abort(&mut self, attempt: Attempt, why: String) -> Result<(), Error<()>> {
        self.failure = Some(why);
        self.new.transition(Transition::Abort(attempt)).await
    }

    async fn copy(
        &mut self,
        old: Content<Old::State>,
        attempt: Attempt,
        offset: u64,
    ) -> Result<(), Error<()>> {
        if self
            .converted
            .as_ref()
            .is_none_or(|(seal, _)| *seal != attempt.seal)
        {
            match self.convert(old.state.clone()).await {
                Ok(moved) => self.converted = Some((attempt.seal, moved)),
                Err(why) => return self.abort(attempt, why).await,
            }
            if let Some(timers) = old.state.timers().filter(|_| Old::State::IS_LOCK) {
                sleep(timers.longest()).await;
            }
        }
        let moved = self.converted.as_ref().map_or(&[][..], |(_, moved)| moved);
        let (rest, mut bytes) = (moved.get(offset as usize..).unwrap_or_default(), 0);
        let fits = |one: &&Moved| {
            let is_below_limit = bytes < BATCH_BYTES;
            bytes += one.bytes();
            is_below_limit
        };
        let batch = &rest[..rest.iter().take_while(fits).count()];
        if offset == 0 && self.converter.schema.is_none() {
            for schema in old.schemas.iter() {
                let declared = self.new.transition(Transition::Copy {
                    attempt,
                    offset,
                    count: 0,
                    schema: schema.declared(),
                    operations: Vec::new(),
                });
                declared.await?;
            }
        }
        if !batch.is_empty() {
            let latest = old.schemas.iter().next_back();
            let schema = self.converter.schema.as_ref().or(latest).cloned();
            let schema = schema.unwrap_or_else(|| Arc::new(Schema::none()));
            let copied = self.new.transition(Transition::Copy {
                attempt,
                offset,
                count: batch.len() as u64,
                schema: schema.declared(),
                operations: New::State::operations(batch),
            });
            return copied.await;
        }
        let entries = moved.len() as u64;
        for keys in old.write_ids().chunks(BATCH_IDS) {
            let inherited = Transition::Ids(attempt, keys.to_vec());
            self.new.transition(inherited).await?;
        }
        let mut legacy = old.legacy(self.from, entries);
        if self.changes_meaning {
            note_new_meaning(&mut legacy.ancestors);
        }
        self.new
            .transition(Transition::Open(attempt, legacy))
            .await?;
        if self.new.store.read().succession.has_arrived() {
            info!(collection = %self.new.group, entries, "the migration is complete");
            return Ok(());
        }
        self.abort(
            attempt,
            "the copy is incomplete, because another node has a different conversion".to_owned(),
        )
        .await
    }
}

/// Adds the mark `NEW_MEANING` to `ancestors`. It comes second, because tokens name the first
/// ancestor, and a full list loses its late ones.
fn note_new_meaning(ancestors: &mut Vec<GroupId>) {
    if !ancestors.contains(&NEW_MEANING) {
        if ancestors.len() == MAX_ANCESTORS {
            ancestors.remove(MAX_ANCESTORS - 2);
        }
        ancestors.insert(1, NEW_MEANING);
    }
}

#[test]
fn a_new_meaning_displaces_neither_the_first_ancestor_nor_the_predecessor() {
    for len in [1, 2, MAX_ANCESTORS] {
        let before: Vec<_> = (0..len).map(|_| Digest::random()).collect();
        let mut after = before.clone();
        note_new_meaning(&mut after);
        note_new_meaning(&mut after);
        assert_eq!(after[..2], [before[0], NEW_MEANING]);
        assert_eq!(after.len(), MAX_ANCESTORS.min(len + 1));
        assert!(after.contains(&before[len - 1]));
    }
}
