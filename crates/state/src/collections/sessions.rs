//! [`Sessions`]: recognises the repeated writes of a collection's clients (ADR 62).
//!
//! A server puts a [`Tag`] before the command of each write. The state records the write's outcome, and skips a later
//! command with the same tag or id.

#[cfg(test)]
mod tests;

use {
    super::{
        Cx, Fingerprint, Notes, State,
        planted::planted,
        snapshot::{Command, Content},
    },
    crate::ids::{self, Ids, Key},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
};

/// The first byte of a tagged command. None of these bytes is the number of a `Command`'s variant.
const TAGGED: u8 = 0x7e;
/// Like [`TAGGED`], for a write with an id. From the first such command on, ids stay for a time.
const TAGGED_WITH_ID: u8 = 0x7d;
/// Removes a table without ids. Only stored logs have this command.
pub const END: &[u8] = &[0x7f];

const MAX_COUNTED_IDS: usize = 100_000;
/// A session weighs this much, and each run of its latest batch weighs 1.
const SESSION_WEIGHT: u64 = 3;
/// Room for 4,096 sessions with uniform batches.
const MAX_WEIGHT: u64 = 16 << 10;
/// Only the sum of an addition is returned, so a reply cannot be much larger than its request.
pub const MAX_SUM_BYTES: usize = 16;

/// The hash of the id that a caller has given to a write.
pub type WriteId = [u8; 16];

/// Identifies one write in a session's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tag {
    pub session: [u8; 8],
    /// The batch's sequence number, and the collection's version before its first attempt.
    pub number: u64,
    pub after: u64,
    pub position: u16,
    pub id: Option<WriteId>,
    pub wants_sum: bool,
    /// Whether an earlier attempt at the batch may have run.
    pub is_repeat: bool,
}

impl Tag {
    /// Encodes a write's command with this tag before it.
    pub fn encode<O: Serialize>(&self, command: &Command<'_, O>) -> postcard::Result<Vec<u8>> {
        let first = self.id.map_or(TAGGED, |_| TAGGED_WITH_ID);
        let tagged = (first, self, command);
        postcard::to_extend(
            &tagged,
            Vec::with_capacity(postcard::experimental::serialized_size(&tagged)?),
        )
    }

    pub(super) fn split(command: &[u8]) -> Option<(Self, &[u8])> {
        let [TAGGED | TAGGED_WITH_ID, rest @ ..] = command else {
            return None;
        };
        postcard::take_from_bytes(rest).ok()
    }
}

