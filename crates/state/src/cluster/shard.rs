//! [`Shard`]: one of the groups that run a machine, and which keys it owns.

use {
    crate::topics::hash,
    core::fmt,
    serde::{Deserialize, Serialize},
};

/// The most shards of one machine.
pub const MAX_SHARDS: u32 = 256;

/// A machine without shards is shard 0 of 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the type is hidden")]
pub struct Shard {
    pub index: u32,
    pub count: u32,
}

impl Default for Shard {
    fn default() -> Self {
        Self { index: 0, count: 1 }
    }
}

impl Shard {
    /// Returns the shard that owns `key`. Stored states depend on this function.
    pub fn of(key: &str, count: u32) -> Self {
        let index = hash(key.as_bytes()) % u128::from(count.max(1));
        Self {
            index: index as u32,
            count,
        }
    }

    /// Returns the shards of a machine, in order.
    pub fn all(count: u32) -> impl Iterator<Item = Self> {
        (0..count).map(move |index| Self { index, count })
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shard {} of {}", self.index, self.count)
    }
}

/// The expected indices are from BLAKE3's known digests: the first 16 bytes, little-endian, modulo the count.
#[test]
fn the_shards_of_keys_are_pinned() {
    let found = ["", "abc"].map(|key| [1, 16, 255].map(|count| Shard::of(key, count).index));
    assert_eq!(found, [[0, 15, 61], [0, 4, 11]]);
}
