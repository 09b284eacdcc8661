//! A topic's replicated state: everything but the items' bytes. This module does no I/O.
//!
//! The state decides where each item lies in which [`Segment`], and keeps the segments' checksums.
//! Every keeper can therefore tell whether its files are complete, and verify those that it
//! fetches.

mod command;
mod consumers;
mod delays;
mod filter;
mod import;
mod kept;
mod known_ids;
mod lease_ids;
mod letters;
mod losses;
mod names;
mod note;
mod publishing;
mod refusal;
mod repeats;
mod retention;
mod scans;
mod settings;
mod shelves;
mod snapshot;
#[cfg(test)]
mod tests;
mod writers;

use {
    crate::{
        stored::is_loss,
        work::{MAX_WORKER_BYTES, clip},
    },
    bytes::Bytes,
    command::key_hash,
    delays::Line,
    kept::Table,
    known_ids::Timed,
    mosaik_primitives::Digest,
    publishing::Source,
    repeats::{Counted, Sessions},
    serde::{Deserialize, Serialize},
    shelves::Shelves,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
    writers::Writers,
};
pub use {
    command::{
        Claim, Command, Draft, Grant, Listing, MAX_BATCH, MAX_ITEM_BYTES, MAX_REASON_BYTES,
        Operation, Outcome, Place, Settlement, Turn, Type, Verdict, Whole, hash,
    },
    consumers::{Burial, Consumers, MAX_CLAIMED, Rank},
    filter::Filter,
    import::{Entry, Import},
    kept::Kept,
    known_ids::{Original, Packed},
    letters::{Closed, Letter, Resolution},
    names::{DEAD, check_name, root},
    note::{Annex, MAX_HEADER_BYTES, Note, Origin, decode_headers, encode_headers},
    refusal::Refusal,
    scans::{Listed, Reach, Scan},
    settings::{Rules, Settings, WhenFull},
    shelves::SHELF_POSITIONS,
    snapshot::Frozen,
    writers::{Link, Span},
};

const MAX_SEGMENT_BYTES: u64 = 4 << 20;
/// A segment spans at most this fraction of the limits on size and age, which is how exact
/// retention is.
const SEGMENTS_PER_LIMIT: u64 = 16;
const MAX_HOLDERS: usize = 64;
const MAX_GROUPS: usize = 256;
const MAX_TYPES: usize = 256;
const MAX_TYPE_NAME_BYTES: usize = 256;
const MAX_TYPE_BYTES: usize = 64 << 10;

/// Consecutive items that share a file, and are copied and removed together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Segment {
    pub start: Place,
    pub end: Place,
    first_time: u64,
    pub last_time: u64,
    pub checksum: u64,
}

impl Segment {
    pub const fn id(&self) -> u64 {
        self.start.position
    }

    pub const fn len(&self) -> usize {
        (self.end.position - self.start.position) as usize
    }
}

/// Records that a command has appended to one segment.
pub struct Appended {
    pub segment: u64,
    pub position: u64,
    pub records: Vec<u8>,
    /// The value of the last record, if `records` ends before it. It is a part of the command.
    pub value: Bytes,
}

