//! Rebuilds a topic from an export, with its offsets, times and consumer groups.

use {
    super::{
        Appended, Closed, Command, Consumers, Draft, Kept, MAX_GROUPS, MAX_SEGMENT_BYTES,
        MAX_TYPE_BYTES, MAX_TYPE_NAME_BYTES, MAX_TYPES, Operation, Original, Outcome, Packed,
        Place, Refusal, SHELF_POSITIONS, Segment, Settings, State, Turn, Type, check_name,
        consumers::Supplement,
        delays::{Line, MAX_KEPT},
        kept::{RETRIED, checksums},
        letters::{MAX_CLOSED_EARLY, MAX_REMEMBERED_GROUPS},
        shelves::Shelf,
        snapshot::encode,
        writers::Writers,
    },
    crate::{
        cluster::MAX_SHARDS,
        ids::{BUDGET_BYTES, Key, Value},
    },
    bytes::Bytes,
    mosaik_storage::segments::{Record, verify},
    serde::{Deserialize, Serialize},
};

/// Keeps sums of offsets, positions and times from overflowing.
pub(super) const MAX_NUMBER: u64 = 1 << 60;
/// How many kept items, arrivals or ids go into one step.
const STEP_LEN: usize = 16_384;
const MAX_IMPORTED_ID_BYTES: u64 = BUDGET_BYTES + MAX_KEPT as u64 * Packed::BYTES;

/// An entry of a topic's log. The first two variants are encoded as a [`Command`] is.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Entry {
    Own(Operation),
    Request(Turn, Operation),
    Import(Import),
}

impl From<Command> for Entry {
    fn from(Command(turn, operation): Command) -> Self {
        match turn {
            Some(turn) => Self::Request(turn, operation),
            None => Self::Own(operation),
        }
    }
}

/// The steps of an import. The topic exists only after `Open`, which is the last.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Import {
    Begin(Settings),
    Type(Type),
    Segment {
        position: u64,
        records: Bytes,
    },
    End {
        end: Place,
        ids: Vec<(u128, u64)>,
    },
    Group(String, Bytes),
    Open,
    /// A shelf's description and records.
    Shelf(Bytes, Bytes),
    Kept(Vec<Kept>),
    /// The next part of the line of items that have become due.
    Line(Bytes),
    Letters(String, Closed),
    /// Starts the timed ids, and sets the offset from which items wait for a consumer group.
    KeepIds(Option<u64>),
    /// The next ids, each with its expiry time.
    Ids(Vec<(Key, Packed, u64)>),
    /// The checksums of delayed items.
    Checksums(Vec<Original>),
    /// The last link of each shard that feeds the topic.
    Writers(Writers),
}

/// Returns the answer to an operation on a topic that is being imported.
pub(super) fn refusal(operation: &Operation) -> Refusal {
    const UNFINISHED: &str =
        "the topic is being imported. If that was interrupted, drop the topic and import it again";
    match operation {
        Operation::Create { .. } | Operation::Found { .. } => {
            Refusal::Unavailable(UNFINISHED.to_owned())
        }
        _ => Refusal::NotFound,
    }
}

impl State {
    pub const fn is_importing(&self) -> bool {
        self.is_open && !self.exists
    }

    /// Refuses every operation during an import. Servers call this before they propose an
    /// operation.
    ///
    /// Applying even a refused operation releases due items and enforces retention, and the
    /// consumer groups that are not imported yet would miss those items. `apply` must keep doing
    /// so, for stored logs to replay unchanged.
    pub fn check_proposal(&self, operation: &Operation) -> Result<(), Refusal> {
        if self.is_importing() {
            return Err(refusal(operation));
        }
        Ok(())
    }

    /// Returns a function that makes a file's step from its records.
    pub fn export_file(&self, file: Segment) -> impl FnOnce(Bytes) -> Import + use<> {
        let shelf = self.shelves.all.get(&file.id()).map(encode);
        move |records| match shelf {
            Some(shelf) => Import::Shelf(shelf.into(), records),
            None => Import::Segment {
                position: file.id(),
                records,
            },
        }
    }

