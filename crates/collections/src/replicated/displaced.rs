//! [`Displaced`]: a write that was discarded when two diverged copies of a collection merged.
//!
//! The losing side's programs learn of such writes from
//! [`Error::Displaced`](crate::Error::Displaced): through a `machine::notice::Notice`
//! if they have a replica, and otherwise through a `wire::witness::Witness`. Any report of the
//! winning side counts as a loss, because reports do not say whose write was discarded, and those
//! of two forks cannot be compared.

use {
    super::Replicated,
    crate::{
        Unreadable, Version,
        state::{Item, State},
    },
};

/// A write that was discarded when two diverged copies of a collection merged, because it conflicts
/// with the winning copy. No part of it was applied. Repeat the write if you still need it.
///
/// Both lists may be empty if the losing side no longer knew which entries the write affected.
/// For a vector, every entry's index is the write's first index argument, or 0 if the write had
/// none.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Displaced<T> {
    /// The version of the merged collection at which the write was refused.
    pub version: Version,
    /// The entries that the write had inserted or updated, with their new values.
    pub written: Vec<T>,
    /// The entries that the discarded write had removed. For all collections but vectors, each
    /// entry has the value that it has in the copy that won the merge.
    pub removed: Vec<T>,
    /// The written or removed entries that this program cannot decode.
    pub unreadable: Vec<Unreadable>,
}

impl<S: State> Replicated<S> {
    /// Returns the latest writes that merges discarded. `read` decodes an item.
    pub(crate) fn displaced<T>(
        &self,
        read: impl Fn(&Self, u64, &Item) -> Result<T, Unreadable>,
    ) -> Vec<Displaced<T>> {
        let reports = self.store.read().reports.latest.clone();
        let displaced = reports.iter().map(|report| {
            let mut unreadable = Vec::new();
            let mut entry = |item: &Item| {
                let entry = read(self, report.position, item);
                entry.map_err(|why| unreadable.push(why)).ok()
            };
            Displaced {
                version: Version::new(report.version.into(), false),
                written: report.written.iter().filter_map(&mut entry).collect(),
                removed: report.removed.iter().filter_map(&mut entry).collect(),
                unreadable,
            }
        });
        displaced.collect()
    }
}
