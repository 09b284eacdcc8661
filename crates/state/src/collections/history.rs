//! [`History`]: recent changes, shared by all watchers of a collection.
//!
//! Recording starts with the first watcher. A watcher that lags too far restarts from a snapshot.

use {
    super::{Item, State, merge::Findings},
    std::{collections::VecDeque, sync::Arc},
};

/// Maximum number of commands retained.
const MAX_COMMANDS: usize = 65_536;
/// Maximum item bytes retained. The latest command is always kept.
const MAX_BYTES: usize = 32 << 20;

/// A change to one item. The `u64` is the item's index in a vector, and 0 in other collections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ItemChange {
    Added(u64, Item),
    Removed(u64, Item),
    Replaced(u64, Item, Item),
    Cleared,
    Expired(u64, Item),
}

impl ItemChange {
    /// Returns the old and the new item.
    pub const fn items(&self) -> [Option<&Item>; 2] {
        match self {
            Self::Added(_, item) => [None, Some(item)],
            Self::Removed(_, item) | Self::Expired(_, item) => [Some(item), None],
            Self::Replaced(_, before, after) => [Some(before), Some(after)],
            Self::Cleared => [None, None],
        }
    }

    pub fn bytes(&self) -> usize {
        self.items()
            .iter()
            .flatten()
            .map(|item| item.bytes().len())
            .sum()
    }
}

/// The collection's version after a command, and the changes that the command made.
pub type Step = (u64, Arc<[ItemChange]>);

#[derive(Debug, Default)]
pub struct Notes {
    /// The changes to report to watchers, or `None` if there are no watchers.
    changes: Option<Vec<ItemChange>>,
    /// The items that the command replaced or that expired, needed to merge diverged replicas.
    pub findings: Findings,
}

impl Notes {
    pub fn new(is_wanted: bool) -> Self {
        Self {
            changes: is_wanted.then(Vec::new),
            findings: Findings::default(),
        }
    }

    pub(super) fn want_changes(&mut self) {
        self.changes.get_or_insert_default();
    }

    pub(super) fn last_written(&self) -> Option<&Item> {
        self.changes.as_ref()?.last()?.items()[1]
    }

    /// Clones `item` for a change notification, or returns `None` if there are no watchers.
    pub fn keep(&self, item: &Item) -> Option<Item> {
        self.changes.is_some().then(|| item.clone())
    }

    pub fn add(&mut self, noted: impl FnOnce() -> ItemChange) {
        if let Some(notes) = &mut self.changes {
            notes.push(noted());
        }
    }

    /// Records an insertion or replacement. `after` is the new item, or `None` if nobody watches.
    pub fn put(&mut self, index: u64, before: Option<Item>, after: Option<Item>) {
        if let Some(after) = after {
            self.add(|| match before.clone() {
                Some(before) => ItemChange::Replaced(index, before, after),
                None => ItemChange::Added(index, after),
            });
        }
        self.findings.found.extend(before);
    }

    pub fn remove(&mut self, index: u64, item: Item) {
        self.add(|| ItemChange::Removed(index, item.clone()));
        self.findings.found.push(item);
    }

    pub fn expire(&mut self, item: Item) {
        self.add(|| ItemChange::Expired(0, item.clone()));
        self.findings.expired.push(item);
    }

    /// Records that `state` is about to be cleared.
    pub fn clear(&mut self, state: &impl State) {
        self.add(|| ItemChange::Cleared);
        self.findings.extend(state.len(), state.items());
    }
}

/// Maximum number of commands whose changes a watcher fetches at once.
const STEPS_PER_FETCH: usize = 64;

/// Some of the requested changes are no longer retained.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gap;

#[derive(Debug, Default)]
pub struct History {
    changes: VecDeque<Step>,
    bytes: usize,
    /// All changes after this version are retained.
    since: u64,
    /// Counts how often the whole content has been replaced.
    pub epoch: u64,
}

impl History {
    /// Discards the history after the whole content was replaced, and records from `version` on.
    pub fn restart(&mut self, version: u64) {
        let epoch = self.epoch + 1;
        *self = Self {
            epoch,
            since: version,
            ..Self::default()
        };
    }

    pub fn add(&mut self, version: u64, notes: Notes) {
        let Some(notes) = notes.changes else {
            self.since = version;
            return;
        };
        if notes.is_empty() {
            return;
        }
        self.bytes += notes.iter().map(ItemChange::bytes).sum::<usize>();
        self.changes.push_back((version, notes.into()));
        while self.changes.len() > MAX_COMMANDS || self.bytes > MAX_BYTES && self.changes.len() > 1
        {
            let Some((version, changes)) = self.changes.pop_front() else {
                break;
            };
            self.since = version;
            self.bytes -= changes.iter().map(ItemChange::bytes).sum::<usize>();
        }
    }

    /// Returns the next batch of changes after `version`.
    pub fn after(&self, version: u64) -> Result<Vec<Step>, Gap> {
        let next = self.changes.partition_point(|(of, _)| *of <= version);
        if version < self.since {
            return Err(Gap);
        }
        Ok(self
            .changes
            .range(next..)
            .take(STEPS_PER_FETCH)
            .cloned()
            .collect())
    }
}
