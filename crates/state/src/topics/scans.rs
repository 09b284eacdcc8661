//! [`Scan`]: the next items of a consumer group. A keeper reads them, because the state machine
//! never reads the disk.
//!
//! A group's order is that of the log, without the items that are kept apart, and with each delayed
//! item where the log ended when it became due. A group that starts after all others have reached
//! such an item gets it at its offset.

use {
    super::{Consumers, Filter, MAX_CLAIMED, Place, Refusal, State, key_hash},
    mosaik_storage::segments::Record,
    serde::{Deserialize, Serialize},
};

/// Bounds the delayed items of one scan, because a keeper may have to read them all.
const MAX_DUE_BYTES: usize = 4 << 20;

/// How far a group has come in the log, and in the line of items that have become due.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Reach {
    /// Its position is only a hint.
    pub next: Place,
    pub due: u64,
}

impl Reach {
    pub const fn covers(&self, other: &Self) -> bool {
        self.next.offset >= other.next.offset && self.due >= other.due
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Listed {
    Log {
        at: Place,
        size: u32,
        key: Option<u64>,
    },
    /// A delayed item that has become due, with its number in the line.
    Due { number: u64, offset: u64 },
}

/// The items that a group selects between two of its positions.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Scan {
    /// Distinguishes the group from earlier ones of its name.
    pub born: u64,
    pub from: Reach,
    pub to: Reach,
    pub items: Vec<Listed>,
}

impl Scan {
    pub const fn starting(born: u64, from: Reach) -> Self {
        Self {
            born,
            from,
            to: from,
            items: Vec::new(),
        }
    }
}

impl State {
    /// Returns the position of a group that has seen every item.
    pub fn reach(&self) -> Reach {
        Reach {
            next: self.end,
            due: self.line.end(),
        }
    }

    /// Continues a scan through the `records` that start at its end. The caller applies `filter` to
    /// the delayed items, whose keys the state does not have.
    pub fn scan(&self, scan: &mut Scan, records: &[u8], filter: Option<&Filter>) {
        let (mut records, mut due_bytes) = (Record::all(records), 0);
        scan.to.due = scan.to.due.max(self.line.first);
        while scan.items.len() < MAX_CLAIMED as usize && due_bytes < MAX_DUE_BYTES {
            let Reach { next: at, due } = scan.to;
            if let Some(arrival) = self
                .line
                .get(due)
                .filter(|arrival| arrival.before <= at.offset)
            {
                scan.to.due += 1;
                if let Some(item) = self.kept.get(arrival.handle) {
                    due_bytes += item.size as usize;
                    scan.items.push(Listed::Due {
                        number: due,
                        offset: item.handle,
                    });
                }
                continue;
            }
            let Some(record) = records.next() else { return };
            scan.to.next = at.after(record.size());
            if filter.is_none_or(|filter| filter.selects(record.key))
                && (!self.is_apart(at.offset) || self.has_left_line(at.offset))
            {
                scan.items.push(Listed::Log {
                    at,
                    size: record.size() as u32,
                    key: key_hash(record.key),
                });
            }
        }
    }

    /// Returns whether a group has no unfinished item. Items that are not due do not count.
    pub fn is_drained(&self, group: &Consumers) -> bool {
        group.window_len() == 0 && group.reach().covers(&self.reach())
    }

    /// Returns the number of each group's unfinished items. Beyond its window, that includes those
    /// it will not select.
    pub fn lags(&self) -> impl Iterator<Item = u64> {
        let beyond = self.beyond_line();
        self.groups.values().map(move |group| {
            let passed = beyond.partition_point(|offset| *offset < group.next.offset);
            self.lag(group) + (beyond.len() - passed) as u64
        })
    }

    /// Like [`lags`](Self::lags), without the items that have left the line. The outcomes of
    /// stored commands depend on this.
    pub fn lag(&self, group: &Consumers) -> u64 {
        let ahead = group.next.offset..self.end.offset;
        (ahead.end - ahead.start).saturating_sub(self.count_apart(ahead))
            + self.line.end().saturating_sub(group.reach().due)
            + group.window_len() as u64
    }

    /// Returns whether a group may hold back items although it has nothing to do. Its leader then
    /// scans for it.
    pub fn needs_scan(&self, group: &Consumers) -> bool {
        let Reach { next, due } = group.reach();
        group.window_len() == 0
            && !self.is_drained(group)
            && (group.filter().is_some() || self.is_apart(next.offset) || due < self.line.end())
    }

    /// Adds a scan's items to the window, except for those that a concurrent scan has brought.
    pub(super) fn advance(&mut self, name: &str, scan: &Scan) -> Result<(), Refusal> {
        let end = self.reach();
        let group = self
            .groups
            .get_mut(name)
            .ok_or_else(|| Refusal::NoGroup(name.to_owned()))?;
        if group.born() != scan.born || !group.reach().covers(&scan.from) || !end.covers(&scan.to) {
            return Ok(());
        }
        for item in &scan.items {
            match *item {
                _ if group.is_full() => return Ok(()),
                Listed::Log { at, size, key } => group.admit(at, size, key),
                Listed::Due { number, .. } => {
                    if let Some(arrival) = self.line.get(number)
                        && let Some(item) = self.kept.get(arrival.handle).copied()
                        && group.admit_due(number, arrival.before, &item)
                    {
                        self.kept.refer(item.handle);
                    }
                }
            }
        }
        group.pass(scan.to);
        Ok(())
    }
}
