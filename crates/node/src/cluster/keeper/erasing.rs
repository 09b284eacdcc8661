//! Makes a keeper's files follow the registry: notes new generations, erases dropped ones, and
//! purges deleted values.

use {
    super::{
        INTERVAL, Keeper, Refusal,
        backoff::{self, RETRY_DELAY, unavailable},
        kept,
        refusals::show,
        registry::{Command, State},
    },
    crate::cluster::copies::Note,
    core::time::Duration,
    futures::{StreamExt, future::join_all, stream},
    mosaik_groups::{
        Overview,
        keeping::HostingMode,
        sweep::{Scope, Sweep},
    },
    mosaik_peers::util::{GroupId, inspection::problem_kind, remove_directory},
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{Fate, registry::Erased},
    mosaik_storage::{DiskStore, LogStore, StoreError, WriteBatch, segments, tables},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        path::Path,
        sync::{Arc, mpsc},
        thread,
    },
    tokio::time::{Instant, sleep, timeout},
};

/// How long one group may take to save its state.
pub(super) const COMPACT_TIMEOUT: Duration = Duration::from_mins(2);
const MAX_CONCURRENT: usize = 8;
/// How long a starting server postpones a purge while it copies its objects.
const MAX_COPYING_TIME: Duration = Duration::from_mins(10);
const MAX_SET_ASIDE: usize = 16;

pub(super) fn remove_group(store: &mut DiskStore, group: GroupId) -> io::Result<()> {
    if store.load(group).map_err(io::Error::other)?.is_some() {
        match store
            .clone()
            .essential()
            .write(WriteBatch::new(group).remove())
        {
            // The driver has removed the group meanwhile.
            Ok(()) | Err(StoreError::Invalid { .. }) => {}
            Err(error) => return Err(io::Error::other(error)),
        }
    }
    Ok(())
}

/// Blocks while a copy of the store may need the files of a snapshot that has been erased. The caller
/// keeps backups out, but a member may be setting the store aside.
fn wait_until_copied(store: &DiskStore) {
    while store.is_being_copied() {
        thread::sleep(INTERVAL / 10);
    }
}

/// Removes the tables of a group that the store no longer has. After a crash, the next start does.
pub(super) fn remove_tables(store: &DiskStore, group: GroupId) -> io::Result<()> {
    let directory = tables::directory(store.directory(), group);
    if directory.try_exists()? {
        wait_until_copied(store);
    }
    remove_directory(&directory)
}

fn remove(store: &mut DiskStore, group: GroupId) -> io::Result<()> {
    remove_group(store, group)?;
    remove_tables(store, group)?;
    let topics = store.directory().join(segments::DIRECTORY);
    remove_directory(&topics.join(group.to_string()))
}

/// Returns the note that a copy of the object needs. A shared log knows its topics' generations,
/// but the files of a moved topic are erased by their note.
fn wanted_note(state: &State, cluster: u64, object: &GroupId) -> Option<Note> {
    let has_note = state
        .logs
        .homes
        .get(object)
        .is_none_or(|home| home.is_moved);
    let listed = state.directory.objects.get(object).filter(|_| has_note)?;
    Some((cluster, listed.generation))
}

/// Returns the copies of the store that are in a data directory.
fn set_aside(directory: &Path) -> io::Result<Vec<String>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name().display().to_string();
        if name == "set-aside" || name.starts_with("damaged-") {
            found.push(name);
        }
    }
    found.truncate(MAX_SET_ASIDE);
    Ok(found)
}

type Job = Box<dyn FnOnce() + Send>;

/// Starts the one thread that rewrites the store. With a pool of threads, the allocator would keep
/// the memory of one rewrite for each of them.
fn scrubber() -> io::Result<mpsc::SyncSender<Job>> {
    let (sender, jobs) = mpsc::sync_channel::<Job>(1);
    thread::Builder::new()
        .name("mosaik-scrub".to_owned())
        .spawn(move || jobs.into_iter().for_each(|job| job()))?;
    Ok(sender)
}

