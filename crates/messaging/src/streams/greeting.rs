//! The handshake messages of a subscription.

use {
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{Digest, codec::Versioned},
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscribe {
    pub(super) criteria: Bytes,
    /// The earlier subscription to resume, if any.
    pub(super) resume: Option<Resume>,
    /// Describes the structure of the consumer's item type, to detect mismatches. May be empty.
    pub(super) shape: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reply {
    /// The subscription. Meaningless if the producer's and consumer's item types are incompatible.
    pub(super) subscribed: Subscribed,
    /// The producer's age (not a timestamp, as clocks may differ). Set only if the producer has
    /// already accepted items, in which case the consumer must reply with a [`Since`].
    pub(super) age: Option<Duration>,
    /// Whether the producer waits for slow consumers, so that a gap is an error.
    pub(super) is_lossless: bool,
    /// Describes the structure of the producer's item type, to detect mismatches. May be empty.
    pub(super) shape: Bytes,
}

/// Where a subscription starts if the producer has already accepted items. Sent as one byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Since {
    /// Start at the producer's next item, because the producer is older than the consumer.
    Now,
    /// Start at the producer's first item, because the consumer is older than the producer.
    First,
}

impl Since {
    pub(super) const fn to_byte(self) -> u8 {
        self as u8
    }

    /// Decodes the byte sent by the consumer. An unknown value is treated as `Now` rather than
    /// as an error, because a wrong choice affects only the consumer that sent it.
    pub(super) const fn from_byte(byte: u8) -> Self {
        if byte == Self::First as u8 {
            Self::First
        } else {
            Self::Now
        }
    }
}

/// Where an earlier subscription ended, as the consumer saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    pub(super) subscribed: Subscribed,
    /// The number of items that arrived or were announced as missed.
    pub(super) received: u64,
}

impl Resume {
    /// Returns the offset of the next item. Valid only for unfiltered subscriptions.
    pub(super) const fn position(&self) -> u64 {
        self.subscribed.start.saturating_add(self.received)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Subscribed {
    /// Identifies this incarnation of the producer.
    pub(super) session: u64,
    /// Identifies the subscription within the session.
    pub(super) subscription: u64,
    /// The stream offset at which the subscription begins, where items reported as missed count
    /// as part of the subscription. Valid only for unfiltered subscriptions.
    pub(super) start: u64,
}

impl Versioned for Subscribe {
    const VERSION: u16 = 3;
}

/// The handshake of a consumer that shares its items with the other consumers of this name.
#[derive(Serialize, Deserialize)]
pub(super) struct Share {
    pub(super) subscribe: Subscribe,
    pub(super) name: Digest,
}

/// The version distinguishes this handshake from [`Subscribe`].
impl Versioned for Share {
    const VERSION: u16 = 4;
}

impl Versioned for Reply {
    const VERSION: u16 = 3;
}

mosaik_peers::util::pinned::shapes!("stream handshakes": Subscribe, Reply);
