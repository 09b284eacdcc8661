//! `BackgroundTasks`: reports problems, migrates and serves clients while a handle is open.

use {
    super::{Opening, Replicated, Role, service::Registration},
    crate::{machine::Served, reading::ContentAccess, site::Site, state::succession::Phase},
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_groups::Shared,
    mosaik_peers::util::{
        GroupId,
        inspection::{
            problem_kind,
            report::{Problem, Subject},
        },
        report,
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    std::sync::Arc,
    tokio::time::{Instant, sleep},
    tokio_util::task::AbortOnDropHandle,
};

/// How long a migration may make no progress before it is reported as a problem.
const MIGRATION_GRACE: Duration = Duration::from_secs(15);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A problem's kind, detail and remedy.
pub type Finding = (&'static str, String, &'static str);

pub(crate) struct BackgroundTasks {
    _monitor: AbortOnDropHandle<()>,
    _migration: Option<AbortOnDropHandle<()>>,
    _service: Option<Registration>,
}

impl BackgroundTasks {
    pub(crate) fn start<S: Served>(
        site: &Arc<Site>,
        replica: &Replicated<S>,
        role: Role,
        opening: &Opening,
    ) -> Self {
        let monitor = Monitor {
            site: Arc::clone(site),
            access: replica.access.clone(),
            group: replica.group.shared(),
            subject: replica.group.config().subject(),
            is_internal: opening.is_internal,
            expects_migration: opening.config.migration.is_some(),
            raised_kind: None,
            has_tag: false,
        };
        let is_writer = role == Role::Writer;
        let migration = opening.config.migration.clone().filter(|_| is_writer);
        Self {
            _monitor: replica
                .tasks
                .spawn_owned(monitor.run(replica.group.when().clone())),
            _migration: migration.map(|migration| {
                let store = Arc::clone(&replica.store);
                *store.failure.lock() = None;
                let group = *replica.id();
                let running =
                    migration.run(Arc::clone(site), opening.clone(), Box::new(replica.clone()));
                replica.tasks.spawn_owned(async move {
                    if let Err(why) = running.await {
                        error!(?group, "the migration has failed: {why}");
                        *store.failure.lock() = Some(why);
                        store.standing.send_replace(());
                    }
                })
            }),
            _service: is_writer.then(|| Registration::new(site, replica)),
        }
    }
}

pub fn error(subject: &Subject, (kind, detail, remedy): Finding) -> Problem {
    report!(Problem {
        is_error: true,
        kind: kind.to_owned(),
        subject: subject.clone(),
        detail,
        remedy: remedy.to_owned(),
    })
}

pub(crate) fn migrated(to: &GroupId) -> Finding {
    (
        problem_kind::MIGRATED_COLLECTION,
        format!(
            "this program uses a collection that is sealed by a migration to group {}",
            to.short()
        ),
        "Restart the program with the new types, version and settings, which `mosaik ls` shows.",
    )
}

/// Describes a failed migration. The reason is left out, because it quotes the program's data.
pub(crate) fn failed_migration() -> Finding {
    (
        problem_kind::FAILED_MIGRATION,
        "the collection has not received its predecessor's content; this node's log has the reason"
            .to_owned(),
        "Correct the conversion, the entry or the grant, and run the program or command again. The old collection is unchanged.",
    )
}

pub(crate) fn other_type(mismatch: &impl ToString) -> Finding {
    (
        problem_kind::INCOMPATIBLE_VALUES,
        mismatch.to_string(),
        "Give new fields a default, or migrate to a higher version: with `migrating_from` in Rust or Python, or with `mosaik map migrate` or `mosaik queue migrate`.",
    )
}

/// Shows the state of a collection's types and migrations to the node's other parts. It holds no
/// `Group`, so the node leaves as soon as the last handle is dropped.
struct Monitor<S: Served> {
    site: Arc<Site>,
    access: ContentAccess<S>,
    group: Arc<Shared>,
    subject: Subject,
    is_internal: bool,
    expects_migration: bool,
    raised_kind: Option<&'static str>,
    has_tag: bool,
}

impl<S: Served> Monitor<S> {
    async fn run(mut self, when: mosaik_groups::When) {
        let (mut standing, mut since) = (self.access.store.standing.subscribe(), Instant::now());
        // Wait for the replica to catch up, because replaying its log passes through past problems.
        let _ = tokio::time::timeout(MIGRATION_GRACE, when.online()).await;
        let mut has_forgotten = false;
        loop {
            let succession = self.access.store.read().succession.clone();
            if succession.has_arrived() {
                self.site
                    .groups
                    .set_predecessors(&self.group, succession.ancestors());
            }
            // Ask the keepers at once which collection has the name now.
            if let Some(kept) = self
                .group
                .kept
                .as_ref()
                .filter(|_| succession.handover().is_some())
            {
                *kept.ask_at.lock() = Instant::now();
            }
            let is_superseded = self.access.store.is_superseded.load(Ordering::Relaxed);
            self.report_state(
                self.finding(since.elapsed()),
                succession.is_closed() || is_superseded,
            );
            let is_replaced =
                succession.migration().map(|seal| seal.phase) == Some(Phase::Complete);
            if is_replaced && !has_forgotten && self.access.store.read().state.len() == 0 {
                has_forgotten = self.site.forget_commands(self.subject.id).await;
            }
            let is_overdue = self.access.store.is_job_overdue();
            self.report_unreadable_job(is_overdue == Some(true));
            let may_change = is_overdue.is_some()
                || succession.is_closed()
                || self.expects_migration && !succession.has_arrived()
                || !self.is_internal && self.access.mismatch_of_values().is_some();
            tokio::select! {
                _ = standing.changed() => since = Instant::now(),
                () = sleep(CHECK_INTERVAL), if may_change => {}
            }
        }
    }

    fn finding(&self, unchanged_for: Duration) -> Option<Finding> {
        let store = &self.access.store;
        let succession = store.read().succession.clone();
        if let Some(seal) = succession.migration() {
            let successor = seal.successor.short();
            return match seal.phase {
                Phase::Stray if store.read().state.len() > 0 => Some((
                    problem_kind::STRAY_PREDECESSOR,
                    format!(
                        "group {successor} was migrated from another state of this collection, and may lack its writes"
                    ),
                    "Compare the two, copy what is missing, and `delete` the old collection, or use `mosaik drop NAME --id ID`.",
                )),
                _ if !self.is_internal => Some(migrated(&seal.successor)),
                Phase::Pending if unchanged_for >= MIGRATION_GRACE => Some((
                    problem_kind::UNFINISHED_MIGRATION,
                    format!(
                        "the collection is sealed, but its migration to group {successor} has not ended"
                    ),
                    "Unless the migration is only slow, start the program that has it, or repeat the tool's `migrate`. Either continues it.",
                )),
                _ => None,
            };
        }
        if self.is_internal {
            return None;
        }
        if succession.has_arrived() || !succession.is_arriving() && !self.expects_migration {
            return self.access.lasting_mismatch().as_ref().map(other_type);
        }
        if store.failure.lock().is_some() {
            return Some(failed_migration());
        }
        (unchanged_for >= MIGRATION_GRACE).then(|| (
            problem_kind::UNFINISHED_MIGRATION,
            "the collection waits for its predecessor's content".to_owned(),
            "Unless the migration is only slow, start a writer that has it, and the nodes that have the old collection; the writer's log says what is missing.",
        ))
    }

    /// Reports a job that no worker can decode, or withdraws the report. It is only a warning,
    /// because a worker's type must not make the servers unready.
    fn report_unreadable_job(&self, is_overdue: bool) {
        if !is_overdue {
            return self.group.withdraw(problem_kind::UNREADABLE_JOB);
        }
        let finding = (
            problem_kind::UNREADABLE_JOB,
            "workers skip a job that they cannot decode, and no other worker takes it".to_owned(),
            "Start a worker with the producer's type, or remove the job. The workers' logs have its key.",
        );
        self.group
            .raise(error(&self.subject, finding).error_if(false));
    }

    fn report_state(&mut self, finding: Option<Finding>, is_closed: bool) {
        let kind = finding.as_ref().map(|(kind, ..)| *kind);
        if let Some(before) =
            core::mem::replace(&mut self.raised_kind, kind).filter(|before| Some(*before) != kind)
        {
            self.group.withdraw(before);
        }
        if let Some(finding) = finding {
            self.group.raise(error(&self.subject, finding));
        }
        let (discovery, tag): (_, Digest) = (
            &self.site.discovery,
            mosaik_groups::naming::closed_tag(&self.subject.id),
        );
        // Another handle's monitor may have removed the tag when it ended.
        if is_closed && !discovery.my_info().tags().contains(&tag) {
            discovery.add_tags(tag);
        } else if !is_closed && self.has_tag {
            discovery.remove_tags(tag);
        }
        self.has_tag = is_closed;
    }
}

impl<S: Served> Drop for Monitor<S> {
    fn drop(&mut self) {
        self.report_state(None, false);
    }
}