impl Keeper {
    fn show_failure(&self, kind: &'static str, failure: Option<String>) {
        let remedy =
            "Check the disk, which needs room for a copy of the store. The server keeps trying.";
        if let Some(registry) = self.kept_group(self.registry.id()) {
            let refusal = failure.map(|why| Refusal::rejected(why, remedy));
            show(&registry, kind, false, refusal);
        }
    }

    pub(super) fn show_disk_failure(&self, failure: Option<String>) {
        self.show_failure(problem_kind::FAILING_DISK, failure);
    }

    fn is_caught_up(&self) -> bool {
        !self.keepers().is_empty() && self.identity().is_some_and(|own| self.is_confirmed(&own))
    }

    pub(super) async fn follow_objects(&self) {
        let (mut state, mut had_failed, mut sweep) = (self.state.clone(), false, Sweep::default());
        loop {
            let outcome = match self.note_new(&sweep.next(&self.node.groups)).await {
                Ok(false) => self.reconcile().await,
                outcome => outcome,
            };
            if !matches!(outcome, Ok(true)) {
                sweep.restart();
            }
            let failure = outcome.err();
            if core::mem::replace(&mut had_failed, failure.is_some()) || had_failed {
                self.show_disk_failure(
                    failure.map(|why| format!("objects cannot be created or erased: {why}")),
                );
            }
            let interval = if self.is_caught_up() {
                INTERVAL
            } else {
                INTERVAL / 10
            };
            if let Ok(Err(_stopped)) = timeout(interval, state.changed()).await {
                return;
            }
        }
    }

    /// The fast path of `reconcile`: gives new groups in `scope` their first note. Returns `false`
    /// if a group needs more than that.
    async fn note_new(&self, scope: &Scope) -> io::Result<bool> {
        let (Scope::Only(ids), Some(own)) =
            (scope, self.identity().filter(|_| self.is_caught_up()))
        else {
            return Ok(false);
        };
        let (_lifecycle, mut new) = (self.lifecycle.lock().await, BTreeMap::new());
        for id in ids {
            let state = self.state.borrow();
            let wanted = wanted_note(&state, own.cluster, id);
            // A topic in a shared log has no note, but an earlier topic with its name may have left
            // a tombstone.
            let has_copy =
                self.copies.stored.lock().contains(id) || self.node.groups.has_joined(id);
            let is_shared = state.group_of(id) != *id;
            match self.copies.note(id) {
                None if is_shared && !has_copy && wanted.is_none() => {}
                _ if self.fate(&state, id) == Fate::Dropped && (has_copy || !is_shared)
                    || state.logs.is_moved(id) && has_copy =>
                {
                    return Ok(false);
                }
                None => new.extend(wanted.map(|note| (*id, note))),
                note if note == wanted => {}
                Some(_) => return Ok(false),
            }
        }
        if !new.is_empty() {
            let groups = &self.node.groups;
            self.copies
                .edit(groups, |notes| notes.groups.extend(&new))
                .await?;
            groups.changes().note(new.into_keys());
            self.changed.send_replace(());
        }
        Ok(true)
    }

    /// Returns the dropped objects of which this node has a copy.
    fn dropped(&self, state: &State, joined: &[Overview]) -> BTreeSet<GroupId> {
        // Skip a program's own group that has no history, because it may be waiting to bootstrap
        // again.
        let is_copy = |group: &&Overview| {
            !group.shared.is_dropped()
                && group.shared.is_keeper()
                && (group.config.naming.is_internal
                    || group.shared.topics.get().is_some()
                    || group.shared.has_history())
        };
        let mut held = self.copies.stored.lock().clone();
        held.extend(self.copies.notes.lock().groups.keys());
        held.extend(joined.iter().filter(is_copy).map(Overview::id));
        held.retain(|id| self.fate(state, id) == Fate::Dropped);
        held
    }

    /// Returns the topics whose own groups this node still has, although its shared log has taken
    /// them over.
    fn moved(&self, state: &State, joined: &[Overview]) -> BTreeSet<GroupId> {
        let mut own = self.copies.stored.lock().clone();
        let running = joined.iter().filter(|group| !group.shared.is_dropped());
        own.extend(running.map(Overview::id));
        let logs: Vec<_> = joined
            .iter()
            .filter_map(|group| group.shared.shared_log())
            .collect();
        own.retain(|id| state.logs.is_moved(id) && logs.iter().any(|log| log.has_taken_over(id)));
        own
    }

