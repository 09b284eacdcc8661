//! Appends items to the log: one by one, or all or none.

use {
    super::{
        Appended, Draft, Kept, MAX_SEGMENT_BYTES, Note, Operation, Original, Outcome, Place,
        Refusal, SEGMENTS_PER_LIMIT, Segment, State, Whole, delays::MAX_KEPT, key_hash,
        shelves::crc,
    },
    crate::{
        collections::Raw,
        ids,
        work::{Due, MAX_DELAY_MS},
    },
    bytes::Bytes,
    std::collections::BTreeMap,
};

/// Beyond this number, as when a stopped group holds old items back, segments end only by size.
const MAX_SMALL_SEGMENTS: usize = 4_096;
/// The tolerance on the longest delay, because clients check that limit by their own clocks.
const CLOCK_TOLERANCE_MS: u64 = 86_400_000;
/// A value of the first size stays in a command of the second until it is written. Smaller values
/// are cheaper to copy, and those of a small command would keep too much of the log's entry alive.
pub(super) const SHARED_VALUE_BYTES: usize = 2 << 10;
pub(super) const SHARED_COMMAND_BYTES: usize = 64 << 10;

/// The operation that has brought some drafts.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Plain,
    Extended(Option<Whole>),
    Machine(Whole),
}

/// A draft with the time at which it is due.
struct Timed<'a> {
    draft: Draft<'a>,
    /// The checksum to remember with the draft's id, or 0.
    checksum: u32,
    /// That time, and the draft's note with it.
    due: Option<(u64, Vec<u8>)>,
}

impl Timed<'_> {
    fn draft(&self) -> Draft<'_> {
        Draft {
            note: self.due.as_ref().map_or(self.draft.note, |due| Raw(&due.1)),
            ..self.draft
        }
    }

    fn size(&self) -> usize {
        self.draft().record(0, 0).size()
    }
}

/// Returns the items that an atomic batch would store, given the original of each. Fails if an item
/// differs from the one whose id it has.
fn new_items<'a, 'b>(
    items: &'a [Timed<'b>],
    known: &[Option<Original>],
) -> Result<Vec<&'a Timed<'b>>, Refusal> {
    let (mut new, mut checksums) = (Vec::new(), BTreeMap::new());
    for (item, original) in items.iter().zip(known) {
        if let Some(original) = original {
            if !original.matches(item.checksum) {
                let offset = original.offset;
                return Err(Refusal::IdReused { offset });
            }
            continue;
        }
        let earlier = item
            .draft
            .id
            .and_then(|id| checksums.insert(id, item.checksum));
        match earlier {
            None => new.push(item),
            Some(checksum) if checksum == item.checksum => {}
            Some(_) => {
                return Err(Refusal::invalid(
                    "two different items of the batch have the same id",
                ));
            }
        }
    }
    Ok(new)
}

impl State {
    pub(super) fn segment_bytes(&self) -> u64 {
        MAX_SEGMENT_BYTES.min(self.settings.max_bytes() / SEGMENTS_PER_LIMIT)
    }

