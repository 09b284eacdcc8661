//! The sentinels in the registry's commands and snapshots.

use {
    crate::cluster::grants::{Amount, Change},
    mosaik_primitives::Digest,
};

/// Starts a registry's snapshot that has a `Directory`, but no level. It is no valid length, unlike the start of
/// a snapshot that has neither.
pub(crate) const UPGRADED: &[u8] = &[0xff; 10];
/// Starts a snapshot in the current format, before the level. It is no valid length either.
pub(crate) const RAISED: &[u8] = &[0xfe; 10];

impl Change {
    /// Returns the change that only confirms the grants after a restore. It lifts the limit of an id that no object has.
    pub fn confirmation() -> Self {
        Self::Limit(Digest::zero().to_string(), Amount::UNLIMITED)
    }
}
