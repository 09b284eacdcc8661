//! A collection's full content, its snapshot format and its digest.

pub use super::level::check_level;
use {
    super::{
        Clock, Cx, Declared, Fence, Fences, Fingerprint, Item, Notes, Refused, Remark, Schemas,
        State, Timers, Token,
        level::BASE_LEVEL,
        merge::Reports,
        sessions::{self, Sessions, Tag},
        succession::{Succession, Transition},
        timers::Epoch,
    },
    crate::{cluster::Level, ids::Ids, parts::malformed},
    mosaik_primitives::{
        Digest,
        codec::{EncodeError, try_serialize},
    },
    serde::{Deserialize, Serialize},
    std::{
        io::{self, Read, Write},
        sync::Arc,
    },
};

const FORMAT: u8 = 1;
/// The format of an [upgraded](State::is_upgraded) state: `FORMAT`, followed by the state's
/// records and an empty part.
const UPGRADED_FORMAT: u8 = 2;
/// The format of a state with salted tokens: the salt, followed by one of the other formats.
const SALTED_FORMAT: u8 = 3;
/// The format of a state that has had a [`Transition`]: its [`Succession`], followed by one of the
/// other formats.
const SUCCESSION_FORMAT: u8 = 4;
/// The format of a state with [`Sessions`]: those, followed by one of the other formats.
const SESSIONS_FORMAT: u8 = 5;
/// The format of a state that a [`Command::Raise`] has raised: the level, followed by one of the
/// other formats. The level comes first in every later format too.
const LEVEL_FORMAT: u8 = 6;
/// Follows the sessions if their ids stay for a time: those ids, followed by one of the other formats.
const IDS_FORMAT: u8 = 7;
/// Maximum size of a snapshot's header or of one item. No command can write a larger item.
const MAX_PART: u32 = 32 << 20;
/// Collections below this many items fit the CPU caches and need no prefetching.
const PREFETCH_MIN_ITEMS: usize = 4 << 10;

/// The complete replicated state of a collection.
#[derive(Clone, Debug)]
pub struct Content<S> {
    pub state: S,
    /// The log index of the last applied command.
    pub version: u64,
    pub refused: Refused,
    pub schemas: Schemas,
    pub fences: Fences,
    pub succession: Succession,
    /// Reports of merge conflicts. `digest` omits them, as some stored snapshots lack them.
    pub reports: Reports,
    /// `None` until a client has written in a session.
    pub sessions: Option<Arc<Sessions>>,
    /// The feature level that a replica needs.
    pub level: u8,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command<'a, O> {
    /// Registers a value type.
    Declare(#[serde(borrow)] Declared<'a>),
    /// An operation, with the fingerprint of its value type.
    Operate(Fingerprint, O),
    /// Like `Operate`, but ignored if a newer fencing token from the same lock has been seen.
    Fenced(Token, Fingerprint, O),
    /// Advances the collection's clock without writing anything, so that items can expire.
    Tick,
    /// An operation replayed from the losing side when two diverged copies of the collection merge.
    /// It applies only if its precondition, which is encoded after the command, holds.
    Guarded(Fingerprint, O),
    /// An operation from the losing side of a merge. It is only recorded as a conflict.
    Displaced(Fingerprint, O),
    /// Makes future fencing tokens exceed the given value, after a merge or on recreating a lock.
    RaiseTokens(u64),
    /// Makes future fencing tokens depend on this number, which differs between the sides of a fork.
    Salt(u64),
    Transition(#[serde(borrow)] Transition<'a, O>),
    /// Precedes the first command of this feature level, see [`check_level`].
    Raise(u8),
}

/// Optional header fields that directly follow [`Head`], before the state's remarks.
#[derive(Serialize, Deserialize)]
struct Appendix {
    epoch: Option<Epoch>,
    displaced: u64,
    /// The number of merge conflict reports in the snapshot. They are stored after the timers.
    reports: u64,
}

#[derive(Serialize, Deserialize)]
struct Head<'a> {
    version: u64,
    refused: Refused,
    #[serde(borrow)]
    schemas: Vec<Declared<'a>>,
    fences: Vec<Fence>,
    items: u64,
    clock: Clock,
    /// The number of expiry timers in the snapshot. They are stored after the items.
    timers: u64,
}

fn read_part(from: &mut dyn Read, buffer: &mut Vec<u8>) -> io::Result<()> {
    let mut len = [0; 4];
    from.read_exact(&mut len)?;
    let len = u32::from_le_bytes(len);
    if len > MAX_PART {
        return Err(malformed("snapshot part exceeds the size limit"));
    }
    buffer.clear();
    let read = from.take(u64::from(len)).read_to_end(buffer)?;
    (read == len as usize)
        .then_some(())
        .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
}

impl<S: State> Content<S> {
    pub fn new(state: S) -> Self {
        Self {
            state,
            version: 0,
            refused: Refused::default(),
            schemas: Schemas::default(),
            fences: Fences::default(),
            succession: Succession::default(),
            reports: Reports::default(),
            sessions: None,
            level: BASE_LEVEL,
        }
    }

