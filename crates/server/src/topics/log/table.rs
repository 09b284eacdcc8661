//! [`Table`]: the topics of one log, and the changes that add and remove them.

use {
    super::{
        super::store::{Saved, Store},
        Change, Key, Label, Site, topic_id,
    },
    core::{
        ops::Bound,
        sync::atomic::{AtomicBool, Ordering},
    },
    mosaik_groups::{Shared, log_problem},
    mosaik_peers::util::{GroupId, inspection::report::Problem},
    mosaik_state::cluster::Generation,
    mosaik_topics::state::{State, check_name},
    parking_lot::{Mutex, RwLock},
    std::{
        collections::{BTreeMap, HashMap},
        sync::Arc,
    },
    tokio::{sync::Notify, time::Instant},
};

/// The limit on a moving topic's saved state. It is several times the largest state of a topic.
const MAX_STATE_BYTES: u64 = 1 << 30;

#[derive(Default)]
pub(super) struct Content {
    pub(super) topics: BTreeMap<String, Arc<Store>>,
    by_key: HashMap<Key, Arc<Store>>,
    /// The start of the saved state of each topic that is moving in.
    pub(super) arriving: BTreeMap<String, (Label, Vec<u8>)>,
    /// The topics that have been sealed, each with the number of the log that takes it over.
    pub(super) leavers: HashMap<Key, (Label, u16)>,
    /// The registry's latest position at which a topic was removed. A server whose registry is
    /// older could mistake a dropped topic for a new one.
    pub(super) horizon: Generation,
    /// How often the content has changed on this server.
    pub(super) revision: u64,
}

impl Content {
    pub(super) fn insert(&mut self, store: Arc<Store>) {
        self.by_key
            .insert(store.label.lock().key, Arc::clone(&store));
        self.topics.insert(store.name.clone(), store);
    }

    fn is_behind_horizon(&self, seen: Generation) -> bool {
        seen.epoch == self.horizon.epoch && seen.index < self.horizon.index
    }

    /// Adds a part of a topic's saved state, and returns the whole once it is complete.
    fn gather(&mut self, label: &Label, len: u64, at: u64, part: &[u8]) -> Option<Vec<u8>> {
        let known = self.arriving.get(&label.name);
        let known = known.filter(|(other, _)| other == label);
        let end = at.checked_add(part.len() as u64)?;
        if known.map_or(0, |(_, bytes)| bytes.len() as u64) != at || end > len.min(MAX_STATE_BYTES)
        {
            return None;
        }
        let earlier = self.arriving.remove(&label.name).filter(|_| at > 0);
        let mut bytes = earlier.map_or_default(|(_, bytes)| bytes);
        bytes.extend_from_slice(part);
        if end == len {
            return Some(bytes);
        }
        self.arriving
            .insert(label.name.clone(), (label.clone(), bytes));
        None
    }
}

#[derive(Default)]
pub(crate) struct Table {
    id: GroupId,
    /// The number of a shared log.
    pub(in crate::topics) number: u16,
    pub(super) site: Arc<Site>,
    /// The only topic, if the log is its own group.
    pub(in crate::topics) own: Option<Arc<Store>>,
    /// Only the task that applies commands changes this.
    pub(super) content: RwLock<Content>,
    is_current: Arc<AtomicBool>,
    /// Signals that the table is no longer current.
    pub(super) replaced: Notify,
    /// The removed topics whose files may remain.
    pub(super) departed: Mutex<Vec<Arc<Store>>>,
    pub(super) problems: Mutex<BTreeMap<(&'static str, GroupId), Problem>>,
    /// How often and when this server has last tried to hand the leadership over.
    pub(in crate::topics) handovers: Mutex<(usize, Option<Instant>)>,
}

impl Table {
    pub(in crate::topics) fn shared(site: &Arc<Site>, id: GroupId) -> Arc<Self> {
        Self::numbered(site, id, 0)
    }

    pub(super) fn numbered(site: &Arc<Site>, id: GroupId, number: u16) -> Arc<Self> {
        Arc::new(Self {
            id,
            number,
            site: Arc::clone(site),
            ..Self::default()
        })
    }

    pub(in crate::topics) fn own(
        site: &Arc<Site>,
        name: &str,
        generation: Generation,
    ) -> Arc<Self> {
        let mut table = Self {
            id: topic_id(name),
            site: Arc::clone(site),
            ..Self::default()
        };
        let (store, _) = table.create(Label {
            name: name.to_owned(),
            key: Key::Own(table.id),
            generation,
        });
        table.own = Some(store);
        Arc::new(table)
    }

