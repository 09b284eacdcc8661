//! [`Item`]: a value from a topic, with its offset, time, key and headers.

use {
    crate::state::{Note, decode_headers},
    core::{ops::Deref, time::Duration},
    mosaik_peers::util::progress::system_time,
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
    /// Boxed, because most items have none of these.
    extras: Option<Box<Extras>>,
}

#[derive(Clone, Debug)]
struct Extras {
    dead_letter: Option<DeadLetter>,
    due_ms: Option<u64>,
    headers: Box<[u8]>,
}

impl Extras {
    fn of(note: &[u8]) -> Self {
        let Note { origin, annex } = Note::decode(note);
        Self {
            dead_letter: origin.map(|origin| DeadLetter {
                group: origin.group.to_owned(),
                offset: origin.offset,
                deliveries: origin.deliveries,
                reason: origin.reason.to_owned(),
            }),
            due_ms: annex.due,
            headers: annex.headers.0.into(),
        }
    }
}

impl<T> Item<T> {
    pub(super) fn new(record: &Record<'_>, value: T) -> Self {
        Self {
            value,
            offset: record.offset,
            time_ms: record.time,
            key: record.key.into(),
            extras: (!record.note.is_empty()).then(|| Box::new(Extras::of(record.note))),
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

    /// Returns the [ordering key](super::publish::Publish::key), which is empty if there is none.
    pub const fn key(&self) -> &[u8] {
        &self.key
    }

    /// Returns the origin of an item from [`Topic::dead_letters`](super::Topic::dead_letters).
    pub fn dead_letter(&self) -> Option<&DeadLetter> {
        self.extras.as_ref()?.dead_letter.as_ref()
    }

    /// Returns when a [delayed](super::publish::Publish::after) item is due. Readers get it before
    /// that time, and even if it has been cancelled.
    ///
    /// Call this as `Item::due(&item)`, also for a job. As a method, it would hide one of `T` with
    /// the same name.
    pub fn due(item: &Self) -> Option<SystemTime> {
        item.extras.as_ref()?.due_ms.map(system_time)
    }

    /// Returns the names and values of an item's headers. Like [`due`](Self::due), this is not a
    /// method.
    pub fn headers(item: &Self) -> impl Iterator<Item = (&str, &str)> {
        decode_headers(item.extras.as_ref().map_or(&[], |extras| &extras.headers))
    }

    /// Returns the value of a header. The case of `name` does not matter. Like [`due`](Self::due),
    /// this is not a method.
    pub fn header<'a>(item: &'a Self, name: &str) -> Option<&'a str> {
        let found = Self::headers(item).find(|header| header.0.eq_ignore_ascii_case(name));
        found.map(|header| header.1)
    }
}

impl<T> Deref for Item<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}