    pub fn clear(&mut self) {
        self.state.clear();
        (self.sessions, self.level) = (None, BASE_LEVEL);
        (self.reports, self.succession) = Default::default();
        (self.version, self.refused) = (0, Refused::default());
        (self.schemas, self.fences) = (Schemas::default(), Fences::default());
    }

    /// Loads the entries that `commands` modify into the CPU cache. Loading them all at once is
    /// faster than taking one cache miss per command.
    pub fn touch<'a>(&self, commands: impl ExactSizeIterator<Item = &'a [u8]>) {
        if commands.len() < 2 || self.state.len() < PREFETCH_MIN_ITEMS {
            return;
        }
        let operations: Vec<S::Operation<'a>> = commands
            .filter_map(
                |command| match postcard::from_bytes(sessions::untagged(command)) {
                    Ok(Command::Operate(_, operation) | Command::Fenced(_, _, operation)) => {
                        Some(operation)
                    }
                    _ => None,
                },
            )
            .collect();
        self.state.touch(&operations);
    }

    /// Applies a command. A malformed command has no effect.
    pub fn apply(&mut self, bytes: &[u8], cx: Cx, notes: &mut Notes) {
        if let Some((tag, command)) = Tag::split(bytes) {
            return self.apply_tagged(bytes, (&tag, command), cx, notes);
        }
        if bytes == sessions::END && !self.has_write_ids() {
            self.sessions = None;
        }
        self.apply_untagged(bytes, cx, notes);
    }

    /// Returns whether the command had an effect.
    pub(super) fn apply_untagged(&mut self, bytes: &[u8], cx: Cx, notes: &mut Notes) -> bool {
        let (command, trailer) = match postcard::take_from_bytes(bytes) {
            Ok((command, trailer)) => (Ok(command), trailer),
            Err(error) => (Err(error), &[][..]),
        };
        let remark = Remark::decode(trailer);
        let is_carried = !trailer.is_empty() && remark.is_none()
            || matches!(command, Ok(Command::Displaced(..)));
        let operate = |state: &mut S, schema, operation, notes: &mut Notes| match remark {
            Some(remark) => state.apply_remarked(operation, remark, Cx { schema, ..cx }, notes),
            None => state.apply(operation, Cx { schema, ..cx }, notes),
        };
        self.pass(cx, notes);
        let before =
            (is_carried && !self.succession.is_closed()).then(|| self.before_carried(trailer));
        let has_effect = match command {
            Ok(
                Command::Operate(schema, operation)
                | Command::Fenced(_, schema, operation)
                | Command::Guarded(schema, operation),
            ) if self.blocks(schema, &operation) => {
                self.succession.last_blocked = cx.index;
                false
            }
            Ok(Command::Transition(transition)) => self.transition(transition, cx, notes).is_some(),
            Ok(Command::Declare(schema)) => self.schemas.declare(&schema),
            Ok(Command::Operate(schema, operation)) => {
                operate(&mut self.state, schema, operation, notes)
            }
            Ok(Command::Fenced(token, schema, operation)) => {
                self.fences.admit(token, cx.index)
                    && operate(&mut self.state, schema, operation, notes)
            }
            Ok(Command::Tick) => true,
            Ok(Command::Guarded(schema, operation)) => {
                self.apply_guarded(operation, trailer, Cx { schema, ..cx }, notes)
            }
            Ok(Command::RaiseTokens(token)) => {
                if let Some(timers) = self.state.timers_mut() {
                    timers.raise_tokens(token);
                }
                true
            }
            Ok(Command::Salt(salt)) => {
                if let Some(timers) = self.state.timers_mut() {
                    timers.salt_tokens(salt, cx.index);
                }
                true
            }
            Ok(Command::Raise(level)) => {
                self.level = self.level.max(level);
                true
            }
            Ok(Command::Displaced(..)) | Err(_) => false,
        };
        if let Some(before) = before {
            self.shorten_ttls(before);
        }
        if !has_effect {
            self.refused.add(cx.index);
            if is_carried {
                self.report(bytes, cx);
            }
        }
        self.version = cx.index;
        has_effect
    }

