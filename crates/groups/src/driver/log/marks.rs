//! [`Marks`]: maps log indices to command indices and byte counts.
//!
//! Only sampled positions are kept. The log is compacted at one of them or at a snapshot's end.

use {
    mosaik_protocol::consensus::{CommittedEntry, Index, LogIndex},
    std::collections::VecDeque,
};

/// Compaction is considered after this many entries are sent to the applier.
pub(crate) const COMPACT_ENTRIES: u64 = 8_192;
/// Compaction is considered once the log has grown by this many bytes since the last attempt.
pub(crate) const COMPACT_BYTES: u64 = 4 << 20;
/// Entries retained after compaction, for members that lag slightly.
const TAIL_ENTRIES: u64 = 1_024;
/// Limit on the bytes of recent entries kept after compaction. The consensus core can only
/// compact up to an entry that it still has cached, so this must be well below the size of
/// its cache.
const TAIL_BYTES: u64 = 256 << 10;
/// Assumed overhead per entry, in bytes.
const ENTRY_BYTES: u64 = 64;

/// Maximum number of sampled log positions. Beyond it, every second sample is dropped.
const MAX_MARKS: usize = 512;
/// The log position is sampled after this many entries, or after `STEP_BYTES` if that is sooner.
const STEP_ENTRIES: u64 = 128;
/// The log position is sampled after this many bytes, or after `STEP_ENTRIES` if that is sooner.
const STEP_BYTES: u64 = 64 << 10;

/// A log position, with the running totals of commands and bytes up to that position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) index: LogIndex,
    pub(crate) commands: Index,
    bytes: u64,
}

/// Sampled positions of the entries sent to the applier.
#[derive(Debug, Default)]
pub(crate) struct Marks {
    samples: VecDeque<Mark>,
    last: Mark,
    /// The position at the last compaction attempt.
    asked: Mark,
    /// Whether the next compaction is due early. See [`Marks::ask_soon`].
    soon: bool,
}

impl Marks {
    pub(crate) fn start(index: LogIndex, commands: Index) -> Self {
        let last = Mark {
            index,
            commands,
            bytes: 0,
        };
        Self {
            last,
            asked: last,
            ..Self::default()
        }
    }

    /// Records entries sent to the applier.
    pub(crate) fn note(&mut self, entries: &[CommittedEntry]) {
        for entry in entries {
            self.last = Mark {
                index: entry.entry.index,
                commands: entry.before.plus(u64::from(entry.count)),
                bytes: self.last.bytes + entry.entry.body.len() as u64 + ENTRY_BYTES,
            };
            let far = self.samples.back().is_none_or(|before| {
                self.last.index.distance(before.index) >= STEP_ENTRIES
                    || self.last.bytes - before.bytes >= STEP_BYTES
            });
            if far {
                self.samples.push_back(self.last);
            }
        }
        if self.samples.len() > MAX_MARKS {
            let mut odd = false;
            self.samples.retain(|_| {
                odd = !odd;
                odd
            });
        }
    }

    /// Returns whether compaction is due. Compacting writes a snapshot of `snapshot_bytes`, so it
    /// is not worthwhile until the log has grown by at least that much.
    pub(crate) const fn is_due(&self, snapshot_bytes: u64) -> bool {
        let bytes = self.last.bytes - self.asked.bytes;
        let entries = self.last.index.0.saturating_sub(self.asked.index.0);
        let is_due = if self.soon {
            // Compaction always keeps a tail of recent entries. Wait until the log has grown by
            // twice that tail, so that the last snapshot ends before the tail and the log can be
            // compacted up to the snapshot.
            entries >= 2 * TAIL_ENTRIES || bytes >= 2 * TAIL_BYTES
        } else {
            entries >= COMPACT_ENTRIES || bytes >= COMPACT_BYTES
        };
        is_due && bytes >= snapshot_bytes
    }

    pub(crate) const fn asked(&mut self) {
        self.asked = self.last;
        self.soon = false;
    }

    /// Makes the next compaction due early. Called when compaction failed because the core no
    /// longer had the chosen entry cached. The retry can compact up to the snapshot's last
    /// entry, which does not have to be cached.
    pub(crate) const fn ask_soon(&mut self) {
        self.soon = true;
    }

    /// Picks the position up to which the log is compacted. The position leaves some recent
    /// entries in the log, and is at or before both the end of `snapshot` and `safe`, the last
    /// command that may be removed.
    pub(crate) fn compact_point(&self, snapshot: (LogIndex, Index), safe: Index) -> Option<Mark> {
        let leaves_tail = |mark: &Mark| {
            self.last.index.distance(mark.index) >= TAIL_ENTRIES
                || self.last.bytes.saturating_sub(mark.bytes) >= TAIL_BYTES
        };
        let fits =
            |mark: &&Mark| mark.index <= snapshot.0 && mark.commands <= safe && leaves_tail(mark);
        let mark = self.samples.iter().rev().find(fits).copied()?;
        // Prefer the snapshot's end, where the core can compact without having the entry cached.
        let after = self.samples.iter().find(|after| after.index >= snapshot.0);
        let whole = snapshot.1 <= safe && after.is_some_and(leaves_tail);
        Some(if whole {
            Mark {
                index: snapshot.0,
                commands: snapshot.1,
                ..mark
            }
        } else {
            mark
        })
    }

