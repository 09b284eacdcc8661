//! [`Reports`]: the writes that merges have displaced.
//!
//! They are saved with the content, because the member that made a write may receive the winner's
//! state instead of its commands.

use {
    crate::collections::state::{Cx, Item},
    imbl::Vector,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

const KEPT: usize = 65_536;
/// Bytes of their items. A single report that is larger is truncated.
const BYTES: usize = 24 << 20;

fn size(item: &Item) -> usize {
    item.bytes().len() + size_of::<Item>()
}

/// One displaced write.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Report {
    /// The command that tried to carry it over.
    pub(crate) version: u64,
    /// The index that a write to a vector named, or 0.
    pub(crate) position: u64,
    pub(crate) written: Vec<Item>,
    pub(crate) removed: Vec<Item>,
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

/// The latest reports, and the number of all.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reports {
    pub(crate) latest: Vector<Arc<Report>>,
    pub(crate) total: u64,
    bytes: usize,
}

impl Reports {
    pub(crate) fn add(&mut self, report: Report) {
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
