//! A topic's replicated state: everything but the items' bytes. This module does no I/O.
//!
//! The state decides where each item lies in which [`Segment`], and keeps the segments' checksums. Every keeper can
//! therefore tell whether its files are complete, and verify those that it fetches.

mod command;
mod consumers;
mod import;
mod losses;
mod names;
mod refusal;
mod repeats;
mod settings;
#[cfg(test)]
mod tests;

pub use {
    command::{
        Claim, Command, Draft, Grant, Listing, MAX_BATCH, MAX_ITEM_BYTES, MAX_REASON_BYTES,
        Operation, Outcome, Place, Settlement, Turn, Type, Verdict, hash,
    },
    consumers::{Consumers, MAX_CLAIMED},
    import::{Entry, Import},
    names::{DEAD, check_name, root},
    refusal::Refusal,
    settings::{Rules, Settings, WhenFull},
};
use {
    mosaik_primitives::Digest,
    repeats::{Ids, Sessions},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

const MAX_SEGMENT_BYTES: u64 = 4 << 20;
/// A segment spans at most this fraction of the limits on size and age, which is how exact retention is.
const SEGMENTS_PER_LIMIT: u64 = 16;
/// Beyond this number, as when a stopped group holds old items back, segments end only by size.
const MAX_SMALL_SEGMENTS: usize = 4_096;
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
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct State {
    /// The number of commands that have been applied.
    pub version: u64,
    /// The time of the latest command.
    pub now: u64,
    pub exists: bool,
    /// The access rules are `None` only until the topic is first created. They outlast its deletion.
    pub settings: Settings,
    pub types: Vec<Type>,
    pub types_version: u64,
    pub segments: VecDeque<Segment>,
    /// Where the next item goes. Deleting the topic does not move it back, so no offset is used twice.
    pub end: Place,
    /// Whether the last segment takes further items.
    pub is_open: bool,
    /// The size of the latest item if it was refused for lack of room, or else zero.
    refused_bytes: u64,
    pub groups: BTreeMap<String, Consumers>,
    pub sessions: Sessions,
    ids: Ids,
    /// The keepers that have every item, with their incarnations, the latest last.
    pub holders: Vec<(Digest, u64)>,
}

impl State {
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_allocvec(self).expect("the state has only numbers, text and bytes")
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, postcard::Error> {
        let mut state: Self = postcard::from_bytes(bytes)?;
        state.ids.reindex();
        state.groups.values_mut().for_each(Consumers::reindex);
        Ok(state)
    }

    pub fn first(&self) -> Place {
        self.segments
            .front()
            .map_or(self.end, |segment| segment.start)
    }

    pub fn bytes(&self) -> u64 {
        self.end.position - self.first().position
    }

    /// Estimates the memory that the state takes.
    pub fn memory_bytes(&self) -> u64 {
        let windows: usize = self.groups.values().map(Consumers::window_len).sum();
        let types: usize = self.types.iter().map(|it| it.shape.len()).sum();
        (192 * windows
            + 80 * self.ids.latest.len()
            + size_of::<Segment>() * self.segments.len()
            + types) as u64
            + 6 * self.sessions.weight
    }

    /// Returns the segment that has `offset`, or `None` for the topic's end.
    pub fn locate(&self, offset: u64) -> Result<Option<Segment>, Refusal> {
        let segment = self
            .segments
            .get(self.segments.partition_point(|it| it.end.offset <= offset));
        let first = segment.map_or(self.end, |it| it.start).offset;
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

    /// Returns the first segment whose id is at least `id`.
    pub fn segment_from(&self, id: u64) -> Option<Segment> {
        self.segments
            .get(self.segments.partition_point(|it| it.id() < id))
            .copied()
    }

    pub fn segment(&self, id: u64) -> Option<Segment> {
        self.segment_from(id).filter(|it| it.id() == id)
    }

    pub fn knows(&self, schema: u32) -> bool {
        schema == 0 || self.types.iter().any(|it| it.fingerprint == schema)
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
        let outcome = self
            .execute(operation, out)
            .unwrap_or_else(Outcome::Refused);
        self.trim(0);
        if let Some(turn) = turn {
            self.sessions.record(&turn, self.version, outcome.clone());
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
        match operation {
            Operation::Create { .. } if self.is_importing() => {
                return Err(Refusal::Unavailable("the topic is being imported. If that was interrupted, drop the topic and import it again".to_owned()));
            }
            Operation::Create { checked, .. } if checked != self.settings.rules => {}
            Operation::Create { declared, .. } => {
                declared.validate()?;
                (self.exists, self.settings) = (true, self.settings.or(&declared));
                self.settings.rules.get_or_insert_default();
            }
            Operation::Holds(node, incarnation) => {
                self.holders.retain(|(other, _)| *other != node);
                self.holders.extend(incarnation.map(|it| (node, it)));
                self.holders
                    .drain(..self.holders.len().saturating_sub(MAX_HOLDERS));
            }
            Operation::Roll => self.is_open = false,
            _ if !self.exists => return Err(Refusal::NotFound),
            Operation::Configure(settings) => {
                settings.validate()?;
                self.settings = settings.or(&self.settings);
            }
            Operation::Delete => {
                let settings = Settings {
                    rules: self.settings.rules.take(),
                    ..Settings::default()
                };
                let sessions = core::mem::take(&mut self.sessions);
                *self = Self {
                    version,
                    now,
                    settings,
                    types_version: version,
                    end: self.end,
                    sessions,
                    ..Self::default()
                };
            }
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
                self.types.push(new);
                self.types_version = version;
            }
            Operation::Publish(drafts) => return self.publish(&drafts, out),
            Operation::Join(name, _) if self.groups.contains_key(&name) => {}
            Operation::Join(name, offset) | Operation::Reset(name, offset) => {
                check_name(&name)?;
                self.locate(offset)?;
                if self.groups.len() == MAX_GROUPS && !self.groups.contains_key(&name) {
                    return Err(Refusal::Invalid(format!(
                        "a topic has at most {MAX_GROUPS} consumer groups"
                    )));
                }
                self.groups.insert(name, Consumers::new(offset, now));
            }
            Operation::Leave(name) => {
                self.group(&name)?;
                self.groups.remove(&name);
            }
            Operation::Claim(claim, listing) => {
                self.report_gap(&claim.group)?;
                let group = self.group(&claim.group)?;
                group.expire(now);
                group.extend(listing);
                return Ok(Outcome::Claimed {
                    token: version,
                    grants: group.claim(&claim, version, now),
                });
            }
            Operation::Settle(name, settlements) => {
                let group = self.group(&name)?;
                let stale = settlements
                    .into_iter()
                    .zip(0..)
                    .filter_map(|(it, index)| (!group.settle(it, now)).then_some(index));
                return Ok(Outcome::Settled(stale.collect()));
            }
            Operation::Buried(name, lost) if name.is_empty() => return Ok(self.accept_loss(&lost)),
            Operation::Buried(name, letters) => {
                let group = self.group(&name)?;
                for (offset, token) in letters {
                    group.buried(offset, token, now);
                }
            }
            Operation::Tick => self.groups.values_mut().for_each(|group| group.expire(now)),
        }
        Ok(Outcome::Done)
    }

    fn publish(&mut self, drafts: &[u8], out: &mut Vec<Appended>) -> Result<Outcome, Refusal> {
        let drafts = Draft::decode_all(drafts)?;
        if !drafts.iter().all(|draft| self.knows(draft.schema)) {
            return Ok(Outcome::Undeclared);
        }
        for group in self
            .groups
            .values_mut()
            .filter(|group| group.floor() == self.end.offset)
        {
            group.progressed_at = self.now;
        }
        let mut runs: Vec<(u64, u32)> = Vec::new();
        let mut left = drafts.iter().map(|it| it.record(0, 0).size()).sum();
        for draft in drafts {
            let known = draft.id.and_then(|id| self.ids.get(id));
            let offset = known.map_or_else(|| self.append(&draft, left, out), Ok);
            left -= draft.record(0, 0).size();
            match (offset, runs.last_mut()) {
                (Ok(offset), Some((first, count))) if *first + u64::from(*count) == offset => {
                    *count += 1;
                }
                (Ok(offset), _) => runs.push((offset, 1)),
                (Err(error), _) => return Ok(Outcome::Published(runs, Some(error))),
            }
        }
        Ok(Outcome::Published(runs, None))
    }

    /// `left` is the size of the batch's records from this one on.
    fn append(
        &mut self,
        draft: &Draft<'_>,
        left: usize,
        out: &mut Vec<Appended>,
    ) -> Result<u64, Refusal> {
        let (at, time, max) = (self.end, self.now, self.settings.max_bytes());
        let record = draft.record(at.offset, time);
        let bytes = record.size() as u64;
        if bytes > max {
            return Err(Refusal::TooLarge { bytes, max });
        }
        if self.bytes() + bytes > max {
            self.trim(bytes);
            self.refused_bytes = bytes;
            if let Some(slowest) = self.blocked_by() {
                return Err(Refusal::Full {
                    slowest: slowest.to_owned(),
                });
            }
        }
        let has_room = |last: &Segment| {
            last.len() as u64 + bytes <= MAX_SEGMENT_BYTES.min(max / SEGMENTS_PER_LIMIT)
                && (time - last.first_time <= self.settings.max_age_ms() / SEGMENTS_PER_LIMIT
                    || self.segments.len() >= MAX_SMALL_SEGMENTS)
        };
        if !self.is_open || !self.segments.back().is_some_and(has_room) {
            self.is_open = true;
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
        if out.last().is_none_or(|last| last.segment != segment.id()) {
            out.push(Appended {
                segment: segment.id(),
                position: at.position,
                records: Vec::with_capacity(left.min((max / SEGMENTS_PER_LIMIT) as usize)),
            });
        }
        segment.checksum = record.encode(
            segment.checksum,
            &mut out.last_mut().expect("not empty").records,
        );
        self.end = at.after(record.size());
        (segment.end, segment.last_time, self.refused_bytes) = (self.end, time, 0);
        if let Some(id) = draft.id {
            self.ids.insert(id, at.offset);
        }
        Ok(at.offset)
    }

    /// Returns the slowest group, if the oldest segment is being kept for it.
    fn spared_for(&self) -> Option<&str> {
        let (name, group) = self.groups.iter().min_by_key(|(_, group)| group.floor())?;
        (!self.settings.drops_oldest() && group.floor() < self.segments.front()?.end.offset)
            .then_some(name)
    }

    /// Returns the group because of which publishers are refused.
    pub fn blocked_by(&self) -> Option<&str> {
        self.spared_for()
            .filter(|_| self.bytes() + self.refused_bytes > self.settings.max_bytes())
    }

    fn can_trim(&self, room: u64, now: u64) -> bool {
        self.segments.front().is_some_and(|oldest| {
            self.bytes() + room > self.settings.max_bytes()
                || now.saturating_sub(oldest.last_time) > self.settings.max_age_ms()
        }) && self.spared_for().is_none()
            && self.exists
    }

    fn trim(&mut self, room: u64) {
        while self.can_trim(room, self.now)
            && let Some(oldest) = self.segments.pop_front()
        {
            self.groups
                .values_mut()
                .for_each(|group| group.skip(0, oldest.end));
        }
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
        let times = self.groups.values().map(Consumers::due).chain(trim);
        times.min().filter(|at| *at < u64::MAX)
    }

    pub fn needs_tick(&self, now: u64) -> bool {
        self.can_trim(0, now) || self.groups.values().any(|group| group.due() <= now)
    }
}