    /// Returns a new store, and the one that has written to its directory so far.
    pub(super) fn create(&self, label: Label) -> (Arc<Store>, Option<Arc<Store>>) {
        let (id, key) = (topic_id(&label.name), label.key);
        let store = Store::new(&self.site, (self.id, &self.is_current), id, label);
        let previous_writer =
            self.site
                .claim(key, &store, store.is_shared().then_some(self.number));
        (store, previous_writer)
    }

    /// Returns whether the table has caught up since it was last replaced. Until then, it may be
    /// arbitrarily old.
    pub(in crate::topics) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    pub(super) fn mark_current(&self) {
        if !self.is_current.swap(true, Ordering::AcqRel) {
            self.wake_all();
        }
    }

    pub(super) fn mark_replaced(&self) {
        self.is_current.store(false, Ordering::Release);
        self.replaced.notify_one();
    }

    pub(super) fn wake_all(&self) {
        self.stores().iter().for_each(Store::wake);
    }

    pub(in crate::topics) fn len(&self) -> usize {
        self.content.read().topics.len() + usize::from(self.own.is_some())
    }

    pub(in crate::topics) fn revision(&self) -> u64 {
        self.content.read().revision
    }

    pub(in crate::topics) fn stores(&self) -> Vec<Arc<Store>> {
        let content = self.content.read();
        content.topics.values().chain(&self.own).cloned().collect()
    }

    /// Returns the labels of a shared log's topics, including those that are arriving or have left.
    pub(in crate::topics) fn labels(&self) -> Vec<(GroupId, Label)> {
        let content = self.content.read();
        let arriving = content.arriving.values();
        let arriving = arriving.map(|(label, _)| (topic_id(&label.name), label.clone()));
        let topics = content.topics.values();
        let topics = topics.map(|store| (store.id, store.label.lock().clone()));
        let leavers = content.leavers.values();
        let departed = leavers.filter(|(label, _)| !content.by_key.contains_key(&label.key));
        let departed = departed.map(|(label, _)| (topic_id(&label.name), label.clone()));
        topics.chain(arriving).chain(departed).collect()
    }

    /// Returns the sealed topics, each with the number of the log that takes it over.
    pub(in crate::topics) fn leavers(&self) -> Vec<(Label, u16)> {
        self.content.read().leavers.values().cloned().collect()
    }

    pub(in crate::topics) fn has_leavers(&self) -> bool {
        !self.content.read().leavers.is_empty()
    }

    /// Returns whether this generation of a topic has been sealed, to continue in another log.
    pub(in crate::topics) fn has_sealed(&self, name: &str, generation: Generation) -> bool {
        let content = self.content.read();
        let mut labels = content.leavers.values();
        labels.any(|(label, _)| label.generation == generation && label.name == name)
    }

    pub(in crate::topics) fn get(&self, name: &str) -> Option<Arc<Store>> {
        let shared = || self.content.read().topics.get(name).cloned();
        self.own.clone().or_else(shared)
    }

    pub(in crate::topics) fn by_key(&self, key: &Key) -> Option<Arc<Store>> {
        self.content.read().by_key.get(key).cloned()
    }

    /// Returns a shared log's first topic after the name `last` that is `wanted`.
    pub(in crate::topics) fn after(
        &self,
        last: &str,
        wanted: fn(&Store) -> bool,
    ) -> Option<Arc<Store>> {
        let content = self.content.read();
        let later = content
            .topics
            .range::<str, _>((Bound::Excluded(last), Bound::Unbounded));
        later
            .map(|(_, store)| store)
            .find(|store| wanted(store))
            .cloned()
    }