    fn timed<'a>(
        &self,
        (draft, due): (Draft<'a>, Option<Due>),
        source: Source,
    ) -> Result<Timed<'a>, Refusal> {
        let checksum = match source {
            Source::Plain | Source::Extended(_) => self.checksum_of(&draft),
            Source::Machine(_) => 0,
        };
        let Some(time) = due.map(|due| due.time(self.now)) else {
            return Ok(Timed {
                draft,
                checksum,
                due: None,
            });
        };
        if time > self.now + MAX_DELAY_MS + CLOCK_TOLERANCE_MS {
            return Err(Refusal::invalid(
                "by the servers' clock, the item is due in more than 366 days",
            ));
        }
        let mut note = Note::decode(draft.note.0);
        note.annex.due = Some(time);
        Ok(Timed {
            draft,
            checksum,
            due: Some((time, note.encode())),
        })
    }

    /// Returns whether the operation publishes an item with an id that the topic does not know.
    pub fn adds_ids(&self, operation: &Operation) -> bool {
        let is_new =
            |(draft, _): &(Draft<'_>, _)| draft.id.is_some() && self.offset_of(draft.id).is_none();
        operation
            .drafts()
            .is_ok_and(|drafts| drafts.iter().any(is_new))
    }

    /// Returns whether the operation publishes items, and the topic knows the ids of all of them.
    pub fn only_repeats(&self, operation: &Operation) -> bool {
        let is_known = |(draft, _): &(Draft<'_>, _)| self.offset_of(draft.id).is_some();
        operation
            .drafts()
            .is_ok_and(|drafts| !drafts.is_empty() && drafts.iter().all(is_known))
    }

    pub(super) fn publish(
        &mut self,
        encoded: &Bytes,
        source: Source,
        out: &mut Vec<Appended>,
    ) -> Result<Outcome, Refusal> {
        let drafts = Draft::decode_all(encoded, !matches!(source, Source::Plain))?;
        if !drafts.iter().all(|(draft, _)| self.knows(draft.schema)) {
            return Ok(Outcome::Undeclared);
        }
        let items = drafts.into_iter().map(|draft| self.timed(draft, source));
        let items = items.collect::<Result<Vec<_>, _>>()?;
        let delayed = items.iter().filter(|item| item.due.is_some()).count();
        if delayed > 0 && self.kept.len + delayed > MAX_KEPT {
            return Err(Refusal::DiskFull(format!(
                "a topic has at most {MAX_KEPT} delayed items"
            )));
        }
        let whole = match source {
            Source::Plain => None,
            Source::Extended(whole) => whole,
            Source::Machine(whole) => Some(whole),
        };
        self.prefetch_ids(items.iter().filter_map(|item| item.draft.id));
        // Look up an atomic batch's ids first. The batch itself may evict one, and no space is
        // reserved for that item.
        let known = whole.map(|_| items.iter().map(|item| self.original(item.draft.id)));
        let known = known.map_or_default(Vec::from_iter);
        // Check the budget once, so that it never ends a batch in the middle.
        let room_for_ids = self.check_item_ids();
        if let Some(Whole { expected_end }) = whole {
            let new = new_items(&items, &known)?;
            let bytes: usize = new.iter().map(|item| item.size()).sum();
            // A retried batch is already stored, so skip the `expected_end` check.
            let is_repeat = bytes == 0 && !items.is_empty();
            if expected_end.is_some_and(|end| end != self.end.offset) && !is_repeat {
                return Ok(Outcome::Moved(self.end.offset));
            }
            if new.iter().any(|item| item.draft.id.is_some()) {
                room_for_ids.clone()?;
            }
            if bytes > 0 {
                self.make_room(bytes as u64)?;
            }
        }
        let end = self.reach();
        for group in self.groups.values_mut() {
            group.note_news(end, self.now);
        }
        let mut runs: Vec<(u64, u32)> = Vec::new();
        let mut left = items.iter().map(Timed::size).sum();
        let (mut known, mut reused, mut refusal) = (known.into_iter(), Vec::new(), None);
        for (item, index) in items.iter().zip(0..) {
            let original = known.next().flatten();
            let original = original.or_else(|| self.original(item.draft.id));
            let offset = match (original, &room_for_ids) {
                (Some(original), _) => {
                    reused.extend((!original.matches(item.checksum)).then_some(index));
                    Ok(original.offset)
                }
                (None, Err(full)) if item.draft.id.is_some() => Err(full.clone()),
                (None, _) => self.append(item, (encoded, left), out),
            };
            left -= item.size();
            match (offset, runs.last_mut()) {
                (Ok(offset), Some((first, count))) if *first + u64::from(*count) == offset => {
                    *count += 1;
                }
                (Ok(offset), _) => runs.push((offset, 1)),
                (Err(error), _) => {
                    refusal = Some(error);
                    break;
                }
            }
        }
        Ok(if reused.is_empty() {
            Outcome::Published(runs, refusal)
        } else {
            Outcome::PublishedExcept(reused, runs, refusal)
        })
    }

    /// Appends one item, and returns its offset. `left` is the size of the batch's records from
    /// this one on.
    fn append(
        &mut self,
        item: &Timed<'_>,
        (encoded, left): (&Bytes, usize),
        out: &mut Vec<Appended>,
    ) -> Result<u64, Refusal> {
        let (at, time, draft) = (self.end, self.now, item.draft());
        let record = draft.record(at.offset, time);
        let (bytes, limit) = (record.size() as u64, self.segment_bytes());
        self.make_room(bytes)?;
        let has_room = |last: &Segment| {
            last.len() as u64 + bytes <= limit
                && (time - last.first_time <= self.settings.max_age_ms() / SEGMENTS_PER_LIMIT
                    || self.segments.len() >= MAX_SMALL_SEGMENTS)
        };
        if !self.is_open || !self.segments.back().is_some_and(has_room) {
            self.is_open = true;
            // Most idle topics have one segment, and a deque would start with room for four.
            self.segments
                .reserve_exact(usize::from(self.segments.is_empty()));
            self.segments.push_back(Segment {
                start: at,
                end: at,
                first_time: time,
                last_time: time,
                checksum: 0,
            });
        }
        let segment = self
            .segments
            .back_mut()
            .expect("there is a segment with room");
        let due = item.due.as_ref().map(|due| due.0).filter(|due| *due > time);
        let is_shared = due.is_none()
            && record.value.len() >= SHARED_VALUE_BYTES
            && encoded.len() >= SHARED_COMMAND_BYTES;
        if out
            .last()
            .is_none_or(|last| last.segment != segment.id() || !last.value.is_empty())
        {
            let capacity = match (is_shared, out.is_empty()) {
                (true, _) => record.size() - record.value.len(),
                (false, true) => left.min(limit as usize),
                (false, false) => record.size(),
            };
            out.push(Appended {
                segment: segment.id(),
                position: at.position,
                records: Vec::with_capacity(capacity),
                value: Bytes::new(),
            });
        }
        let Appended { records, value, .. } = out.last_mut().expect("not empty");
        let start = records.len();
        segment.checksum = if is_shared {
            *value = encoded.slice_ref(record.value);
            record.encode_head(segment.checksum, records)
        } else {
            record.encode(segment.checksum, records)
        };
        self.end = at.after(record.size());
        (segment.end, segment.last_time, self.refused_bytes) = (self.end, time, 0);
        match due {
            Some(due) => self.delay(item, at, due, &records[start..]),
            None => self.offer(item, at),
        }
        Ok(at.offset)
    }

    fn offer(
        &mut self,
        Timed {
            draft, checksum, ..
        }: &Timed<'_>,
        at: Place,
    ) {
        if let Some(id) = draft.id {
            let original = Original {
                offset: at.offset,
                checksum: *checksum,
            };
            let expiry = if *checksum == 0 {
                0
            } else {
                ids::expiry(self.now)
            };
            self.remember_item(id, original, expiry);
        }
        // Advance the filtered groups at once, so that items which they do not select cost them no
        // scan.
        if self.is_extended {
            let end = self.reach();
            for group in self.groups.values_mut() {
                group.offer(at, draft.key.0, end);
            }
        }
    }

    fn delay(&mut self, item: &Timed<'_>, at: Place, due: u64, record: &[u8]) {
        let draft = &item.draft;
        let (end, mut audience) = (self.reach(), 0);
        for group in self.groups.values_mut() {
            audience = match group.tag_if_selecting(draft.key.0) {
                Some(tag) if audience == 0 || audience == tag => tag,
                Some(_) => u32::MAX,
                None => audience,
            };
            group.pass_over(at, end);
        }
        self.kept.put(Kept {
            handle: at.offset,
            position: at.position,
            size: record.len() as u32,
            crc: crc(record),
            due,
            key: key_hash(draft.key.0).unwrap_or(0),
            id: draft.id.unwrap_or(0).to_le_bytes(),
            audience,
            checksum: item.checksum,
        });
    }
}
