//! Erases this server's copies of the groups that have moved to other servers (ADR 70).
//!
//! Once a group's holders confirm their copies, the server *releases* its own: the code that opened
//! the group closes it, or a machine's member becomes dormant. The holders then remove that member,
//! which could otherwise regain its vote, and confirm again. Only then is the copy erased.

use {
    super::{
        INTERVAL, Keeper,
        erasing::{remove_group, remove_tables},
        holding::Question,
        kept_of,
    },
    core::time::Duration,
    mosaik_groups::{Overview, keeping::HeldTopics, sweep::Scope},
    mosaik_peers::util::{GroupId, inspection::unix_millis, remove_directory},
    mosaik_primitives::Digest,
    mosaik_state::cluster::planner::Holding,
    mosaik_storage::segments,
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        path::{Path, PathBuf},
        sync::Arc,
    },
    tokio::time::{Instant, sleep},
};

/// The most groups in one round.
const BATCH: usize = 256;
/// How long a released copy waits for the second confirmation. After that, it is opened again,
/// because its group may need it.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

struct Release {
    member: Arc<Overview>,
    /// The copy as it was when it was released.
    own: Holding,
    since: Instant,
    is_erasing: bool,
}

#[derive(Default)]
pub(super) struct Releases(BTreeMap<GroupId, Release>);

impl Releases {
    /// Returns `None` unless the group is released.
    pub(super) fn is_erasing(&self, group: &GroupId) -> Option<bool> {
        Some(self.0.get(group)?.is_erasing)
    }
}

/// Lists the topics' directories, whose names begin with the topic's id. Blocks.
fn topic_directories(directory: &Path) -> io::Result<Vec<(GroupId, PathBuf)>> {
    let entries = match fs::read_dir(directory.join(segments::DIRECTORY)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut found = Vec::new();
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let id = name
            .to_str()
            .and_then(|name| Digest::from_hex(name.split('-').next()?));
        found.extend(id.map(|id| (id, entry.path())));
    }
    Ok(found)
}

impl Keeper {
    /// Returns those of the copies that their holders no longer need.
    async fn surplus(
        &self,
        copies: &BTreeMap<GroupId, Holding>,
        ask: fn(BTreeSet<GroupId>) -> Question,
    ) -> BTreeSet<GroupId> {
        let holders: BTreeMap<_, _> = copies.keys().map(|id| (*id, self.holders(id))).collect();
        let question = |server: &Digest| {
            let held = holders
                .iter()
                .filter(|(_, holders)| holders.contains(server));
            let groups: BTreeSet<_> = held.map(|(id, _)| *id).collect();
            (!groups.is_empty()).then(|| ask(groups))
        };
        let inventory = self.ask_holdings(question).await;
        let surplus = copies.iter().filter(|(id, own)| {
            let holders = &holders[*id];
            !holders.is_empty()
                && !holders.contains(&self.id)
                && own.is_surplus(&inventory, id, holders)
        });
        surplus.map(|(id, _)| *id).collect()
    }

    fn announce_releases(&self, groups: impl IntoIterator<Item = GroupId>) {
        self.node.groups.changes().note(groups);
        self.changed.send_replace(());
    }

    async fn release(&self) {
        let mut copies = self.planning.survey.lock().surplus(self);
        copies.retain(|id, _| self.holdings.releases.lock().is_erasing(id).is_none());
        if copies.is_empty() {
            return;
        }
        let surplus = self
            .surplus(&copies, |groups| Question::Groups(Some(groups)))
            .await
            .into_iter()
            .take(BATCH)
            .collect();
        for member in kept_of(&self.node.groups, &Scope::Only(surplus)) {
            let id = *member.id();
            let release = Release {
                member: Arc::new(member),
                own: copies[&id].clone(),
                since: Instant::now(),
                is_erasing: false,
            };
            self.holdings.releases.lock().0.insert(id, release);
            // The copy stays on disk while the member is closed, and must be found again.
            self.copies.stored.lock().insert(id);
            self.announce_releases([id]);
        }
    }