impl Appended {
    const fn whole_file(id: u64, records: Vec<u8>) -> Self {
        Self {
            segment: id,
            position: id,
            records,
            value: Bytes::new(),
        }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct State {
    /// The number of commands that have been applied.
    pub version: u64,
    /// The time of the latest command.
    pub now: u64,
    pub exists: bool,
    /// The access rules are `None` only until the topic is first created. They outlast its
    /// deletion.
    pub settings: Settings,
    pub types: Vec<Type>,
    pub types_version: u64,
    pub segments: VecDeque<Segment>,
    /// Where the next item goes. Deleting the topic does not move it back, so no offset is used
    /// twice.
    pub end: Place,
    /// Whether the last segment takes further items.
    pub is_open: bool,
    /// The size of the latest item if it was refused for lack of room, or else zero.
    refused_bytes: u64,
    pub groups: BTreeMap<String, Consumers>,
    pub sessions: Sessions,
    ids: Counted,
    /// The keepers that have every item, with their incarnations, the latest last.
    pub holders: Vec<(Digest, u64)>,
    /// Whether a command has been applied that is not basic. Until then, the remaining
    /// fields are empty.
    #[serde(skip)]
    pub is_extended: bool,
    /// Whether a group's missed items include the due ones that were kept only for other groups.
    /// Commands from before `CountExactly` leave them out.
    #[serde(skip)]
    pub counts_exactly: bool,
    #[serde(skip)]
    kept: Table,
    #[serde(skip)]
    line: Line,
    #[serde(skip)]
    shelves: Shelves,
    /// The closed dead letters of each consumer group. They outlast the topic's deletion, as the
    /// letters do.
    #[serde(skip)]
    letters: BTreeMap<String, Closed>,
    /// The offsets and tokens of the latest claims and settlements that had an id.
    #[serde(skip)]
    lease_ids: Counted<(u64, u64)>,
    /// Replaces `ids` and `lease_ids` after [`Operation::KeepIds`].
    #[serde(skip)]
    timed: Option<Box<Timed>>,
    /// The offset at which the topic was created, if it keeps its items while it has no consumer
    /// group.
    #[serde(skip)]
    spared_from: Option<u64>,
    /// Empty unless a machine [feeds](Operation::Feed) the topic. The writers outlast the topic's
    /// deletion, as its offsets do.
    #[serde(skip)]
    writers: Writers,
}

impl State {
    pub fn first(&self) -> Place {
        self.segments
            .front()
            .map_or(self.end, |segment| segment.start)
    }

    /// Returns whether the topic shows no trace of an item since it was last created.
    pub fn is_fresh(&self) -> bool {
        // Offsets continue after a deletion, which resets the rest.
        self.end.offset == 0
            || !self.is_open
                && self.bytes() == 0
                && self.types.is_empty()
                && self.ids.latest.is_empty()
                && self.timed.as_ref().is_none_or(|ids| ids.items.len() == 0)
    }

    /// Estimates the memory that the state takes.
    pub fn memory_bytes(&self) -> u64 {
        let windows: usize = self.groups.values().map(Consumers::window_len).sum();
        let types: usize = self.types.iter().map(|declared| declared.shape.len()).sum();
        let closed: usize = self.letters.values().map(|closed| closed.later.len()).sum();
        (192 * windows
            + 96 * self.kept.len
            + 32 * closed
            + 64 * self.writers.len()
            + self.line.cancelled.memory_bytes()
            + 80 * self.ids.latest.len()
            + 96 * self.lease_ids.latest.len()
            + size_of::<Segment>() * self.segments.len()
            + types) as u64
            + 6 * self.sessions.weight
            + self.timed.as_deref().map_or(0, Timed::memory_bytes)
    }

    /// Returns the segment that has `offset`, or `None` for the topic's end.
    pub fn locate(&self, offset: u64) -> Result<Option<Segment>, Refusal> {
        let segment = self.segments.get(
            self.segments
                .partition_point(|segment| segment.end.offset <= offset),
        );
        let first = segment.map_or(self.end, |segment| segment.start).offset;
        if offset < first {
            Err(Refusal::Gap {
                missed: first - offset,
                first,
            })
        } else if offset > self.end.offset {
            Err(Refusal::Ahead {
                next: self.end.offset,
            })
        } else {
            Ok(segment.copied())
        }
    }

    /// Returns the log's first segment whose id is at least `id`.
    pub fn segment_from(&self, id: u64) -> Option<Segment> {
        self.segments
            .get(self.segments.partition_point(|segment| segment.id() < id))
            .copied()
    }

    /// Returns the segment or shelf with this id.
    pub fn segment(&self, id: u64) -> Option<Segment> {
        self.file_from(id).filter(|file| file.id() == id)
    }

    pub fn knows(&self, schema: u32) -> bool {
        schema == 0
            || self
                .types
                .iter()
                .any(|declared| declared.fingerprint == schema)
    }

    pub fn apply(
        &mut self,
        Command(turn, operation): Command,
        now: u64,
        out: &mut Vec<Appended>,
    ) -> Outcome {
        (self.version, self.now) = (self.version + 1, self.now.max(now));
        if let Some(outcome) = turn.and_then(|turn| self.sessions.recall(&turn)) {
            return outcome;
        }
        self.is_extended |= !operation.is_basic();
        self.expire_ids();
        self.release();
        let end = self.end.offset;
        let outcome = self
            .execute(operation, out)
            .unwrap_or_else(Outcome::Refused);
        self.collect();
        self.trim(0);
        if let Some(turn) = turn {
            self.sessions
                .record(&turn, self.version, end, outcome.clone());
        }
        outcome
    }

    fn group(&mut self, name: &str) -> Result<&mut Consumers, Refusal> {
        check_name(name)?;
        self.groups
            .get_mut(name)
            .ok_or_else(|| Refusal::NoGroup(name.to_owned()))
    }

    fn execute(
        &mut self,
        operation: Operation,
        out: &mut Vec<Appended>,
    ) -> Result<Outcome, Refusal> {
        let (version, now) = (self.version, self.now);
        self.check_publisher(&operation)?;
        match operation {
            Operation::Create { .. } | Operation::Found { .. } if self.is_importing() => {
                return Err(import::refusal(&operation));
            }
            Operation::Create { checked, .. } | Operation::Found { checked, .. }
                if checked != self.settings.rules => {}
            Operation::Create { declared, .. } => self.create(&declared)?,
            Operation::Found { declared, .. } => self.found(&declared)?,
            Operation::KeepIds => self.keep_ids(),
            Operation::Holds(node, incarnation) => {
                self.holders.retain(|(other, _)| *other != node);
                self.holders
                    .extend(incarnation.map(|incarnation| (node, incarnation)));
                self.holders
                    .drain(..self.holders.len().saturating_sub(MAX_HOLDERS));
            }
            Operation::Roll => self.is_open = false,
            _ if !self.exists => return Err(Refusal::NotFound),
            Operation::Configure(settings) => {
                settings.validate()?;
                self.settings = settings.or(&self.settings);
            }
            Operation::CountExactly => self.counts_exactly = true,
            Operation::Delete => self.delete(),
            Operation::Declare(new, after)
                if after != self.types_version || self.knows(new.fingerprint) => {}
            Operation::Declare(new, _) => {
                if self.types.len() == MAX_TYPES
                    || new.name.len() > MAX_TYPE_NAME_BYTES
                    || new.shape.len() > MAX_TYPE_BYTES
                {
                    return Err(Refusal::Invalid(format!(
                        "a topic has at most {MAX_TYPES} types of {MAX_TYPE_BYTES} bytes each"
                    )));
                }
                self.types.reserve_exact(1);
                self.types.push(new);
                self.types_version = version;
            }
            Operation::Publish(drafts) => return self.publish(&drafts, Source::Plain, out),
            Operation::Append(drafts, whole) => {
                return self.publish(&drafts, Source::Extended(whole), out);
            }
            Operation::Outputs(drafts, whole) => {
                self.spared_from.take_if(|first| *first == self.end.offset);
                return self.publish(&drafts, Source::Machine(whole), out);
            }
            Operation::Feed(drafts, span) => return self.feed(&drafts, span, out),
            Operation::Cancel(ids) => return Ok(self.cancel(&ids)),
            Operation::Join(name, _) if self.groups.contains_key(&name) => {}
            Operation::Join(name, offset) | Operation::Reset(name, offset) => {
                self.place_group(&name, offset)?;
            }
            Operation::Select(name, offset, filter) => return self.select(&name, offset, filter),
            Operation::Leave(name) => {
                self.group(&name)?;
                self.remove_group(&name);
            }
            Operation::Claim(claim, listing) => {
                self.report_gap(&claim.group)?;
                // Ignore a `Listing` in an extended topic, because it knows neither filters
                // nor delays.
                if !self.is_extended {
                    self.group(&claim.group)?.extend(listing);
                }
                return self.claim(&claim, None);
            }
            Operation::Lease(claim, worker, scan) => {
                self.report_gap(&claim.group)?;
                self.advance(&claim.group, &scan)?;
                return self.claim(&claim, Some(&clip(&worker, MAX_WORKER_BYTES).into()));
            }
            Operation::LeaseOnce(id, claim, worker, scan) => {
                return self.lease_once(id, claim, &worker, &scan);
            }
            Operation::SettleOnce(name, settlements) => {
                return self.settle_once(&name, settlements);
            }
            Operation::Advance(name, scan) => {
                self.pass_hole(&name)?;
                self.advance(&name, &scan)?;
            }
            Operation::Hasten(name, offset) => {
                return Ok(Outcome::Count(self.group(&name)?.hasten(offset).into()));
            }
            Operation::Skip(name, offset) => {
                let is_skipped = self.group(&name)?.complete_item(offset, now);
                return Ok(Outcome::Count(is_skipped.into()));
            }
            Operation::Resolve(resolution) => return self.resolve(&resolution, out),
            Operation::Shelve(handles, records) => self.shelve(&handles, &records, out),
            Operation::Settle(name, settlements) => {
                let group = self.group(&name)?;
                let stale = settlements
                    .into_iter()
                    .zip(0..)
                    .filter_map(|(settlement, index)| {
                        (!group.settle(settlement, now)).then_some(index)
                    });
                return Ok(Outcome::Settled(stale.collect()));
            }
            Operation::Buried(name, lost) if is_loss(&name) => return Ok(self.accept_loss(&lost)),
            Operation::Buried(name, letters) => {
                let group = self.group(&name)?;
                for (offset, token) in letters {
                    group.finish_dead_letter(offset, token, now);
                }
            }
            Operation::Tick => self.groups.values_mut().for_each(|group| group.expire(now)),
        }
        Ok(Outcome::Done)
    }

    fn create(&mut self, declared: &Settings) -> Result<(), Refusal> {
        declared.validate()?;
        (self.exists, self.settings) = (true, self.settings.or(declared));
        self.settings.rules.get_or_insert_default();
        Ok(())
    }

    fn found(&mut self, declared: &Settings) -> Result<(), Refusal> {
        let is_new = !self.exists;
        self.create(declared)?;
        self.keep_ids();
        if is_new {
            self.spared_from = Some(self.end.offset);
        }
        Ok(())
    }

    /// Creates a group, or replaces it with one that has its filter.
    fn place_group(&mut self, name: &str, offset: u64) -> Result<&mut Consumers, Refusal> {
        check_name(name)?;
        self.locate(offset)?;
        if self.groups.len() == MAX_GROUPS && !self.groups.contains_key(name) {
            return Err(Refusal::Invalid(format!(
                "a topic has at most {MAX_GROUPS} consumer groups"
            )));
        }
        let reach = Reach {
            next: Place::at(offset),
            due: self.line.number_at(offset + 1),
        };
        let born = if self.is_extended { self.version } else { 0 };
        let mut group = Consumers::new(reach, born, self.now);
        if let Some(before) = self.remove_group(name) {
            group.keep_filter_of(&before);
        }
        Ok(self.groups.entry(name.to_owned()).or_insert(group))
    }

    fn remove_group(&mut self, name: &str) -> Option<Consumers> {
        let group = self.groups.remove(name)?;
        for (_, handle) in group.handles() {
            self.drop_reference(handle);
        }
        Some(group)
    }

    fn select(&mut self, name: &str, offset: u64, filter: Filter) -> Result<Outcome, Refusal> {
        filter.check()?;
        let end = self.end.offset;
        match self.groups.get(name).map(Consumers::filter) {
            Some(theirs) if theirs != Some(&filter) => {
                return Ok(Outcome::OtherFilter(theirs.cloned()));
            }
            Some(_) => {}
            None => self.place_group(name, offset)?.select(filter, end),
        }
        Ok(Outcome::Done)
    }

    fn claim(&mut self, claim: &Claim, worker: Option<&Arc<str>>) -> Result<Outcome, Refusal> {
        let (token, now) = (self.version, self.now);
        let group = self.group(&claim.group)?;
        group.expire(now);
        let grants = group.claim(claim, worker, token, now);
        Ok(Outcome::Claimed { token, grants })
    }

    fn delete(&mut self) {
        // A machine's topic keeps its limits, so that no worker creates it again with others.
        let limits = self.is_fed().then(|| self.settings.clone());
        *self = Self {
            version: self.version,
            now: self.now,
            settings: Settings {
                rules: self.settings.rules.take(),
                ..limits.unwrap_or_default()
            },
            types_version: self.version,
            end: self.end,
            sessions: core::mem::take(&mut self.sessions),
            is_extended: self.is_extended,
            shelves: Shelves {
                written: self.shelves.written,
                ..Shelves::default()
            },
            letters: core::mem::take(&mut self.letters),
            timed: self.keeps_ids().then(Box::default),
            writers: core::mem::take(&mut self.writers),
            ..Self::default()
        };
    }

    /// Returns the time from which the state needs a tick, unless a command comes first.
    pub fn next_tick(&self) -> Option<u64> {
        let expiry = self.segments.front().map(|oldest| {
            let last_kept = oldest.last_time.saturating_add(self.settings.max_age_ms());
            last_kept.saturating_add(1)
        });
        let trim = [0]
            .into_iter()
            .chain(expiry)
            .find(|at| self.can_trim(0, *at));
        let times = self
            .groups
            .values()
            .map(Consumers::due)
            .chain(trim)
            .chain(self.next_due())
            .chain(self.surplus_ends_at());
        times.min().filter(|at| *at < u64::MAX)
    }

    pub fn needs_tick(&self, now: u64) -> bool {
        self.can_trim(0, now)
            || self.next_due().is_some_and(|due| due <= now)
            || self.surplus_ends_at().is_some_and(|end| end <= now)
            || self.groups.values().any(|group| group.due() <= now)
    }
}