    /// Returns the number of commands up to the last sampled position at or before `index`.
    pub(crate) fn commands_at(&self, index: LogIndex) -> Index {
        let mark = self.samples.iter().rev().find(|mark| mark.index <= index);
        mark.map_or(Index::ZERO, |mark| mark.commands)
    }

    pub(crate) fn forget(&mut self, upto: LogIndex) {
        while self.samples.front().is_some_and(|mark| mark.index < upto) {
            self.samples.pop_front();
        }
    }

    /// Estimates the bytes sent to the applier since `index`.
    pub(crate) fn bytes_since(&self, index: LogIndex) -> u64 {
        let mark = self.samples.iter().find(|mark| mark.index >= index);
        mark.map_or(0, |mark| self.last.bytes - mark.bytes)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        bytes::Bytes,
        mosaik_protocol::consensus::{Entry, Term},
    };

    fn entries(range: core::ops::RangeInclusive<u64>, bytes: usize) -> Vec<CommittedEntry> {
        let body = Bytes::from(vec![0; bytes]);
        range
            .map(|index| CommittedEntry {
                entry: Entry {
                    index: LogIndex(index),
                    term: Term(1),
                    body: body.clone(),
                },
                before: Index((index - 1) * 3),
                count: 3,
            })
            .collect()
    }

    fn all(marks: &Marks) -> (LogIndex, Index) {
        (marks.last.index, marks.last.commands)
    }

    #[test]
    fn compaction_is_due_by_entry_count_bytes_and_snapshot_size() {
        let mut marks = Marks::default();
        marks.note(&entries(1..=COMPACT_ENTRIES - 1, 1));
        assert!(!marks.is_due(0));
        marks.note(&entries(COMPACT_ENTRIES..=COMPACT_ENTRIES, 1));
        assert!(marks.is_due(0) && marks.is_due(500_000) && !marks.is_due(600_000));
        marks.asked();
        assert!(!marks.is_due(0));
        marks.note(&entries(COMPACT_ENTRIES + 1..=COMPACT_ENTRIES + 5, 1 << 20));
        assert!(marks.is_due(5 << 20) && !marks.is_due(6 << 20));
        marks.asked();
        marks.ask_soon();
        assert!(!marks.is_due(0));
        marks.note(&entries(COMPACT_ENTRIES + 6..=COMPACT_ENTRIES + 6, 1 << 20));
        assert!(marks.is_due(0));
    }

    #[test]
    fn compaction_keeps_a_tail_and_respects_safe_and_snapshot_indices() {
        let mut marks = Marks::default();
        marks.note(&entries(1..=10_000, 10));
        let everything = Index(u64::MAX);
        let cut = marks
            .compact_point(all(&marks), everything)
            .expect("a compaction point");
        let tail = 10_000 - cut.index.0;
        assert!(
            (TAIL_ENTRIES..TAIL_ENTRIES + STEP_ENTRIES).contains(&tail),
            "{tail}"
        );
        assert_eq!(cut.commands.0, cut.index.0 * 3);
        let cut = marks
            .compact_point(all(&marks), Index(6_000))
            .expect("a compaction point");
        assert!(
            (2_000 - STEP_ENTRIES..=2_000).contains(&cut.index.0),
            "{cut:?}"
        );
        // The log can be compacted at the end of an old snapshot.
        let cut = marks.compact_point((LogIndex(5_000), Index(15_000)), everything);
        assert_eq!(cut.map(|cut| cut.index), Some(LogIndex(5_000)));
        let cut = marks.compact_point((LogIndex(5_000), Index(15_000)), Index(14_999));
        assert!(cut.expect("a compaction point").index < LogIndex(5_000));
        assert_eq!(marks.compact_point(all(&marks), Index(2)), None);
    }

    #[test]
    fn large_entries_leave_a_short_tail() {
        let mut marks = Marks::default();
        marks.note(&entries(1..=100, 64 << 10));
        let cut = marks
            .compact_point(all(&marks), Index(u64::MAX))
            .expect("a compaction point");
        assert!((94..=96).contains(&cut.index.0), "{cut:?}");
    }

    #[test]
    fn marks_stay_bounded_without_compaction() {
        let mut marks = Marks::start(LogIndex(50), Index(150));
        for start in 0..300 {
            marks.note(&entries(51 + start * 1_000..=50 + (start + 1) * 1_000, 1));
        }
        assert!(marks.samples.len() <= MAX_MARKS);
        let cut = marks
            .compact_point(all(&marks), Index(600_000))
            .expect("a compaction point");
        assert_eq!(marks.commands_at(cut.index), cut.commands);
        marks.forget(cut.index);
        assert_eq!(marks.samples.front(), Some(&cut));
    }
}
