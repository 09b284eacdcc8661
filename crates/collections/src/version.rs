//! Collection versions.

use {
    core::{
        cmp::Ordering,
        fmt,
        hash::{Hash, Hasher},
        ops::Deref,
    },
    mosaik_groups::Index,
};

/// Identifies a state of a collection by the last command applied to it.
///
/// Every write returns its resulting version. A replica that has [reached](super::When::reaches)
/// that version reflects the write. Versions of the same collection can be compared on any node.
#[derive(Clone, Copy)]
pub struct Version {
    index: Index,
    applied: bool,
}

impl Version {
    pub(super) const fn new(index: Index, applied: bool) -> Self {
        Self { index, applied }
    }

    /// Returns whether the write that returned this version had an effect.
    ///
    /// `false` means that the write was committed but its condition failed: a compare-exchange did
    /// not match, a [`Once`](super::Once) already had a value, a key or index was missing, a queue
    /// was full, or a set already had the value. All
    /// nodes reach the same result from the content just before the write.
    ///
    /// Always `true` for the result of a collection's `version()`.
    pub const fn applied(&self) -> bool {
        self.applied
    }
}

impl Deref for Version {
    type Target = Index;

    fn deref(&self) -> &Index {
        &self.index
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.index.fmt(f)
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Version({})", self.index)?;
        f.write_str(if self.applied { "" } else { ", not applied" })
    }
}

/// Equality ignores [`Version::applied`].
impl PartialEq for Version {
    fn eq(&self, other: &Self) -> bool {
        self.index == other.index
    }
}

impl Eq for Version {}

impl PartialOrd for Version {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Version {
    fn cmp(&self, other: &Self) -> Ordering {
        self.index.cmp(&other.index)
    }
}

impl Hash for Version {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.index.hash(state);
    }
}
