//! Evicts entries from a full queue, and remembers them for the writer that caused it.

use {
    super::{End, LAST, Pushed, Queue},
    crate::collections::{Cx, Item, Notes, Priority},
    imbl::OrdMap,
};

const MAX_KEPT: usize = 65_536;
const MAX_KEPT_BYTES: usize = 16 << 20;

/// The latest evicted entries, by the index of the evicting command. They are not saved.
#[derive(Clone, Default)]
pub(super) struct Evictions {
    items: OrdMap<u64, Item>,
    bytes: usize,
    /// The log index from which `items` is complete, once a command could have evicted an entry.
    known_from: Option<u64>,
}

impl Evictions {
    fn add(&mut self, index: u64, item: Item) {
        self.bytes += item.bytes().len();
        self.items.insert(index, item);
        while (self.items.len() > MAX_KEPT || self.bytes > MAX_KEPT_BYTES)
            && let Some((index, item)) = self.items.get_min().cloned()
        {
            self.items.remove(&index);
            self.bytes -= item.bytes().len();
            self.known_from = Some(index + 1);
        }
    }
}

/// This replica did not apply the command itself, or has since forgotten its effect.
#[derive(Debug, PartialEq, Eq)]
pub struct Forgotten;

impl<P: Priority> Queue<P> {
    /// Returns the entry that the `InsertEvicting` at `index` evicted, if any.
    pub fn evicted(&self, index: u64) -> Result<Option<&Item>, Forgotten> {
        match self.evictions.known_from {
            Some(from) if from <= index => Ok(self.evictions.items.get(&index)),
            _ => Err(Forgotten),
        }
    }

    /// If `entry` does not fit, evicts an unclaimed entry whose priority is closer to `end`.
    pub(super) fn make_room(&mut self, entry: Pushed<'_>, end: End, cx: Cx, notes: &mut Notes) {
        self.evictions.known_from.get_or_insert(cx.index);
        if (self.table.len() as u64) < self.capacity || self.table.get(entry.key.0).is_some() {
            return;
        }
        let priority = (self.read)(entry.priority.0);
        if priority.is_none() || self.order.len() < self.table.len() {
            Self::report_unranked("eviction");
        }
        if let Some(victim) = priority.and_then(|priority| self.victim(&priority, end).cloned()) {
            self.remove(victim.key(), notes);
            self.evictions.add(cx.index, victim);
        }
    }

    /// Among entries of equal priority, chooses the newest, which would have been served last.
    fn victim(&self, priority: &P, end: End) -> Option<&Item> {
        let is_unclaimed = |item: &&Item| !self.is_claimed(item.key());
        match end {
            End::Min => {
                let mut lower = self.order.iter().take_while(|((it, _), _)| it < priority);
                let ((lowest, _), _) = lower.find(|(_, item)| is_unclaimed(item))?;
                self.with_priority(lowest).rfind(is_unclaimed)
            }
            End::Max => {
                let higher = self.order.range((priority.clone(), LAST)..);
                higher.map(|(_, item)| item).rfind(is_unclaimed)
            }
        }
    }
}