    /// Returns whether all dropped objects are gone.
    async fn reconcile(&self) -> io::Result<bool> {
        let Some(own) = self.identity().filter(|_| self.is_caught_up()) else {
            return Ok(false);
        };
        let groups = &self.node.groups;
        let _lifecycle = self.lifecycle.lock().await;
        let joined = groups.overview();
        let mut dropped = self.dropped(&self.state.borrow(), &joined);
        // Catch up before erasing a copy without a generation, which may be newer than this node's
        // registry.
        if dropped.iter().any(|id| self.copies.note(id).is_none()) && self.barrier().await.is_err()
        {
            return Ok(false);
        }
        let mut notes: BTreeMap<_, _> = {
            let state = self.state.borrow();
            dropped = self.dropped(&state, &joined);
            // Keep the notes of copies that the registry has lost. Until it is adopted, such a copy
            // could otherwise be mistaken for an earlier one with a tombstone.
            let mut unknown = self.copies.notes.lock().groups.clone();
            unknown.retain(|id, _| {
                !dropped.contains(id)
                    && !state.origins.contains_key(id)
                    && !state.descriptions.contains_key(id)
                    && (self.copies.stored.lock().contains(id)
                        || joined.iter().any(|group| group.id() == id))
            });
            let listed = state.directory.objects.keys();
            listed
                .filter_map(|id| Some((*id, wanted_note(&state, own.cluster, id)?)))
                .chain(unknown)
                .collect()
        };
        // Erase nothing during a backup, which needs the store, the files and the notes to agree.
        let no_backup = Arc::clone(&self.item_files).try_read_owned().ok();
        let is_deferred = no_backup.is_none() && !dropped.is_empty();
        if is_deferred {
            for id in core::mem::take(&mut dropped) {
                notes.insert(id, (own.cluster, self.copies.generation(&id)));
            }
        }
        let mut moved = self.moved(&self.state.borrow(), &joined);
        let is_deferred =
            is_deferred || no_backup.is_none() && !core::mem::take(&mut moved).is_empty();
        let ending: Vec<_> = joined
            .into_iter()
            .filter(|group| {
                [&dropped, &moved]
                    .iter()
                    .any(|ids| ids.contains(group.id()))
            })
            .collect();
        let is_unwritten = |group: &&Overview| {
            dropped.contains(group.id())
                && group.shared.status.lock().last.is_zero()
                && !self.copies.stored.lock().contains(group.id())
        };
        let had_values = ending.iter().filter(is_unwritten).count() < dropped.len();
        if dropped.is_empty() && moved.is_empty() && notes == self.copies.notes.lock().groups {
            return Ok(!is_deferred);
        }
        join_all(ending.iter().map(Overview::erase)).await;
        let erased = groups
            .with_store(move |store| {
                for topics in ending.iter().filter_map(|group| group.shared.topics.get()) {
                    topics.close_files();
                }
                for tables in ending.iter().filter_map(|group| group.shared.tables.get()) {
                    tables.close();
                }
                moved.iter().try_for_each(|id| remove_group(store, *id))?;
                dropped.iter().try_for_each(|id| remove(store, *id))?;
                Ok(&dropped | &moved)
            })
            .await?;
        self.copies.stored.lock().retain(|id| !erased.contains(id));
        self.copies
            .edit(groups, |saved| {
                saved.groups = notes;
                saved.needs_scrub |= had_values;
            })
            .await?;
        groups.changes().note_all();
        self.changed.send_replace(());
        Ok(!is_deferred)
    }