    fn export_kept(&self) -> Vec<Import> {
        let items: Vec<_> = self.kept.range(0..u64::MAX).copied().collect();
        let arrivals = Vec::from(self.line.arrivals.clone());
        let head = Line {
            first: self.line.first,
            cancelled: self.line.cancelled.clone(),
            ..Line::default()
        };
        let parts = arrivals.chunks(STEP_LEN).map(|chunk| Line {
            arrivals: chunk.iter().copied().collect(),
            ..Line::default()
        });
        let line = [head].into_iter().chain(parts).filter(|_| self.is_extended);
        let letters = self.letters.clone().into_iter();
        let items = items
            .chunks(STEP_LEN)
            .map(|chunk| Import::Kept(chunk.to_vec()));
        items
            .chain(line.map(|part| Import::Line(encode(&part).into())))
            .chain(letters.map(|(name, closed)| Import::Letters(name, closed)))
            .collect()
    }

    /// Returns the steps for timed ids. There can be millions, so each step is made when it is needed.
    fn export_ids(&self) -> impl Iterator<Item = Import> + use<> {
        let queue = self.timed.as_ref().map(|ids| ids.items.queue().clone());
        let start = queue.is_some().then_some(Import::KeepIds(self.spared_from));
        let mut ids = queue.unwrap_or_default().drain();
        let steps = core::iter::from_fn(move || {
            let step: Vec<_> = ids.by_ref().take(STEP_LEN).collect();
            (!step.is_empty()).then_some(Import::Ids(step))
        });
        let delayed = checksums(self.kept.range(0..RETRIED));
        let delayed = delayed.chunks(STEP_LEN).map(<[_]>::to_vec);
        let delayed: Vec<_> = delayed.map(Import::Checksums).collect();
        start.into_iter().chain(steps).chain(delayed)
    }

    /// Returns the steps of an import that precede the [files](Self::files), and those that follow
    /// them.
    pub fn export(&self) -> (Vec<Import>, impl Iterator<Item = Import> + use<>) {
        let types = self.types.iter().cloned().map(Import::Type);
        let groups = self.groups.iter().map(|(name, group)| {
            let mut bytes = encode(group);
            if self.is_extended {
                bytes.extend(encode(&group.supplement()));
            }
            Import::Group(name.clone(), bytes.into())
        });
        let end = Import::End {
            end: self.end,
            ids: self.ids.latest.iter().copied().collect(),
        };
        let first = core::iter::once(Import::Begin(self.settings.clone())).chain(types);
        let last = core::iter::once(end)
            .chain(self.export_kept())
            .chain(groups);
        let last = Vec::from_iter(last).into_iter().chain(self.export_ids());
        let writers = self.is_fed().then(|| Import::Writers(self.writers.clone()));
        (first.collect(), last.chain(writers).chain([Import::Open]))
    }

    pub fn apply_entry(&mut self, entry: Entry, now: u64, out: &mut Vec<Appended>) -> Outcome {
        match entry {
            Entry::Own(operation) => self.apply(Command(None, operation), now, out),
            Entry::Request(turn, operation) => self.apply(Command(Some(turn), operation), now, out),
            Entry::Import(step) => {
                self.version += 1;
                let refused = || {
                    Outcome::Refused(Refusal::invalid(
                        "the export is malformed, or the name is in use",
                    ))
                };
                self.import(step, out)
                    .map_or_else(refused, |()| Outcome::Done)
            }
        }
    }