/// Returns a command without its tag, if it has one.
pub fn untagged(command: &[u8]) -> &[u8] {
    Tag::split(command).map_or(command, |(_, inner)| inner)
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Effect {
    Unchanged,
    Applied,
    /// The write has stored this number, of this type.
    Sum(Fingerprint, Box<[u8]>),
    /// The write was skipped, because a different one has had its id.
    IdReused,
    /// The write was skipped, because there is no room for its id.
    TooManyIds,
    /// The write was skipped, because a write to the collection's predecessor has had its id.
    /// The two cannot be compared, as the migration may have changed keys and values.
    BeforeMigration,
}

/// The checksum of a write's command, its version and its effect.
pub(super) type Original = ([u8; 8], u64, Effect);

impl ids::Value for Original {
    const BYTES: u64 = 64;

    fn heap_bytes(&self) -> u64 {
        match &self.2 {
            // The allocation for a sum takes this much, whatever the sum's length.
            Effect::Sum(..) => 32,
            _ => 0,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Recall {
    New,
    /// The write has run at this version.
    Known(u64, Effect),
    /// The write is skipped, because it may have run, or would now run out of order.
    Forgotten,
}

/// Writes at consecutive positions and versions that have had the same effect.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Run {
    position: u64,
    len: u64,
    version: u64,
    effect: Effect,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Batch {
    number: u64,
    /// The versions at which the first and the latest write were recorded.
    first: u64,
    latest: u64,
    /// Sorted by position.
    runs: Vec<Run>,
}

impl Batch {
    const fn weight(&self) -> u64 {
        SESSION_WEIGHT + self.runs.len() as u64
    }

    fn recall(&self, tag: &Tag) -> Recall {
        let position = u64::from(tag.position);
        let before = self.runs.partition_point(|run| run.position <= position);
        match self.runs[..before].last() {
            Some(run) if position - run.position < run.len => {
                Recall::Known(run.version + (position - run.position), run.effect.clone())
            }
            // A write that the first attempt left out must not run after its successors.
            _ if tag.is_repeat && before < self.runs.len() => Recall::Forgotten,
            _ => Recall::New,
        }
    }

    fn record(&mut self, position: u64, version: u64, effect: Effect) {
        let before = self.runs.partition_point(|run| run.position <= position);
        match self.runs[..before].last_mut() {
            Some(run)
                if (run.position + run.len, run.version + run.len, &run.effect)
                    == (position, version, &effect) =>
            {
                run.len += 1;
            }
            _ => self.runs.insert(
                before,
                Run {
                    position,
                    len: 1,
                    version,
                    effect,
                },
            ),
        }
    }
}

/// The latest writes that had an id and an effect, until the first [`TAGGED_WITH_ID`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Counted {
    writes: BTreeMap<WriteId, Original>,
    oldest_first: VecDeque<WriteId>,
}

/// The latest batch of each session.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Sessions {
    batches: BTreeMap<u64, Batch>,
    /// The sessions, by [`Batch::first`].
    by_age: BTreeMap<u64, u64>,
    weight: u64,
    /// The latest version whose write may be missing from `batches`.
    forgotten: u64,
    counted: Counted,
    /// Replaces `counted`. Snapshots have these apart from the other fields.
    #[serde(skip)]
    pub(super) timed: Option<Ids<Original>>,
}

impl Sessions {
    fn original(&self, id: WriteId) -> Option<&Original> {
        match &self.timed {
            Some(timed) => timed.get(id),
            None => self.counted.writes.get(&id),
        }
    }

    fn remember(&mut self, id: WriteId, original: Original, now: u64) {
        match &mut self.timed {
            Some(timed) => timed.insert(id, original, ids::expiry(now)),
            None => self.counted.insert(id, original),
        }
    }

    /// Starts the timed ids. The earlier ones have no known age, so they count as new.
    fn keep_ids(&mut self, now: u64) {
        let timed = self.timed.get_or_insert_default();
        let mut counted = core::mem::take(&mut self.counted);
        for id in counted.oldest_first {
            if let Some(original) = counted.writes.remove(&id) {
                timed.insert(id, original, ids::expiry(now));
            }
        }
    }

    fn recall(&self, tag: &Tag) -> Recall {
        match self.batches.get(&u64::from_le_bytes(tag.session)) {
            Some(batch) if batch.number == tag.number && !planted("repeats-writes") => {
                batch.recall(tag)
            }
            Some(batch) if batch.number > tag.number && !planted("takes-old-batches") => {
                Recall::Forgotten
            }
            None if tag.after < self.forgotten && !planted("takes-forgotten") => Recall::Forgotten,
            _ => Recall::New,
        }
    }

    fn record(&mut self, tag: &Tag, now: u64, version: u64, effect: Effect) {
        let session = u64::from_le_bytes(tag.session);
        let batch = self.batches.entry(session).or_insert_with(|| {
            self.weight += SESSION_WEIGHT;
            self.by_age.insert(now, session);
            Batch {
                number: tag.number,
                first: now,
                latest: now,
                runs: Vec::new(),
            }
        });
        self.weight -= batch.weight();
        if batch.number != tag.number {
            self.by_age.remove(&batch.first);
            self.by_age.insert(now, session);
            batch.number = tag.number;
            batch.first = now;
            batch.runs.clear();
            batch.runs.shrink_to(4);
        }
        batch.latest = now;
        batch.record(tag.position.into(), version, effect);
        self.weight += batch.weight();
        while self.weight > MAX_WEIGHT
            && let Some((_, oldest)) = self.by_age.pop_first()
            && let Some(evicted) = self.batches.remove(&oldest)
        {
            self.weight -= evicted.weight();
            self.forgotten = self.forgotten.max(evicted.latest);
        }
    }
}

impl Counted {
    fn insert(&mut self, id: WriteId, write: Original) {
        if self.oldest_first.len() >= MAX_COUNTED_IDS
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.writes.remove(&oldest);
        }
        self.oldest_first.push_back(id);
        self.writes.insert(id, write);
    }
}

impl<S: State> Content<S> {
    /// Returns whether a write has had an id. The sessions then never end, because a caller relies
    /// on being able to repeat that write.
    pub fn has_write_ids(&self) -> bool {
        self.sessions
            .as_ref()
            .is_some_and(|sessions| sessions.timed.is_some() || !sessions.counted.writes.is_empty())
    }

    /// Returns whether a write with this tag will be skipped because of its id.
    pub fn knows_id(&self, tag: &Tag) -> bool {
        self.version_of_id(tag).is_some()
    }

    /// Returns the version at which a write with this tag's id has had an effect.
    pub fn version_of_id(&self, tag: &Tag) -> Option<u64> {
        let (_, version, _) = self.sessions.as_ref()?.original(tag.id?)?;
        Some(*version)
    }

    /// Returns the ids that a successor must not run again, the oldest first.
    pub fn write_ids(&self) -> Vec<Key> {
        let counted = self
            .sessions
            .iter()
            .flat_map(|sessions| &sessions.counted.oldest_first);
        let timed = self.timed_ids().into_iter().flat_map(Ids::keys);
        counted.map(|id| Key::from(*id)).chain(timed).collect()
    }

    /// Adds the predecessor's ids, which count as new.
    pub(super) fn inherit_ids(&mut self, keys: Vec<Key>, cx: Cx) {
        let mut sessions = self.take_sessions();
        let table = Arc::make_mut(&mut sessions);
        table.keep_ids(cx.at);
        let timed = table.timed.get_or_insert_default();
        for key in keys {
            if timed.get(key).is_none() && !timed.is_full() {
                let original = ([0; 8], cx.index, Effect::BeforeMigration);
                timed.insert(key, original, ids::expiry(cx.at));
            }
        }
        self.sessions = Some(sessions);
    }

    pub(super) fn forget_inherited_ids(&mut self) {
        let sessions = self.sessions.as_mut().map(Arc::make_mut);
        if let Some(timed) = sessions.and_then(|sessions| sessions.timed.as_mut()) {
            timed.forget(|(.., effect)| *effect == Effect::BeforeMigration);
        }
    }

    fn take_sessions(&mut self) -> Arc<Sessions> {
        let sessions = self.sessions.take();
        sessions.unwrap_or_else(|| Arc::new(self.no_sessions()))
    }

    pub(super) fn timed_ids(&self) -> Option<&Ids<Original>> {
        self.sessions.as_ref()?.timed.as_ref()
    }

    pub fn recall(&self, tag: &Tag) -> Recall {
        match &self.sessions {
            Some(sessions) => sessions.recall(tag),
            None => self.no_sessions().recall(tag),
        }
    }

    /// [`END`] leaves no trace, except that it counts as a command without effect.
    fn no_sessions(&self) -> Sessions {
        Sessions {
            forgotten: if planted("forgets-the-end") {
                0
            } else {
                self.refused.latest()
            },
            ..Sessions::default()
        }
    }

    /// Applies `tagged`, which consists of `tag` and `command`.
    pub(super) fn apply_tagged(
        &mut self,
        tagged: &[u8],
        (tag, command): (&Tag, &[u8]),
        cx: Cx,
        notes: &mut Notes,
    ) {
        let is_new = self.recall(tag) == Recall::New;
        let mut sessions = self.take_sessions();
        if is_new {
            let table = Arc::make_mut(&mut sessions);
            if tagged.starts_with(&[TAGGED_WITH_ID]) {
                table.keep_ids(cx.at);
            }
            if let Some(timed) = &mut table.timed {
                timed.expire(cx.at);
            }
            if let Some((version, effect)) = self.apply_new(table, tag, command, cx, notes) {
                table.record(tag, cx.index, version, effect);
            }
        } else {
            self.skip(cx, notes);
        }
        self.sessions = Some(sessions);
    }

    /// Returns `None` if a full or sealed collection has blocked the write, which may then be attempted again.
    fn apply_new(
        &mut self,
        table: &mut Sessions,
        tag: &Tag,
        command: &[u8],
        cx: Cx,
        notes: &mut Notes,
    ) -> Option<(u64, Effect)> {
        let checksum = || Self::checksum(command);
        if let Some((first, version, effect)) = tag.id.and_then(|id| table.original(id))
            && !planted("ignores-write-ids")
        {
            self.skip(cx, notes);
            return Some((
                *version,
                if *effect == Effect::BeforeMigration || *first == checksum() {
                    effect.clone()
                } else {
                    Effect::IdReused
                },
            ));
        }
        if tag.id.is_some() && table.timed.as_ref().is_some_and(Ids::is_full) {
            self.skip(cx, notes);
            return Some((cx.index, Effect::TooManyIds));
        }
        if tag.wants_sum {
            notes.want_changes();
        }
        if !self.apply_untagged(command, cx, notes) {
            return (self.succession.last_blocked != cx.index)
                .then_some((cx.index, Effect::Unchanged));
        }
        let effect = match notes.last_written() {
            Some(sum) if tag.wants_sum && sum.value().len() <= MAX_SUM_BYTES => {
                Effect::Sum(sum.schema(), sum.value().into())
            }
            _ => Effect::Applied,
        };
        if let Some(id) = tag.id {
            table.remember(id, (checksum(), cx.index, effect.clone()), cx.at);
        }
        Some((cx.index, effect))
    }

    /// Hashes a command's operation. A lock's next holder may repeat the write with another fencing token.
    fn checksum(command: &[u8]) -> [u8; 8] {
        let operation = match postcard::from_bytes::<Command<'_, S::Operation<'_>>>(command) {
            Ok(Command::Operate(_, operation) | Command::Fenced(_, _, operation)) => {
                postcard::to_stdvec(&S::without_expectation(operation)).ok()
            }
            _ => None,
        };
        let digest = Digest::hash(operation.as_deref().unwrap_or(command));
        *digest
            .as_bytes()
            .first_chunk()
            .expect("a digest has 32 bytes")
    }

    /// Advances the clock and the version, as a malformed command does.
    fn skip(&mut self, cx: Cx, notes: &mut Notes) {
        self.apply_untagged(&[], cx, notes);
    }
}