    /// Removes the records and files that only have dropped, deleted or expired values.
    pub(crate) async fn remove_deleted_values(&self, is_purge: bool) -> io::Result<()> {
        self.reconcile().await?;
        let unopened = self.unopened(b"");
        let mut groups = kept(&self.node.groups);
        // Skip programs' own state machines, which may be unable to save their state. Saving a
        // machine can pause it, so a backup does not, unless the machine has tables: then the pause is
        // short, and a long log would be most of what the backup uploads.
        groups.retain(|group| {
            group.shared.topics.get().is_some()
                || matches!(group.config.hosting_mode, HostingMode::Described(_))
                || group
                    .shared
                    .tables
                    .get()
                    .is_some_and(|tables| tables.has_files())
                || is_purge && self.state.borrow().is_machine(group.id())
        });
        groups.retain(|group| !self.state.borrow().logs.is_moved(group.id()));
        let removed = stream::iter(groups).map(|group| async move {
            let label = group.config.subject().label();
            let is_current = group.catch_up().await;
            if !is_current && group.shared.has_history() && !group.shared.is_dropped()
                || group.shared.status.lock().stall.is_some()
            {
                return Err(unavailable(format!(
                    "{label} has no majority, or the disk is full"
                )));
            }
            if group.shared.status.lock().committed.is_zero() {
                return Ok(());
            }
            let purged = group.shared.tables.get().cloned();
            let purged = purged.filter(|_| is_purge && !group.shared.is_dormant());
            let not_purged = |error: io::Error| {
                io::Error::new(
                    error.kind(),
                    format!("the tables of {label} cannot be purged: {error}"),
                )
            };
            if let Some(tables) = &purged {
                // This may rewrite many gigabytes, so it has no timeout.
                tables.purge().await.map_err(not_purged)?;
            }
            timeout(COMPACT_TIMEOUT, group.compact())
                .await
                .map_err(|_| io::Error::other(format!("the state of {label} cannot be saved")))?;
            let (_no_backup, drops) = (self.item_files.read().await, self.drops());
            if let Some(tables) = &purged {
                tables.sweep().await.map_err(not_purged)?;
            }
            self.node
                .groups
                .with_store(move |_| {
                    // This also finds a topic that was dropped just after it had left this server.
                    if let Some(log) = group.shared.shared_log() {
                        log.erase_files(&drops)?;
                    }
                    group
                        .shared
                        .topics
                        .get()
                        .map_or(Ok(()), |topics| topics.sweep_files())
                })
                .await
        });
        removed
            .buffer_unordered(MAX_CONCURRENT)
            .collect::<Vec<_>>()
            .await
            .into_iter()
            .chain(unopened.map(|id| Err(unavailable(format!("group {} is not open", id.short())))))
            .collect()
    }

    /// Returns an object that this server has stored but not opened yet, as happens during its
    /// start. Considers the shared logs, and the objects whose description begins with `prefix`.
    pub(crate) fn unopened(&self, prefix: &[u8]) -> Option<GroupId> {
        self.host()?;
        let stored = self.copies.stored.lock().clone();
        stored.into_iter().find(|id| {
            let has_prefix = |description: &Vec<u8>| description.starts_with(prefix);
            let is_wanted = self
                .state
                .borrow()
                .descriptions
                .get(id)
                .is_some_and(has_prefix);
            let is_log = self.state.borrow().logs.all.contains_key(id);
            (is_wanted && self.is_listed(id) || is_log)
                && !self.node.groups.has_joined(id)
                && self.keeps(id)
        })
    }

    /// Returns how many objects have not caught up on this node, and whether a leader is supplying
    /// any of them.
    fn behind(&self) -> (usize, bool) {
        let (groups, mut is_supplied) = (&self.node.groups, false);
        let mut behind = BTreeSet::new();
        if self.host().is_some() {
            let state = self.state.borrow();
            behind.extend(state.descriptions.keys().map(|id| state.group_of(id)));
            behind.extend(state.logs.all.keys());
            behind.retain(|id| self.keeps_by(&state, id));
        }
        for Overview { config, shared, .. } in kept(groups) {
            let is_complete = shared.incomplete_topic().is_none();
            let is_sound = shared.status.lock().obstacle().is_none();
            let leadership = shared.leadership.borrow();
            if leadership.online && is_complete {
                behind.remove(config.group_id());
            } else {
                behind.insert(*config.group_id());
                is_supplied |= is_sound && leadership.leader.is_some();
            }
        }
        (behind.len(), is_supplied)
    }

