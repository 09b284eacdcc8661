//! [`Item`]: a value from a topic, with its offset, time and key.

use {
    core::{ops::Deref, time::Duration},
    mosaik_storage::segments::Record,
    serde::{Deserialize, Serialize},
    std::time::SystemTime,
};

/// Where a dead letter comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The consumer group that gave the item up.
    pub group: String,
    /// The item's offset in the original topic.
    pub offset: u64,
    /// How often the group received the item.
    pub deliveries: u32,
    /// Why the group gave it up.
    pub reason: String,
}

/// An item of a topic. Dereferences to its value.
#[derive(Clone, Debug)]
pub struct Item<T> {
    value: T,
    offset: u64,
    time_ms: u64,
    key: Box<[u8]>,
    dead_letter: Option<Box<DeadLetter>>,
}

impl<T> Item<T> {
    pub(super) fn new(record: &Record<'_>, value: T) -> Self {
        Self {
            value,
            offset: record.offset,
            time_ms: record.time,
            key: record.key.into(),
            dead_letter: postcard::from_bytes(record.note).ok(),
        }
    }

    /// Returns the value.
    pub const fn value(&self) -> &T {
        &self.value
    }

    /// Takes the value.
    pub fn into_value(self) -> T {
        self.value
    }

    /// Returns the item's number in the topic.
    pub const fn offset(&self) -> u64 {
        self.offset
    }

    /// Returns when the servers accepted the item. Times never decrease within a topic.
    pub fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
            .checked_add(Duration::from_millis(self.time_ms))
            .unwrap_or(SystemTime::UNIX_EPOCH)
    }

    /// Returns the [ordering key](super::publisher::Publish::key), which is empty if there is none.
    pub const fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the origin of an item from [`Topic::dead_letters`](super::Topic::dead_letters).
    pub fn dead_letter(&self) -> Option<&DeadLetter> {
        self.dead_letter.as_deref()
    }
}

impl<T> Deref for Item<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
