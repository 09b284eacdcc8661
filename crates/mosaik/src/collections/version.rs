//! [`Version`]: a state of a collection, named by the last command that it reflects.

use {
    crate::groups::Index,
    core::{
        cmp::Ordering,
        fmt,
        hash::{Hash, Hasher},
        ops::Deref,
    },
};

/// A state of a collection, named by the last command that it reflects.
///
/// Every write returns the version that it led to. A replica that has reached it, see
/// [`When::reaches`](super::When::reaches), reflects the write. Versions of the same collection can be
/// compared on any node.
#[derive(Clone, Copy)]
pub struct Version {
    index: Index,
    applied: bool,
}

impl Version {
    pub(super) const fn new(index: Index, applied: bool) -> Self {
        Self { index, applied }
    }

    /// Whether the write that returned this version had an effect.
    ///
    /// `false` means that it was committed and changed nothing, because a condition did not hold: an
    /// exchange found another value than the expected one, a [`Once`](super::Once) had a value, a key
    /// or an index was not there, a queue was full, a set had the value already, a later
    /// [`Token`](super::Token) was seen. Every node decides that alike, from the content as it was just
    /// before the write.
    ///
    /// The version of a replica, as returned by `version()`, says `true`.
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