    /// Waits for as long as objects are catching up, because they cannot be purged meanwhile.
    async fn await_copies(&self) {
        let started = Instant::now();
        let (mut fewest, mut progressed) = (usize::MAX, started);
        while let (behind @ 1.., is_supplied) = self.behind()
            && progressed.elapsed() < RETRY_DELAY
            && started.elapsed() < MAX_COPYING_TIME
        {
            if behind < fewest || is_supplied {
                (fewest, progressed) = (behind, Instant::now());
            }
            sleep(INTERVAL + self.node.groups.pause_after_pass()).await;
        }
    }

    /// Returns the registry's index up to which this server has erased.
    fn erased_upto(&self) -> u64 {
        let erased = &self.state.borrow().directory.erased;
        erased.get(&self.id).map_or(0, |erased| erased.upto)
    }

    pub(super) async fn follow_erasures(&self) {
        let (mut state, mut thread) = (self.state.clone(), None);
        while !self.is_caught_up() {
            sleep(INTERVAL / 5).await;
        }
        // Even a blank server must run the earlier purges, because it may copy from one that has
        // not finished them.
        let purge_upto = self.state.borrow().directory.purge_upto;
        if self.erased_upto() < purge_upto || !self.logs_to_erase().is_empty() {
            self.await_copies().await;
        }
        loop {
            let (erase_upto, purge_upto) = {
                let directory = &state.borrow_and_update().directory;
                (directory.erase_upto, directory.purge_upto)
            };
            let done = self.erased_upto();
            let needs_scrub = self.copies.notes.lock().needs_scrub;
            let is_due = done < erase_upto || needs_scrub || !self.logs_to_erase().is_empty();
            if self.is_caught_up() && is_due {
                let started = Instant::now();
                let failure = self
                    .scrub(&mut thread, erase_upto, done < purge_upto)
                    .await
                    .err();
                self.show_failure(
                    problem_kind::NOT_ERASED,
                    failure.as_ref().map(|why| {
                        format!("dropped or purged values are still in this server's files: {why}")
                    }),
                );
                let is_behind = || self.behind().0 > 0;
                backoff::after_round(started.elapsed(), failure.as_ref(), is_behind).await;
            }
            if let Ok(Err(_stopped)) = timeout(INTERVAL, state.changed()).await {
                return;
            }
        }
    }

    /// Rewrites the store without dropped or purged values, and records that in the registry.
    async fn scrub(
        &self,
        thread: &mut Option<mpsc::SyncSender<Job>>,
        upto: u64,
        is_purge: bool,
    ) -> io::Result<()> {
        // Report a failure only at the end, so that one group cannot keep the others from being
        // purged.
        let mut removed = self.erase_from_logs().await;
        if is_purge {
            removed = removed.and(self.remove_deleted_values(true).await);
        }
        if !self.reconcile().await? {
            return Ok(());
        }
        let (groups, running) = (&self.node.groups, Arc::new(()));
        let wanted = Arc::downgrade(&running);
        let jobs = thread.take().map_or_else(scrubber, Ok)?;
        let sender = jobs.clone();
        let set_aside = groups
            .with_store(move |store| {
                let (handle, (done, result)) = (store.clone(), mpsc::sync_channel(1));
                // If the thread has ended, receiving fails.
                drop(sender.send(Box::new(move || {
                    let outcome = handle.scrub(&|| wanted.strong_count() > 0);
                    drop(handle);
                    drop(done.send(outcome));
                })));
                result
                    .recv()
                    .map_err(io::Error::other)?
                    .map_err(io::Error::other)?;
                set_aside(store.directory())
            })
            .await?;
        *thread = Some(jobs);
        // An object that was dropped meanwhile has raised the registry's index, which causes
        // another round.
        self.copies
            .edit(groups, |notes| notes.needs_scrub = false)
            .await?;
        removed?;
        if let Err(refusal) = self
            .execute(Command::Erased(self.id, Erased { upto, set_aside }))
            .await
        {
            debug!("{refusal}");
            self.registry.when().online().await;
        }
        Ok(())
    }
}