    /// Returns whether the command with this index had an effect; `None` if that is not known.
    pub fn had_effect(&self, index: u64) -> Option<bool> {
        // This replica has not applied an index beyond `self.version`. Such an index can come from
        // a diverged copy of the log, and its outcome is unknown.
        let is_past = index <= self.version;
        is_past.then(|| self.refused.had_effect(index)).flatten()
    }

    pub fn salt(&self) -> Option<u64> {
        self.state.timers()?.salt
    }

    fn saved_level(&self) -> Option<[u8; 2]> {
        (self.level > BASE_LEVEL).then_some([LEVEL_FORMAT, self.level])
    }

    fn saved_succession(&self) -> io::Result<Option<Vec<u8>>> {
        let saved =
            (self.succession.transitions > 0).then(|| postcard::to_stdvec(&self.succession));
        saved.transpose().map_err(malformed)
    }

    fn saved_sessions(&self) -> io::Result<Option<Vec<u8>>> {
        self.sessions
            .as_deref()
            .map(postcard::to_stdvec)
            .transpose()
            .map_err(malformed)
    }

    fn head(&self) -> io::Result<Vec<u8>> {
        let timers = self.state.timers();
        let head = Head {
            version: self.version,
            refused: self.refused.clone(),
            schemas: self.schemas.iter().map(|one| one.declared()).collect(),
            fences: self.fences.saved(),
            items: self.state.len() as u64,
            clock: timers.map_or_default(Timers::clock),
            timers: timers.map_or(0, Timers::len) as u64,
        };
        try_serialize(&head).map(Into::into).map_err(malformed)
    }

