//! [`Shortage`]: what a full disk means for a store's user.

/// Tells that a store lacks disk space. See [`DiskStore::shortage`](super::DiskStore::shortage).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shortage {
    /// How much space must be freed before the store accepts all batches again. A multiple of 1 MiB.
    pub needed_bytes: u64,
    /// Whether even [essential](super::DiskStore::essential) batches are waiting for space.
    pub is_blocked: bool,
}

/// Added to the space that is missing. With none to spare, the next batch would fill the disk again.
const SPARE_BYTES: u64 = 4 << 20;

impl Shortage {
    /// `reserve_bytes` is what the reserve lacks, and `blocked_bytes` what waiting batches need
    /// beyond that, if there are any.
    pub(super) fn of(reserve_bytes: u64, blocked_bytes: Option<u64>) -> Option<Self> {
        let is_blocked = blocked_bytes.is_some();
        let missing = reserve_bytes + blocked_bytes.unwrap_or(0);
        (is_blocked || missing > 0).then(|| Self {
            needed_bytes: missing.next_multiple_of(1 << 20) + SPARE_BYTES,
            is_blocked,
        })
    }
}