    /// Returns the released copies whose members have stopped. A program's own handle keeps its
    /// replica.
    fn closed(&self) -> BTreeMap<GroupId, Holding> {
        let (state, mut releases) = (self.state.borrow(), self.holdings.releases.lock());
        releases.0.retain(|id, _| !state.assigns(&self.id, id));
        let closed = releases.0.iter().filter(|(id, release)| {
            let shared = &release.member.shared;
            shared.is_dormant() || shared.has_ended() && !self.node.groups.has_joined(id)
        });
        closed
            .map(|(id, release)| (*id, release.own.clone()))
            .collect()
    }

    /// Returns whether the registry lists a topic, and only other servers keep its log.
    fn has_left(&self, topic: &GroupId) -> bool {
        let state = self.state.borrow();
        state.descriptions.contains_key(topic) && !self.keeps_by(&state, topic)
    }

    /// Removes the files of the `unwanted` topics, unless an open log has them, as after a split.
    /// Blocks.
    fn remove_topics(
        &self,
        directory: &Path,
        unwanted: impl Fn(&GroupId) -> bool,
    ) -> io::Result<()> {
        let open = self.node.groups.overview();
        let open = open.iter().filter(|log| !log.shared.has_ended());
        let logs = open.filter_map(|log| log.shared.topics.get());
        let used: BTreeSet<_> = logs.flat_map(|log| log.topics()).collect();
        topic_directories(directory)?
            .iter()
            .filter(|(topic, _)| !used.contains(topic) && unwanted(topic))
            .try_for_each(|(_, path)| remove_directory(path))
    }

    /// Removes the files of the topics in these released logs, and of any others that have left
    /// this server. Blocks.
    fn remove_items(&self, directory: &Path, released: &[&dyn HeldTopics]) -> io::Result<()> {
        let own: BTreeSet<_> = released.iter().flat_map(|log| log.topics()).collect();
        released
            .iter()
            .try_for_each(|log| log.erase_files(&self.drops()))?;
        self.remove_topics(directory, |topic| {
            self.has_left(topic)
                || own.contains(topic) && !self.state.borrow().descriptions.contains_key(topic)
        })
    }

    /// Returns whether the registry is current and all logs are open. Until then, a directory that
    /// seems unused may belong to a topic of a log that is not open yet.
    async fn knows_all_topics(&self) -> bool {
        self.barrier().await.is_ok() && self.unopened(b"").is_none()
    }

    /// Removes the files of the topics that a split has moved to a log which this server never had.
    /// That happens to a server that follows the old log without holding it. Returns whether there
    /// were no such files.
    async fn erase_split_off(self: &Arc<Self>) -> io::Result<bool> {
        let groups = &self.node.groups;
        let stored = groups.with_store(|store| topic_directories(store.directory()));
        let left = stored
            .await?
            .into_iter()
            .filter(|(topic, _)| self.has_left(topic));
        let blank_copies: BTreeMap<_, _> = left
            .map(|(topic, _)| (self.state.borrow().group_of(&topic), Holding::default()))
            .collect();
        if blank_copies.is_empty() || !self.knows_all_topics().await {
            return Ok(blank_copies.is_empty());
        }
        let ask = |logs| Question::Groups(Some(logs));
        let confirmed = self.surplus(&blank_copies, ask).await;
        let _lifecycle = self.lifecycle.lock().await;
        if let Ok(_no_backup) = self.item_files.try_read() {
            let keeper = Arc::clone(self);
            let removed = groups.with_store(move |store| {
                keeper.remove_topics(store.directory(), |topic| {
                    let log = keeper.state.borrow().group_of(topic);
                    confirmed.contains(&log) && keeper.has_left(topic)
                })
            });
            removed.await?;
        }
        Ok(false)
    }

