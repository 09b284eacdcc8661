//! [`Witness`]: a client's record of its writes. From it, any server can tell whether a merge may
//! have discarded them, even if the server that acknowledged them is gone.

use serde::{Deserialize, Serialize};

/// Where in a collection's history a replica is.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Position {
    /// The first bytes of the lineage's id. It is shortened because every reply carries it.
    pub(crate) lineage: [u8; 8],
    pub(crate) version: u64,
    /// Whether a merge has discarded any write.
    pub(crate) has_reports: bool,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Witness {
    /// The lineage of the latest reply, and the version of the latest write.
    seen: Position,
    /// Whether the lineage has changed since the first write. The old one may merge at any later
    /// time.
    has_moved: bool,
}

impl Witness {
    /// Updates a client's witness after a reply from a replica at `now`.
    pub(crate) fn advance(witness: &mut Option<Self>, now: Position, has_written: bool) {
        let Some(Self { seen, has_moved }) = witness else {
            *witness = has_written.then_some(Self {
                seen: now,
                has_moved: false,
            });
            return;
        };
        *has_moved |= seen.lineage != now.lineage;
        seen.lineage = now.lineage;
        if has_written {
            seen.version = now.version;
        }
    }

    pub(crate) const fn lineage(&self) -> [u8; 8] {
        self.seen.lineage
    }

    /// Returns whether a replica that is up to date at `now` may lack the client's writes.
    pub(crate) fn is_displaced(&self, now: &Position) -> bool {
        let is_other_lineage = self.seen.lineage != now.lineage;
        // A merge carries commands over one to one, so a shorter history cannot have all of them.
        let is_shorter = is_other_lineage && now.version < self.seen.version;
        is_shorter || (is_other_lineage || self.has_moved) && now.has_reports
    }
}