    fn import(&mut self, step: Import, out: &mut Vec<Appended>) -> Option<()> {
        let last = self.end;
        let follows = |at: Place| {
            (last.offset..MAX_NUMBER).contains(&at.offset)
                && (last.position..MAX_NUMBER).contains(&at.position)
        };
        match step {
            Import::Begin(settings) => {
                require(
                    self.settings.rules.is_none()
                        && settings.rules.is_some()
                        && settings.validate().is_ok(),
                )?;
                (self.settings, self.is_open) = (settings, true);
            }
            _ if !self.is_importing() => return None,
            Import::Type(new) => {
                require(
                    self.types.len() < MAX_TYPES
                        && new.name.len() <= MAX_TYPE_NAME_BYTES
                        && new.shape.len() <= MAX_TYPE_BYTES,
                )?;
                self.types.push(new);
                self.types_version = self.version;
            }
            Import::Segment { position, records } => {
                let (first, (len, checksum)) = (Record::decode(&records)?, verify(&records));
                let start = Place {
                    offset: first.offset,
                    position,
                };
                require(follows(start) && len == records.len() && len as u64 <= MAX_SEGMENT_BYTES)?;
                let (mut end, mut last_time) = (
                    start,
                    self.segments.back().map_or(0, |segment| segment.last_time),
                );
                for record in Record::all(&records) {
                    require(
                        record.offset == end.offset
                            && (last_time..MAX_NUMBER).contains(&record.time),
                    )?;
                    require(
                        self.knows(record.schema) && Draft::check(record.key, record.value).is_ok(),
                    )?;
                    (end, last_time) = (end.after(record.size()), record.time);
                }
                self.segments.push_back(Segment {
                    start,
                    end,
                    first_time: first.time,
                    last_time,
                    checksum,
                });
                (self.end, self.now) = (end, self.now.max(last_time));
                out.push(Appended::whole_file(position, records.to_vec()));
            }
            Import::End { end, ids } => {
                require(!self.keeps_ids())?;
                require(follows(end) && ids.iter().all(|(_, offset)| *offset < end.offset))?;
                self.end = end;
                for (id, offset) in ids {
                    self.ids.insert(id, offset);
                }
            }
            Import::Group(name, group) => self.import_group(name, &group)?,
            Import::Open => {
                self.shelves.all.retain(|_, shelf| shelf.live > 0);
                let unused = self.kept.range(0..u64::MAX);
                let unused = unused.filter(|item| item.due().is_none() && item.references() == 0);
                for handle in unused.map(|item| item.handle).collect::<Vec<_>>() {
                    self.forget(handle);
                }
                (self.exists, self.is_open) = (true, false);
            }
            Import::Shelf(shelf, records) => self.import_shelf(&shelf, &records, out)?,
            Import::Kept(items) => items
                .into_iter()
                .try_for_each(|item| self.import_kept(item))?,
            Import::Line(part) => self.import_line(postcard::from_bytes(&part).ok()?)?,
            Import::Letters(name, closed) => {
                require(
                    check_name(&name).is_ok()
                        && self.letters.len() < MAX_REMEMBERED_GROUPS
                        && closed.later.len() <= MAX_CLOSED_EARLY,
                )?;
                self.is_extended = true;
                self.letters.insert(name, closed);
            }
            Import::KeepIds(spared_from) => {
                self.keep_ids();
                self.spared_from = spared_from;
            }
            Import::Ids(ids) => self.import_ids(ids)?,
            Import::Writers(writers) => {
                require(self.keeps_ids() && writers.keys().all(|writer| *writer < MAX_SHARDS))?;
                self.writers = writers;
            }
            Import::Checksums(delayed) => {
                require(self.keeps_ids())?;
                for original in delayed {
                    self.kept.restore_checksum(original)?;
                }
            }
        }
        Some(())
    }

    fn import_ids(&mut self, ids: Vec<(Key, Packed, u64)>) -> Option<()> {
        let known = &mut self.timed.as_mut()?.items;
        for (key, packed, expiry) in ids {
            // Delayed items become due whatever the budget, so an export can exceed it by those.
            require(
                known.memory_bytes() < MAX_IMPORTED_ID_BYTES
                    && packed.unpack(self.end.offset).offset < self.end.offset
                    && known.get(key).is_none(),
            )?;
            known.insert(key, packed, expiry);
        }
        Some(())
    }

    fn import_group(&mut self, name: String, bytes: &[u8]) -> Option<()> {
        require(check_name(&name).is_ok() && self.groups.len() < MAX_GROUPS)?;
        let (group, rest): (Consumers, _) = postcard::take_from_bytes(bytes).ok()?;
        require(!self.groups.contains_key(&name) && (rest.is_empty() || self.is_extended))?;
        let supplement = match rest {
            [] => Supplement::default(),
            rest => postcard::from_bytes(rest).ok()?,
        };
        let group = group.imported(supplement, self.reach())?;
        let is_due = |handle| self.kept(handle).is_some_and(|item| item.due().is_none());
        require(
            group.handles().all(|pair| is_due(pair.1)) && group.reach().due >= self.line.first,
        )?;
        for (_, handle) in group.handles() {
            self.kept.refer(handle);
        }
        self.groups.insert(name, group);
        Some(())
    }