    pub fn save(&self, out: &mut dyn Write) -> io::Result<()> {
        fn part(out: &mut dyn Write, bytes: &[u8]) -> io::Result<()> {
            out.write_all(&(bytes.len() as u32).to_le_bytes())?;
            out.write_all(bytes)
        }
        if let Some(level) = self.saved_level() {
            out.write_all(&level)?;
        }
        if let Some(sessions) = self
            .saved_sessions()?
            .filter(|_| !super::planted::planted("saves-no-sessions"))
        {
            out.write_all(&[SESSIONS_FORMAT])?;
            part(out, &sessions)?;
            if let Some(ids) = self.timed_ids() {
                out.write_all(&[IDS_FORMAT])?;
                ids.queue().write(out)?;
            }
        }
        if let Some(succession) = self.saved_succession()? {
            out.write_all(&[SUCCESSION_FORMAT])?;
            part(out, &succession)?;
        }
        if let Some(salt) = self.salt() {
            out.write_all(&[SALTED_FORMAT])?;
            out.write_all(&salt.to_le_bytes())?;
        }
        let is_upgraded = self.state.is_upgraded();
        out.write_all(&[if is_upgraded { UPGRADED_FORMAT } else { FORMAT }])?;
        let appendix = Appendix {
            epoch: self.state.timers().and_then(|timers| timers.epoch),
            displaced: self.reports.total,
            reports: self.reports.latest.len() as u64,
        };
        let (mut head, remarks) = (self.head()?, self.state.remarks());
        if appendix.epoch.is_some() || appendix.displaced > 0 || !remarks.is_empty() {
            head = postcard::to_extend(&appendix, head).map_err(malformed)?;
            head.extend(remarks);
        }
        part(out, &head)?;
        self.state
            .items()
            .try_for_each(|item| part(out, item.bytes()))?;
        let mut timers = self.state.timers().into_iter().flat_map(Timers::saved);
        timers.try_for_each(|timer| part(out, &timer))?;
        for report in &self.reports.latest {
            part(out, &postcard::to_stdvec(&**report).map_err(malformed)?)?;
        }
        let end = is_upgraded.then(Vec::new);
        let mut records = self.state.records().chain(end);
        records.try_for_each(|record| part(out, &record))
    }

    /// Reads what [`Content::save`] wrote. `empty` is a state without items.
    pub fn restore(empty: S, from: &mut dyn Read) -> io::Result<Self> {
        Self::restore_within(Level::NEWEST, empty, from)
    }

    /// Like [`Content::restore`]. The error holds a [`LacksLevel`](super::LacksLevel) if the
    /// snapshot's level is above `supported`.
    pub fn restore_within(supported: Level, mut empty: S, from: &mut dyn Read) -> io::Result<Self> {
        let (mut format, mut level) = ([0], [BASE_LEVEL]);
        from.read_exact(&mut format)?;
        if format == [LEVEL_FORMAT] {
            from.read_exact(&mut level)?;
            Level::from(level[0]).check(supported)?;
            from.read_exact(&mut format)?;
        }
        let (mut buffer, mut succession) = (Vec::new(), Succession::default());
        let mut sessions = None;
        if format == [SESSIONS_FORMAT] {
            read_part(from, &mut buffer)?;
            let mut table: Sessions = postcard::from_bytes(&buffer).map_err(malformed)?;
            from.read_exact(&mut format)?;
            if format == [IDS_FORMAT] {
                table.timed = Some(Ids::read(from)?);
                from.read_exact(&mut format)?;
            }
            sessions = Some(Arc::new(table));
        }
        if format == [SUCCESSION_FORMAT] {
            read_part(from, &mut buffer)?;
            succession = postcard::from_bytes(&buffer).map_err(malformed)?;
            from.read_exact(&mut format)?;
        }
        if let ([SALTED_FORMAT], Some(timers)) = (format, empty.timers_mut()) {
            let mut salt = [0; 8];
            from.read_exact(&mut salt)?;
            timers.salt = Some(u64::from_le_bytes(salt));
            from.read_exact(&mut format)?;
        }
        if !matches!(format, [FORMAT | UPGRADED_FORMAT]) {
            return Err(malformed("the state was saved by a later version"));
        }
        read_part(from, &mut buffer)?;
        let (head, appendix) = postcard::take_from_bytes::<Head<'_>>(&buffer).map_err(malformed)?;
        let appendix = appendix.to_vec();
        let (items, timers) = (head.items, head.timers);
        let mut content = Self::new(empty);
        (content.version, content.refused) = (head.version, head.refused);
        content.succession = succession;
        content.sessions = sessions;
        content.level = level[0];
        content.fences = Fences::restore(head.fences);
        content.restore_clock(head.clock);
        for schema in &head.schemas {
            content.schemas.declare(schema);
        }
        content
            .state
            .reserve(usize::try_from(items).unwrap_or(usize::MAX));
        for _ in 0..items {
            read_part(from, &mut buffer)?;
            let item = Item::from_bytes(&buffer);
            if !item.is_some_and(|item| content.state.add(item)) {
                return Err(malformed("invalid item in snapshot"));
            }
        }
        for _ in 0..timers {
            read_part(from, &mut buffer)?;
            if !content.restore_timer(&buffer) {
                return Err(malformed("invalid timer in snapshot"));
            }
        }
        if !appendix.is_empty() {
            content.restore_appendix(&appendix, from)?;
        }
        if format == [UPGRADED_FORMAT] {
            content.restore_records(from)?;
        }
        Ok(content)
    }

