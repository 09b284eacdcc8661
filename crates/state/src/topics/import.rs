//! Rebuilds a topic from an export, with its offsets, times and consumer groups.

use {
    super::{
        Appended, Command, Consumers, Draft, MAX_GROUPS, MAX_SEGMENT_BYTES, MAX_TYPE_BYTES,
        MAX_TYPE_NAME_BYTES, MAX_TYPES, Operation, Outcome, Place, Refusal, Segment, Settings,
        State, Turn, Type, check_name,
    },
    bytes::Bytes,
    mosaik_storage::segments::{Record, verify},
    serde::{Deserialize, Serialize},
};

/// Keeps sums of offsets, positions and times from overflowing.
const MAX_NUMBER: u64 = 1 << 60;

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

/// The steps of an import, in their order. The topic exists only after the last one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Import {
    Begin(Settings),
    Type(Type),
    Segment { position: u64, records: Bytes },
    End { end: Place, ids: Vec<(u128, u64)> },
    Group(String, Bytes),
    Open,
}

impl State {
    pub const fn is_importing(&self) -> bool {
        self.is_open && !self.exists
    }

    /// Returns the steps of an import that precede the segments, and those that follow them.
    pub fn export(&self) -> [Vec<Import>; 2] {
        let types = self.types.iter().cloned().map(Import::Type);
        let groups = self.groups.iter().map(|(name, group)| {
            Import::Group(
                name.clone(),
                postcard::to_allocvec(group)
                    .expect("numbers and text can be encoded")
                    .into(),
            )
        });
        let end = Import::End {
            end: self.end,
            ids: self.ids.latest.iter().copied().collect(),
        };
        [
            [Import::Begin(self.settings.clone())]
                .into_iter()
                .chain(types)
                .collect(),
            [end]
                .into_iter()
                .chain(groups)
                .chain([Import::Open])
                .collect(),
        ]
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
        let require = |condition: bool| condition.then_some(());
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
                let (mut end, mut last_time) =
                    (start, self.segments.back().map_or(0, |it| it.last_time));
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
                out.push(Appended {
                    segment: position,
                    position,
                    records: records.to_vec(),
                });
            }
            Import::End { end, ids } => {
                require(follows(end) && ids.iter().all(|(_, offset)| *offset < end.offset))?;
                self.end = end;
                for (id, offset) in ids {
                    self.ids.insert(id, offset);
                }
            }
            Import::Group(name, group) => {
                require(check_name(&name).is_ok() && self.groups.len() < MAX_GROUPS)?;
                self.groups.insert(
                    name,
                    postcard::from_bytes::<Consumers>(&group)
                        .ok()?
                        .imported(last.offset)?,
                );
            }
            Import::Open => (self.exists, self.is_open) = (true, false),
        }
        Some(())
    }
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
