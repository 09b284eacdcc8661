//! [`Life`]: identifies one run of a node.

use {
    super::version::unix_micros,
    crate::util::prefix,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// An incarnation: one run of a node. Ordered by start time.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Life {
    /// The start time in Unix milliseconds, by the node's own clock.
    began_ms: u64,
    nonce: u32,
}

impl Life {
    #[cfg(test)]
    pub(crate) const fn begun_at(began_ms: u64) -> Self {
        Self { began_ms, nonce: 7 }
    }

    pub(crate) fn begin() -> Self {
        Self {
            began_ms: unix_micros() / 1_000,
            nonce: u32::from_le_bytes(prefix(&Digest::random())),
        }
    }
}
