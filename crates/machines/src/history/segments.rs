//! [`History`]: the records, in a few tables that are dropped whole.

use {
    super::{Head, Record, Step},
    crate::{
        schedule::{decode_row, encode_row},
        tables::{Rows, Shelf, encode_key},
    },
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::{collections::VecDeque, sync::Arc},
};

/// A segment has this share of the age and of the size.
const SEGMENTS: u64 = 8;

/// How much history a shard keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub age_ms: u64,
    pub bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Segment {
    /// The records by their indices.
    #[serde(skip)]
    rows: Rows,
    first_ms: u64,
    last: Head,
    has_commands: bool,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// `None` until the chain has begun.
    pub(crate) retention: Option<Retention>,
    pub(crate) head: Head,
    /// The last entry that has no record.
    pub(crate) tail: Head,
    /// Whether an entry up to `tail` may have had a command.
    pub(crate) is_partial: bool,
    /// The oldest first.
    segments: VecDeque<Segment>,
}

impl History {
    /// Changes the retention. The first call begins the chain after the entry `index`.
    pub(crate) fn retain(&mut self, retention: Retention, last: Head, has_commands: bool) {
        if self.retention.replace(retention).is_none() {
            (self.head, self.tail, self.is_partial) = (last, last, has_commands);
        }
    }

    pub(crate) fn is_kept(&self) -> bool {
        self.retention.is_some_and(|kept| kept.bytes > 0)
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = &Rows> {
        self.segments.iter().map(|segment| &segment.rows)
    }

    pub(crate) fn tables_mut(&mut self) -> impl Iterator<Item = &mut Rows> {
        self.segments.iter_mut().map(|segment| &mut segment.rows)
    }

    /// Drops all records.
    pub(crate) fn forget(&mut self) {
        self.segments.clear();
        (self.tail, self.is_partial) = (self.head, true);
    }

    /// Adds the record that follows the head.
    pub(crate) fn push(&mut self, record: &Record, shelf: &Arc<Shelf>) {
        let head = record.step.head;
        self.head = head;
        let Some(Retention { age_ms, bytes }) = self.retention.filter(|_| self.is_kept()) else {
            return self.forget();
        };
        let age = |time_ms| head.time_ms.saturating_sub(time_ms);
        let mut kept: u64 = self.tables().map(Rows::bytes).sum();
        let is_over = |kept, oldest: &Segment| kept > bytes || age(oldest.last.time_ms) > age_ms;
        while let Some(oldest) = self.segments.pop_front_if(|oldest| is_over(kept, oldest)) {
            if age(oldest.last.time_ms) <= age_ms {
                let index = oldest.last.index;
                tracing::info!(
                    index,
                    "the history is full, and drops its entries up to this one"
                );
            }
            kept -= oldest.rows.bytes();
            self.tail = oldest.last;
            self.is_partial |= oldest.has_commands;
        }
        let is_full = |open: &Segment| {
            open.rows.bytes() > bytes / SEGMENTS || age(open.first_ms) > age_ms / SEGMENTS
        };
        if self.segments.back().is_none_or(is_full) {
            self.tables_mut().last().into_iter().for_each(Rows::close);
            self.segments.push_back(Segment {
                rows: Rows::new(Arc::clone(shelf)),
                first_ms: head.time_ms,
                last: head,
                has_commands: false,
            });
        }
        let open = self.segments.back_mut().expect("there is a segment");
        open.last = head;
        open.has_commands |= !record.ran.is_empty();
        (open.rows).put(&encode_key(&head.index), None, Some(&encode_row(record)));
    }

    /// Decodes the record of an entry after the tail, or the first fields of that record.
    fn decode<T: DeserializeOwned>(&self, index: u64) -> Option<T> {
        let mut segments = self.segments.iter();
        let segment = segments.find(|segment| index <= segment.last.index)?;
        let mut buffer = Vec::new();
        Some(decode_row(
            segment.rows.get(&encode_key(&index), &mut buffer)?,
        ))
    }

    pub(crate) fn record(&self, index: u64) -> Option<Record> {
        self.decode(index)
    }

    /// Returns the head after an entry from the tail on.
    pub(crate) fn head_at(&self, index: u64) -> Option<Head> {
        let known = [self.tail, self.head].into_iter();
        let mut known = known.filter(|head| head.index == index);
        known.next().or_else(|| self.decode(index))
    }

    /// Returns about `max_bytes` of the steps from `first` on, or from the oldest that remains.
    pub(crate) fn steps(&self, first: u64, max_bytes: usize) -> Vec<Step> {
        let (indices, mut bytes) = (first.max(self.tail.index + 1)..=self.head.index, 0);
        let steps = indices.map_while(|index| self.decode::<Step>(index));
        let has_room = |step: &Step| {
            let before = bytes;
            bytes += step.bytes();
            before < max_bytes
        };
        steps.take_while(has_room).collect()
    }
}
