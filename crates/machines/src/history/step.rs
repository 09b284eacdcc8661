//! [`Step`]: what a restore needs of one entry, and [`Progress`], how far a stored shard has come.

use {
    super::Head,
    crate::{Entry, Place, Stopped, replica::snapshot},
    bytes::Bytes,
    serde::{Deserialize, Serialize},
};

/// The first byte of a location's piece. Another format needs another byte.
const FORMAT: u8 = 1;

/// The numbers of the messages to and from another shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counts {
    pub(crate) sent: u64,
    pub(crate) confirmed: u64,
    pub(crate) received: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    pub head: Head,
    /// The hash of the chain before the entry.
    pub(crate) previous: u64,
    pub(crate) term: u64,
    pub(crate) entry: Bytes,
    /// The version that is active after the entry, or 0.
    pub version: u32,
    /// The position of the entry's command that has been skipped.
    pub(crate) skipped: Option<u64>,
    /// Whether the shard is paused after the entry, until a later one skips a command.
    pub(crate) is_paused: bool,
    /// After the entry, for each shard in order that has exchanged any message with this one.
    pub(crate) pairs: Vec<(u32, Counts)>,
}

impl Step {
    pub fn encode_all(steps: &[Self]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(steps.iter().map(Self::bytes).sum());
        bytes.push(FORMAT);
        postcard::to_extend(steps, bytes).expect("a step always encodes")
    }

    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        postcard::from_bytes(bytes.strip_prefix(&[FORMAT])?).ok()
    }

    pub(crate) const fn place(&self) -> Place {
        Place {
            term: self.term,
            time_ms: self.head.time_ms,
        }
    }

    /// Returns whether this is the unchanged entry that comes after `head`.
    pub fn follows(&self, head: Head) -> bool {
        self.previous == head.hash && self.head == head.after(&self.entry, self.place())
    }

    /// Returns the approximate size.
    pub fn bytes(&self) -> usize {
        self.entry.len() + 48 + 16 * self.pairs.len()
    }

    pub(super) fn counts(&self, shard: u32) -> Counts {
        let found = self.pairs.binary_search_by_key(&shard, |(other, _)| *other);
        found.map_or_default(|nth| self.pairs[nth].1)
    }
}

/// Follows a shard's snapshot and log without running any command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The hash is 0 unless `has_history`.
    pub head: Head,
    pub has_history: bool,
    /// The version that the snapshot has, or with which the log begins.
    pub first_version: u32,
}

impl Progress {
    pub fn of_snapshot(bytes: &[u8]) -> Result<Self, Stopped> {
        snapshot::progress(bytes)
    }

    pub fn advance(&mut self, entry: &[u8], place: Place) {
        match Entry::decode(entry) {
            Some(Entry::Replay { steps, .. }) => {
                self.head = steps.last().map_or(self.head, |last| last.head);
                return;
            }
            Some(Entry::Retain(_)) => self.has_history = true,
            Some(Entry::Found { types, .. } | Entry::FoundShard { types, .. })
                if self.first_version == 0 =>
            {
                self.first_version = types.version();
            }
            _ => {}
        }
        self.head = self.head.after(entry, place);
        self.head.hash *= u64::from(self.has_history);
    }
}
