//! [`Journal`]: the items that the commands in the log replaced or removed.
//!
//! The journal is local to a node and is not saved. Old items are moved here instead of being
//! dropped, so recording them needs no copying or hashing.

use {
    crate::collections::Item,
    std::collections::{HashMap, HashSet, VecDeque},
};

/// Maximum size of a journal. The oldest commands are evicted first.
const BYTES: usize = 32 << 20;
/// Estimated memory overhead per item, in bytes.
const OVERHEAD: usize = 48;

/// The existing items that one command replaced, removed or depended on.
#[derive(Debug, Default)]
pub struct Findings {
    pub found: Vec<Item>,
    /// Items that expired just before the command was applied.
    pub expired: Vec<Item>,
    /// Items with a time to live that the command renewed, or relied on without changing them.
    pub read: Vec<Item>,
    is_incomplete: bool,
}

impl Findings {
    /// Records `items`, of which there are `len`, as removed. If they are too many for the
    /// journal, marks this record as incomplete instead.
    pub fn extend<'a>(&mut self, len: usize, items: impl Iterator<Item = &'a Item>) {
        if len > BYTES / OVERHEAD {
            self.is_incomplete = true;
        } else {
            self.found.extend(items.cloned());
        }
    }
}

/// Items, each with the log index of the command for which it was recorded, oldest first.
type Records = VecDeque<(u64, Item)>;

fn of_command(records: &Records, index: u64) -> impl Iterator<Item = &Item> {
    let first = records.partition_point(|(of, _)| *of < index);
    records
        .range(first..)
        .map_while(move |(of, item)| (*of == index).then_some(item))
}

/// Records the items that recent commands replaced, removed or depended on, for use in a merge.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    found: Records,
    expired: Records,
    read: Records,
    bytes: usize,
    /// The journal has no records for commands up to and including this log index.
    forgotten: u64,
}

impl Journal {
    /// Creates an empty journal that starts after log index `version`.
    pub fn after(version: u64) -> Self {
        Self {
            forgotten: version,
            ..Self::default()
        }
    }

    /// Records `findings` for the command at log index `index`, and empties `findings` for reuse.
    pub fn add(&mut self, index: u64, findings: &mut Findings) {
        for (records, items) in [
            (&mut self.found, &mut findings.found),
            (&mut self.expired, &mut findings.expired),
            (&mut self.read, &mut findings.read),
        ] {
            for item in items.drain(..) {
                self.bytes += item.bytes().len() + OVERHEAD;
                records.push_back((index, item));
            }
        }
        if core::mem::take(&mut findings.is_incomplete) {
            self.forget(index);
        }
        while self.bytes > BYTES {
            let fronts = [&self.found, &self.expired, &self.read]
                .into_iter()
                .filter_map(Records::front);
            self.forget(fronts.map(|(of, _)| *of).min().unwrap_or(index));
        }
    }

    /// Discards the records up to and including log index `upto`.
    pub fn forget(&mut self, upto: u64) {
        self.forgotten = self.forgotten.max(upto);
        for records in [&mut self.found, &mut self.expired, &mut self.read] {
            while let Some((_, item)) = records.pop_front_if(|(of, _)| *of <= upto) {
                self.bytes -= item.bytes().len() + OVERHEAD;
            }
            if records.len() < records.capacity() / 4 {
                records.shrink_to(2 * records.len());
            }
        }
    }

    /// Returns the items that command `index` replaced or removed, or `None` if the journal no
    /// longer reaches back to that command.
    pub(super) fn found(&self, index: u64) -> Option<Vec<Item>> {
        (index > self.forgotten).then(|| of_command(&self.found, index).cloned().collect())
    }

    /// Returns the keys of the expiring items that the command at log index `index` depended on.
    pub(super) fn read(&self, index: u64) -> HashSet<&[u8]> {
        of_command(&self.read, index).map(Item::key).collect()
    }

    /// Returns the items that commands replaced, removed or depended on.
    pub(super) fn used(&self) -> impl Iterator<Item = &(u64, Item)> {
        self.found.iter().chain(&self.read)
    }

    pub(super) fn expired(&self) -> HashMap<&[u8], Vec<&(u64, Item)>> {
        let mut by_key = HashMap::<_, Vec<_>>::new();
        for record in &self.expired {
            by_key.entry(record.1.key()).or_default().push(record);
        }
        by_key
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_journal_evicts_whole_commands() {
        let (mut journal, mut findings) = (Journal::default(), Findings::default());
        let item = Item::new(0, &[], &vec![0; BYTES / 6]);
        for index in 1..=3 {
            findings.found = vec![item.clone(); 2];
            journal.add(index, &mut findings);
        }
        let found = [1, 2, 3].map(|index| journal.found(index).map(|found| found.len()));
        assert_eq!(found, [None, Some(2), Some(2)]);
        journal.forget(3);
        assert_eq!(journal.bytes, 0);
    }
}
