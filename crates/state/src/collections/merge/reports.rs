//! [`Reports`]: the conflicting writes that merges have discarded.
//!
//! Reports are part of the snapshot, because the member that made a write may catch up from a
//! snapshot and never apply the conflicting command itself.

use {
    crate::collections::{Cx, Item},
    imbl::Vector,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

const KEPT: usize = 65_536;
/// Maximum total size of the items in all reports. A single report above this size is truncated.
const BYTES: usize = 24 << 20;

fn size(item: &Item) -> usize {
    item.bytes().len() + size_of::<Item>()
}

/// A write that a merge discarded because of a conflict.
#[derive(Debug, Serialize, Deserialize)]
pub struct Report {
    /// The log index at which the winning side rejected the write.
    pub version: u64,
    /// For a write to a vector, the index of the element that it targeted. Otherwise 0.
    pub position: u64,
    pub written: Vec<Item>,
    pub removed: Vec<Item>,
}

impl Report {
    pub(super) fn new(
        cx: Cx,
        written: impl IntoIterator<Item = Item>,
        removed: impl IntoIterator<Item = Item>,
    ) -> Self {
        let mut bytes = 0;
        let mut fits = |item: &Item| {
            bytes += size(item);
            bytes <= BYTES
        };
        Self {
            version: cx.index,
            position: 0,
            written: written.into_iter().take_while(&mut fits).collect(),
            removed: removed.into_iter().take_while(&mut fits).collect(),
        }
    }

    fn bytes(&self) -> usize {
        self.written.iter().chain(&self.removed).map(size).sum()
    }
}

/// The most recent reports, and a total count that includes evicted reports.
#[derive(Clone, Debug, Default)]
pub struct Reports {
    pub latest: Vector<Arc<Report>>,
    pub total: u64,
    bytes: usize,
}

impl Reports {
    pub fn add(&mut self, report: Report) {
        self.total = self.total.saturating_add(1);
        self.bytes += report.bytes();
        self.latest.push_back(Arc::new(report));
        while (self.latest.len() > KEPT || self.bytes > BYTES)
            && let Some(oldest) = self.latest.pop_front()
        {
            self.bytes -= oldest.bytes();
        }
    }
}