    fn import_shelf(
        &mut self,
        shelf: &[u8],
        records: &[u8],
        out: &mut Vec<Appended>,
    ) -> Option<()> {
        let shelf: Shelf = postcard::from_bytes(shelf).ok()?;
        let (id, end, len) = (
            shelf.file.id(),
            shelf.file.end.position,
            records.len() as u64,
        );
        let last = self.shelves.all.values().next_back();
        require(
            id.checked_add(len) == Some(end)
                && verify(records) == (records.len(), shelf.file.checksum)
                && (1..=MAX_SEGMENT_BYTES).contains(&len)
                && shelf.file.start.offset < shelf.file.end.offset
                && last.is_none_or(|previous| previous.file.end.position <= id)
                && Record::all(records).all(|record| self.knows(record.schema))
                && self.kept.len == 0,
        )?;
        if id < SHELF_POSITIONS {
            // This shelf is a former segment, so it must precede the log.
            require(
                end < MAX_NUMBER
                    && self
                        .segments
                        .front()
                        .is_none_or(|segment| end <= segment.id()),
            )?;
            self.end.position = self.end.position.max(end);
        } else {
            self.shelves.written =
                Some(end - SHELF_POSITIONS).filter(|written| *written < MAX_NUMBER)?;
        }
        self.is_extended = true;
        self.shelves.all.insert(id, shelf);
        out.push(Appended::whole_file(id, records.to_vec()));
        Some(())
    }

    fn import_kept(&mut self, item: Kept) -> Option<()> {
        let file = self.file_of(&item)?;
        let handles = match self.shelves.all.get(&file.id()) {
            Some(_) if (self.first().offset..RETRIED).contains(&item.handle) => return None,
            Some(shelf) => shelf.handles.clone(),
            None => file.start.offset..file.end.offset,
        };
        require(
            item.size > 0
                && item.position + u64::from(item.size) <= file.end.position
                && handles.contains(&item.handle)
                && item.handle < RETRIED + MAX_NUMBER
                && (item.handle < RETRIED || item.due().is_none())
                && self.kept.count(item.handle..u64::MAX) == 0
                && self.kept.len < MAX_KEPT,
        )?;
        // The next handle of a retried dead letter derives from this.
        self.shelves.written = self
            .shelves
            .written
            .max((item.handle + 1).saturating_sub(RETRIED));
        self.is_extended = true;
        self.shelves.occupy(&item);
        self.kept.put(item.due().map_or(item.released(0), |_| item));
        Some(())
    }

    fn import_line(&mut self, part: Line) -> Option<()> {
        require(self.groups.is_empty() && part.first < MAX_NUMBER)?;
        self.is_extended = true;
        if part.arrivals.is_empty() {
            require(self.line.arrivals.is_empty())?;
            self.line = part;
            return Some(());
        }
        for arrival in part.arrivals {
            let last = self
                .line
                .arrivals
                .back()
                .map_or(0, |previous| previous.before);
            require(
                (last..=self.end.offset).contains(&arrival.before)
                    && self.line.arrivals.len() < MAX_KEPT
                    && self
                        .kept(arrival.handle)
                        .is_none_or(|item| item.due().is_none()),
            )?;
            self.kept.refer(arrival.handle);
            self.line.arrivals.push_back(arrival);
        }
        Some(())
    }
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

#[test]
fn entries_are_encoded_as_commands() {
    for turn in [
        None,
        Some(Turn {
            session: 1,
            number: 2,
            after: 3,
        }),
    ] {
        let command = Command(turn, Operation::Join("group".to_owned(), 4));
        assert_eq!(
            postcard::to_allocvec(&command),
            postcard::to_allocvec(&Entry::from(command))
        );
    }
}
