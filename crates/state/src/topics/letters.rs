//! Retries and discards dead letters. They stay in their topic, so this one records which are
//! closed.
//!
//! Closing a letter and giving its item back to the group are one command, so no letter is retried
//! twice.

use {
    super::{
        Appended, Kept, MAX_GROUPS, Outcome, Refusal, State, consumers::MAX_WINDOW, kept::RETRIED,
        key_hash,
    },
    bytes::Bytes,
    mosaik_storage::segments::Record,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// The most letters that can be closed while an older one stays open.
pub(super) const MAX_CLOSED_EARLY: usize = 16_384;
/// Deleted groups count too, so that a group which is created again does not repeat closed letters.
pub(super) const MAX_REMEMBERED_GROUPS: usize = 2 * MAX_GROUPS;

/// An item of the topic of dead letters. The time comes first, because offsets restart if that
/// topic is dropped.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Letter {
    pub time: u64,
    pub offset: u64,
}

/// The letters of one group that have been retried or discarded.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Closed {
    pub before: Letter,
    pub(super) later: BTreeSet<Letter>,
}

impl Closed {
    pub fn contains(&self, letter: &Letter) -> bool {
        *letter < self.before || self.later.contains(letter)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Resolution {
    pub group: String,
    pub letters: Vec<Letter>,
    /// The original item of each letter, or `None` to discard them.
    pub records: Option<Bytes>,
    /// The group has no other open letter before this one.
    pub before: Letter,
}

impl State {
    pub fn closed_letters(&self, group: &str) -> Closed {
        self.letters.get(group).cloned().unwrap_or_default()
    }

    /// Succeeds if a letter's item can be retried, in addition to `pending` bytes of other items.
    fn check_retry(&self, record: &Record<'_>, pending: u64) -> Result<(), Refusal> {
        if !self.knows(record.schema) || record.offset >= self.end.offset {
            return Err(Refusal::WrongType(format!(
                "the dead letter of offset {} is from an earlier topic of this name; discard it",
                record.offset
            )));
        }
        if self.shelves.live + pending + record.size() as u64 > self.settings.max_bytes() {
            return Err(Refusal::Full {
                slowest: self.keeps_apart().to_owned(),
            });
        }
        Ok(())
    }

    /// Retries or discards letters, up to the first that does not fit. The outcome counts those
    /// that were closed.
    pub(super) fn resolve(
        &mut self,
        resolution: &Resolution,
        out: &mut Vec<Appended>,
    ) -> Result<Outcome, Refusal> {
        let name = &resolution.group;
        let room = MAX_WINDOW.saturating_sub(self.group(name)?.window_len());
        let mut closed = self.closed_letters(name);
        let mut records = resolution.records.as_deref().map(Record::all);
        let (mut retried, mut bytes, mut count) = (BTreeMap::new(), 0, 0);
        let stopped = resolution.letters.iter().try_for_each(|letter| {
            let record = records.as_mut().map(Iterator::next);
            if closed.contains(letter) {
                return Ok(());
            }
            if *letter >= resolution.before && closed.later.len() >= MAX_CLOSED_EARLY {
                return Err(Refusal::invalid(
                    "too many later dead letters are closed; retry or discard the oldest, or all",
                ));
            }
            if let Some(record) = record {
                let record = record.ok_or_else(|| Refusal::invalid("malformed request"))?;
                if retried.len() >= room {
                    return Err(Refusal::Invalid(format!(
                        "the group has {MAX_WINDOW} unfinished items; retry the other dead letters once its workers have caught up"
                    )));
                }
                self.check_retry(&record, bytes)?;
                bytes += record.size() as u64;
                retried.entry(record.offset).or_insert((count, record));
            }
            closed.later.insert(*letter);
            count += 1;
            Ok(())
        });
        closed.before = match stopped {
            Err(refusal) if count == 0 => return Err(refusal),
            Err(_) => {
                let open = resolution
                    .letters
                    .iter()
                    .find(|letter| !closed.contains(letter));
                open.map_or(resolution.before, |letter| resolution.before.min(*letter))
            }
            Ok(()) => resolution.before,
        }
        .max(closed.before);
        closed.later = closed.later.split_off(&closed.before);
        self.letters.insert(name.clone(), closed);
        if self.letters.len() > MAX_REMEMBERED_GROUPS {
            self.letters
                .retain(|name, _| self.groups.contains_key(name));
        }

        // Items of one key go back in the order in which they were given up.
        let mut retried: Vec<_> = retried.into_values().collect();
        retried.sort_by_key(|(nth, _)| *nth);
        let (first, now) = (RETRIED + self.shelves.written, self.now);
        let group = self.group(name)?;
        group.note_closed(count);
        let mut items = Vec::new();
        for (_, record) in retried {
            let item = Kept {
                handle: first + items.len() as u64,
                position: 0,
                size: record.size() as u32,
                crc: 0,
                due: 0,
                key: key_hash(record.key).unwrap_or(0),
                id: [0; 16],
                audience: 0,
                checksum: 0,
            };
            if group.revive(record.offset, &item, now) {
                items.push((item.released(1), record));
            }
        }
        self.add_shelf(items, out);
        Ok(Outcome::Count(count))
    }
}