    fn restore_records(&mut self, from: &mut dyn Read) -> io::Result<()> {
        let mut records = Vec::new();
        loop {
            let mut record = Vec::new();
            read_part(from, &mut record)?;
            if record.is_empty() {
                break;
            }
            records.push(record);
        }
        let is_valid = self.state.restore_records(&records);
        is_valid
            .then_some(())
            .ok_or_else(|| malformed("invalid record in snapshot"))
    }

    fn restore_appendix(&mut self, appendix: &[u8], from: &mut dyn Read) -> io::Result<()> {
        let mut buffer = Vec::new();
        let (appendix, remarks): (Appendix, _) =
            postcard::take_from_bytes(appendix).map_err(malformed)?;
        self.state.restore_remarks(remarks);
        if let Some(timers) = self.state.timers_mut() {
            timers.epoch = appendix.epoch;
        }
        for _ in 0..appendix.reports {
            read_part(from, &mut buffer)?;
            self.reports
                .add(postcard::from_bytes(&buffer).map_err(malformed)?);
        }
        self.reports.total = appendix.displaced;
        Ok(())
    }

    /// Returns a digest that is equal on all members that have applied the same commands.
    pub fn digest(&self) -> io::Result<Digest> {
        self.sized_digest().map(|(digest, _)| digest)
    }

    /// Returns the digest and the number of bytes that it covers.
    pub fn sized_digest(&self) -> io::Result<(Digest, u64)> {
        let head = self.head()?;
        let mut bytes = head.len();
        // Add up the items' hashes, so that the result does not depend on the iteration order,
        // which varies between replicas of an unordered collection.
        let mut sum = [0u64; 4];
        for (nth, item) in (0u64..).zip(self.state.items()) {
            bytes += item.bytes().len();
            let mut digest = Digest::hash(item.bytes());
            if S::IS_ORDERED {
                digest = digest.derive(nth.to_le_bytes());
            }
            for (sum, part) in sum.iter_mut().zip(digest.as_bytes().as_chunks().0) {
                *sum = sum.wrapping_add(u64::from_le_bytes(*part));
            }
        }
        let sum: Vec<u8> = sum.iter().flat_map(|part| part.to_le_bytes()).collect();
        let timers = self.state.timers().into_iter().flat_map(Timers::saved);
        let end = self.state.is_upgraded().then(Vec::new);
        let salt = self.salt().map(|salt| salt.to_le_bytes().to_vec());
        let parts = timers.chain(self.state.records()).chain(end).chain(salt);
        let mut ids = None;
        if let Some(timed) = self.timed_ids() {
            let mut hasher = blake3::Hasher::new();
            timed.queue().write(&mut hasher)?;
            bytes += hasher.count() as usize;
            ids = Some(hasher.finalize().as_bytes().to_vec());
        }
        let head = parts
            .chain(self.saved_succession()?)
            .chain(self.saved_sessions()?)
            .chain(ids)
            .chain(self.saved_level().map(Vec::from))
            .fold(Digest::hash(&head), |digest, part| {
                bytes += part.len();
                digest.derive(part)
            });
        Ok((head.derive(sum), bytes as u64))
    }
}

pub fn encode<O: Serialize>(command: &Command<'_, O>) -> Result<Vec<u8>, EncodeError> {
    // Compute the size first, to avoid reallocating the buffer while encoding.
    let len = postcard::experimental::serialized_size(command)?;
    postcard::to_extend(command, Vec::with_capacity(len))
}