    async fn erase_copies(self: &Arc<Self>, members: Vec<Arc<Overview>>) -> io::Result<()> {
        let groups = &self.node.groups;
        for member in members.iter().filter(|member| member.shared.is_dormant()) {
            let id = *member.id();
            while !member.shared.has_ended()
                && (member.shared.status.lock().lineage.is_some() || groups.has_stored(id).await)
            {
                member.forget();
                sleep(INTERVAL / 10).await;
            }
        }
        let (keeper, ids): (_, Vec<_>) = (
            Arc::clone(self),
            members.iter().map(|member| *member.id()).collect(),
        );
        let erased = groups.with_store(move |store| {
            // Remove the files before the group, because after a crash they can only be found
            // through the group.
            let logs: Vec<_> = members
                .iter()
                .filter_map(|member| member.shared.shared_log())
                .collect();
            if !logs.is_empty() {
                keeper.remove_items(store.directory(), &logs)?;
            }
            // A dormant member removes the files of its tables by itself.
            for member in members.iter().filter(|member| member.shared.has_ended()) {
                if let Some(tables) = member.shared.tables.get() {
                    tables.close();
                }
                remove_group(store, *member.id())?;
                remove_tables(store, *member.id())?;
            }
            Ok(())
        });
        erased.await?;
        self.copies.stored.lock().retain(|id| !ids.contains(id));
        self.copies
            .edit(groups, |notes| notes.needs_scrub = true)
            .await
    }

    async fn erase_released(self: &Arc<Self>) -> io::Result<()> {
        let closed = self.closed();
        if closed.is_empty() {
            return Ok(());
        }
        let members = |ids: &BTreeSet<GroupId>| -> Vec<_> {
            let releases = self.holdings.releases.lock();
            let found = ids.iter().filter_map(|id| releases.0.get(id));
            found.map(|release| Arc::clone(&release.member)).collect()
        };
        let all = members(&closed.keys().copied().collect());
        mosaik_peers::util::blocking(move || {
            let logs = all.iter().filter_map(|member| member.shared.topics.get());
            logs.for_each(|log| log.close_files());
        })
        .await;
        let mut surplus = if self.knows_all_topics().await {
            self.surplus(&closed, Question::Departed).await
        } else {
            BTreeSet::new()
        };
        let _lifecycle = self.lifecycle.lock().await;
        let no_backup = self.item_files.try_read().ok();
        {
            // While the state is borrowed, the registry cannot assign a group to this server again.
            let (state, mut releases) = (self.state.borrow(), self.holdings.releases.lock());
            surplus.retain(|id| no_backup.is_some() && !state.assigns(&self.id, id));
            for (id, release) in &mut releases.0 {
                release.is_erasing = surplus.contains(id);
            }
        }
        let erased = match members(&surplus) {
            none if none.is_empty() => Ok(()),
            members => self.erase_copies(members).await,
        };
        let mut releases = self.holdings.releases.lock();
        let ended = releases.0.extract_if(.., |id, release| {
            release.is_erasing
                || closed.contains_key(id) && release.since.elapsed() >= CONFIRMATION_TIMEOUT
        });
        let has_ended = ended.count() > 0;
        drop(releases);
        if has_ended {
            self.node.groups.changes().note_all();
            self.changed.send_replace(());
        }
        erased
    }

    pub(super) async fn release_copies(self: &Arc<Self>) {
        let mut had_failed = false;
        // The registry's position at the latest check that found no files of departed topics.
        let mut clean_at = None;
        loop {
            sleep(INTERVAL + self.node.groups.pause_after_pass()).await;
            let mut failure = self.erase_released().await.err();
            let (position, is_planned) = {
                let state = self.state.borrow();
                let is_planned =
                    state.is_spread() && !state.placement.awaits_first_moves(unix_millis());
                (Some(state.directory.position()), is_planned)
            };
            if is_planned && self.item_files.try_read().is_ok() && self.serving().is_ok() {
                self.release().await;
                if clean_at != position {
                    match self.erase_split_off().await {
                        Ok(is_clean) => clean_at = position.filter(|_| is_clean),
                        Err(error) => failure = Some(error),
                    }
                }
            }
            if core::mem::replace(&mut had_failed, failure.is_some()) || had_failed {
                self.show_disk_failure(
                    failure.map(|why| format!("a moved group cannot be erased: {why}")),
                );
            }
        }
    }
}