    pub(super) fn change(&self, change: Change) {
        match change {
            Change::Add {
                label,
                seen,
                len,
                at,
                part,
            } => {
                let mut content = self.content.write();
                let is_taken = content.topics.contains_key(&label.name)
                    || content.by_key.contains_key(&label.key)
                    || content
                        .leavers
                        .get(&label.key)
                        .is_some_and(|(left, _)| *left == label);
                if is_taken || content.is_behind_horizon(seen) || check_name(&label.name).is_err() {
                    return;
                }
                content.revision += 1;
                let saved = content.gather(&label, len, at, &part);
                drop(content);
                match saved.map(|bytes| (!bytes.is_empty()).then(|| Saved::read(&bytes))) {
                    Some(None) => self.add(label, State::default()),
                    Some(Some(Ok(state))) => self.add(label, state),
                    Some(Some(Err(error))) => {
                        error!(topic = label.name, %error, "a moving topic's state cannot be read");
                    }
                    None => {}
                }
            }
            Change::Renew(label, generation) => {
                let mut content = self.content.write();
                if let Some(store) = content.topics.get(&label.name) {
                    let mut known = store.label.lock();
                    if *known == label {
                        known.generation = generation;
                    }
                }
                if let Some((left, _)) = content
                    .leavers
                    .get_mut(&label.key)
                    .filter(|(left, _)| *left == label)
                {
                    left.generation = generation;
                }
                content.revision += 1;
            }
            Change::Remove { labels, seen } => self.remove(&labels, seen),
            Change::Seal(keys, number) => {
                let mut content = self.content.write();
                content.revision += 1;
                for key in keys {
                    if let Some(store) = content.by_key.get(&key).cloned() {
                        let label = store.label.lock().clone();
                        content.leavers.entry(key).or_insert((label, number));
                        store.is_closed.store(true, Ordering::Release);
                        store.wake();
                    }
                }
            }
            Change::Depart(keys) => self.depart(&keys),
        }
    }

    fn add(&self, label: Label, mut state: State) {
        // Start a new segment, so that a lagging earlier log never writes to a file with new items.
        state.is_open &= !state.exists;
        let version = state.version;
        let (store, predecessor) = self.create(label);
        store.replace(state, Vec::new());
        // Trust the files that the earlier log has synced and verified, so that the server stays
        // ready.
        if predecessor.is_some_and(|own| {
            own.is_parked.load(Ordering::Acquire)
                && own.is_complete()
                && own.state.read().version == version
        }) {
            store.unverified.lock().clear();
        }
        self.content.write().insert(store);
    }

    fn depart(&self, keys: &[Key]) {
        let (mut content, mut stores) = (self.content.write(), Vec::new());
        content.revision += 1;
        for key in keys {
            if content.leavers.contains_key(key)
                && let Some(store) = content.by_key.remove(key)
            {
                content.topics.remove(&store.name);
                stores.push(store);
            }
        }
        drop(content);
        for store in stores {
            store.retire();
            store.files.close();
        }
    }

    fn remove(&self, labels: &[Label], seen: Generation) {
        let mut content = self.content.write();
        if !content.is_behind_horizon(seen) {
            content.horizon = seen;
        }
        content.revision += 1;
        for label in labels {
            if content
                .arriving
                .get(&label.name)
                .is_some_and(|(other, _)| other == label)
            {
                content.arriving.remove(&label.name);
            }
            if content
                .leavers
                .get(&label.key)
                .is_some_and(|(left, _)| left == label)
            {
                content.leavers.remove(&label.key);
            }
            let store = content.topics.get(&label.name).cloned();
            if let Some(store) = store.filter(|store| *store.label.lock() == *label) {
                content.topics.remove(&label.name);
                content.by_key.remove(&label.key);
                store.retire();
                self.departed.lock().push(store);
            }
        }
    }

    /// Raises a topic's problem of this kind, or withdraws it. The group's status shows only the
    /// first of each kind, because it is copied often.
    pub(in crate::topics) fn show(
        &self,
        group: &Shared,
        key: (&'static str, GroupId),
        problem: Option<Problem>,
    ) {
        let mut problems = self.problems.lock();
        if problems.get(&key) == problem.as_ref() {
            return;
        }
        if let Some(problem) = problem {
            log_problem(&problem);
            problems.insert(key, problem);
        } else {
            problems.remove(&key);
        }
        let first = problems.range((key.0, GroupId::zero())..).next();
        match first.filter(|((kind, _), _)| *kind == key.0) {
            Some((_, problem)) => group.raise_silently(problem.clone()),
            None => group.withdraw(key.0),
        }
    }

    /// Withdraws all of a topic's problems.
    pub(in crate::topics) fn withdraw(&self, group: &Shared, topic: &GroupId) {
        let keys: Vec<_> = self
            .problems
            .lock()
            .keys()
            .filter(|(_, id)| id == topic)
            .copied()
            .collect();
        for key in keys {
            self.show(group, key, None);
        }
    }
}
