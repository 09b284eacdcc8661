//! [`Marks`]: verifies part of a segment against the checksum of the whole.
//!
//! A record's own checksum does not show that the record belongs to this topic or history. The
//! chained checksum does, so a read is widened to the nearest two *marks*, at which its value is
//! known.

use {
    bytes::Bytes,
    core::ops::Range,
    mosaik_storage::segments,
    mosaik_topics::state::{Place, Segment},
    parking_lot::Mutex,
    std::collections::BTreeMap,
};

const SPACING_BYTES: u64 = 8 << 10;
/// The most marks to keep, which is enough for readers in 32 different segments.
const MAX_MARKS: usize = 16_384;
const MAX_CACHED_BYTES: usize = 4 * SPACING_BYTES as usize;

/// A place in a segment, and the checksum of the segment's records before it.
#[derive(Clone, Copy, PartialEq)]
pub(super) struct Mark {
    pub(super) at: Place,
    checksum: u64,
}

/// The marks inside recently read segments, by offset.
#[derive(Default)]
pub(super) struct Marks {
    marks: Mutex<BTreeMap<u64, Mark>>,
    /// The latest verified part. Without this cache, workers that claim one item at a time would
    /// read each part many times.
    cached: Mutex<Option<(Range<Mark>, Bytes)>>,
}

impl Marks {
    /// Returns the part of `segment` to read for the record at `offset`, and about `len` bytes.
    pub(super) fn around(&self, segment: &Segment, offset: u64, len: usize) -> Range<Mark> {
        let marks = self.marks.lock();
        let inside = |offsets| {
            let marks = marks.range(offsets).map(|(_, mark)| *mark);
            marks.filter(|mark: &Mark| {
                (segment.id() + 1..segment.end.position).contains(&mark.at.position)
            })
        };
        let start = inside(segment.start.offset + 1..offset + 1).next_back();
        let start = start.unwrap_or(Mark {
            at: segment.start,
            checksum: 0,
        });
        let end = inside(offset + 1..segment.end.offset)
            .find(|mark| mark.at.position >= start.at.position + len as u64);
        start..end.unwrap_or(Mark {
            at: segment.end,
            checksum: segment.checksum,
        })
    }

    /// Returns whether `bytes` are the records of `part`, and if so, learns marks from them.
    pub(super) fn verify(&self, part: &Range<Mark>, bytes: &[u8]) -> bool {
        let (mut last, mut found) = (part.start, Vec::new());
        for (len, checksum) in segments::intact(bytes, part.start.checksum) {
            let at = Place {
                offset: last.at.offset + 1,
                position: part.start.at.position + len as u64,
            };
            if at.position / SPACING_BYTES > last.at.position / SPACING_BYTES {
                found.push((at.offset, Mark { at, checksum }));
            }
            last = Mark { at, checksum };
        }
        if last != part.end {
            return false;
        }
        let mut marks = self.marks.lock();
        if marks.len() + found.len() > MAX_MARKS {
            marks.clear();
        }
        marks.extend(found);
        true
    }

    /// Keeps a verified part in place of the last one, if it is small.
    pub(super) fn cache_part(&self, part: Range<Mark>, bytes: &Bytes) {
        *self.cached.lock() = (bytes.len() <= MAX_CACHED_BYTES).then(|| (part, bytes.clone()));
    }

    pub(super) fn cached_part(&self, part: &Range<Mark>) -> Option<Bytes> {
        let cached = self.cached.lock();
        Some(
            cached
                .as_ref()
                .filter(|(range, _)| range == part)?
                .1
                .clone(),
        )
    }

    pub(super) fn forget_part(&self) {
        *self.cached.lock() = None;
    }

    pub(super) fn clear(&self) {
        self.forget_part();
        self.marks.lock().clear();
    }
}
