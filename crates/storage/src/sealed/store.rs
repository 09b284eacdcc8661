//! [`Sealed`]: the [`LogStore`] that seals what it writes and opens what it reads.

use {
    super::{
        Cipher, CipherError, MARKER,
        header::{Header, Id, Run, take_id},
        is_sealed,
    },
    bytes::{Buf, Bytes},
    core::{fmt, ops::RangeInclusive, task::Waker},
    mosaik_protocol::{
        consensus::{HardState, Lineage},
        store::{
            Chunk, Completion, Entry, GroupId, GroupState, Incarnation, Invalid, LogStore,
            Position, SnapshotMeta, StoreError, SubmitError, Token, WriteBatch,
        },
    },
    std::{
        collections::HashMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
    },
};

/// Bytes of a log that [`Sealed::verify`] reads at a time.
const VERIFY_BYTES: usize = 8 << 20;

/// A store whose records are encrypted and authenticated, if it has a [`Cipher`].
///
/// A group must be [opened](LogStore::open) before its log is read or written. The store assumes
/// that a batch that changes the log or the hard state succeeds once it is queued; if one fails,
/// the caller must stop writing to the group. Clones share their knowledge of the groups.
#[derive(Clone)]
pub struct Sealed<S> {
    inner: S,
    seal: Option<Arc<Seal>>,
}

struct Seal {
    cipher: Arc<dyn Cipher>,
    /// Marks the headers that this process writes.
    writer: Id,
    ledgers: Mutex<HashMap<GroupId, Ledger>>,
    /// The random id of each group's latest staged snapshot, which its chunks are tied to.
    staging: Mutex<HashMap<GroupId, Id>>,
}

/// What this process has written to a group.
#[derive(Clone)]
struct Ledger {
    header: Arc<Header>,
    /// The version of the latest header that was queued with a change of the log or hard state.
    written: u64,
    /// The index with which the latest run continues.
    next_entry: u64,
    next_snapshot: u64,
    /// The log reaches at least this index, and has no higher term.
    reached: Position,
    /// The id that the chunks of the installed snapshot are tied to.
    snapshot: Option<Id>,
    lineage: Option<Lineage>,
}

#[derive(Clone, Copy)]
enum Record {
    Header,
    Entry,
    Snapshot,
    Chunk,
}

/// A group's state with its header and snapshot opened.
struct Loaded {
    state: GroupState,
    header: Option<Header>,
    /// The snapshot's number, and the id that its chunks are tied to.
    snapshot: Option<(u64, Id)>,
}

fn context(record: Record, group: GroupId, id: &Id, numbers: [u64; 4]) -> [u8; 81] {
    let mut context = [record as u8; 81];
    context[1..33].copy_from_slice(group.as_bytes());
    context[33..49].copy_from_slice(id);
    for (place, number) in context[49..].chunks_exact_mut(8).zip(numbers) {
        place.copy_from_slice(&number.to_le_bytes());
    }
    context
}

fn header_context(group: GroupId) -> [u8; 81] {
    context(Record::Header, group, &Id::default(), [0; 4])
}

fn entry_context(group: GroupId, run: &Id, entry: &Entry) -> [u8; 81] {
    context(Record::Entry, group, run, [entry.index, entry.term, 0, 0])
}

fn snapshot_context(group: GroupId, run: &Id, number: u64, meta: &SnapshotMeta) -> [u8; 81] {
    let numbers = [meta.last.index, meta.last.term, meta.chunks.into(), number];
    context(Record::Snapshot, group, run, numbers)
}

fn chunk_context(group: GroupId, snapshot: &Id, number: u32) -> [u8; 81] {
    context(Record::Chunk, group, snapshot, [number.into(), 0, 0, 0])
}

fn refused(group: GroupId, record: impl fmt::Display, why: impl fmt::Display) -> StoreError {
    StoreError::Corrupt {
        file: "the encrypted store".to_owned(),
        position: format!("group {group}, {record}"),
        what: why.to_string(),
    }
}

/// The maps are valid after any panic, because each change is one insertion or removal.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn lineage_of(hard_state: Option<&Bytes>) -> Option<Lineage> {
    let decoded = HardState::decode(hard_state?.clone());
    decoded.ok().map(|hard_state| hard_state.lineage)
}

impl Ledger {
    fn header_mut(&mut self) -> &mut Header {
        let header = Arc::make_mut(&mut self.header);
        header.version += 1;
        header
    }

    fn start_run(&mut self, id: Id, first_entry: u64) {
        let first_snapshot = self.next_snapshot;
        self.next_entry = first_entry;
        self.header_mut().runs.push(Run {
            id,
            first_entry,
            first_snapshot,
        });
    }

    fn run(&self) -> &Id {
        &self.header.runs.last().expect("a ledger has a run").id
    }
}

impl Seal {
    /// Starts the ledger of a group whose log ends at `last`, with a run of its own.
    fn new_ledger(&self, header: Header, last: Position, snapshot: Option<(u64, Id)>) -> Ledger {
        let mut ledger = Ledger {
            lineage: lineage_of(header.hard_state.as_ref()),
            written: header.version,
            header: Arc::new(Header {
                writer: self.writer,
                ..header
            }),
            next_entry: 0,
            next_snapshot: snapshot.map_or(0, |(number, _)| number + 1),
            snapshot: snapshot.map(|(_, id)| id),
            reached: last,
        };
        ledger.start_run(self.cipher.random(), last.index + 1);
        ledger
    }

    fn ledger(&self, group: GroupId) -> Result<Ledger, StoreError> {
        let reason = Invalid::UnknownGroup;
        let ledger = lock(&self.ledgers).get(&group).cloned();
        ledger.ok_or(StoreError::Invalid { group, reason })
    }

    /// Returns the sealed batch, and the group's ledger after it.
    fn seal(&self, plain: &WriteBatch) -> Result<(WriteBatch, Option<Ledger>), StoreError> {
        let group = plain.group;
        let seal = |context: [u8; 81], plaintext: &[u8]| {
            let sealed = self.cipher.seal(&context, plaintext);
            sealed.map_err(|why| StoreError::Stopped {
                reason: format!("a record cannot be encrypted: {why}"),
            })
        };
        let mut batch = WriteBatch {
            remove: plain.remove,
            create: plain.create,
            truncate_from: plain.truncate_from,
            compact_through: plain.compact_through,
            ..WriteBatch::new(group)
        };
        for &Chunk { number, ref data } in &plain.stage {
            if number == 0 {
                lock(&self.staging).insert(group, self.cipher.random());
            }
            let context = chunk_context(group, &self.staged(group), number);
            batch = batch.stage(number, seal(context, data)?);
        }
        let changes_log = plain.truncate_from.is_some() || !plain.append.is_empty();
        let changes_state = changes_log || plain.hard_state.is_some();
        let mut ledger = match plain.create {
            Some(_) => self.new_ledger(Header::default(), Position::default(), None),
            None if changes_state || plain.install.is_some() => self.ledger(group)?,
            None => return Ok((batch, None)),
        };
        if let Some(hard_state) = &plain.hard_state {
            ledger.header_mut().hard_state = Some(hard_state.clone());
            let lineage = lineage_of(Some(hard_state));
            if core::mem::replace(&mut ledger.lineage, lineage) != lineage {
                ledger.start_run(self.cipher.random(), ledger.next_entry);
            }
        }
        if let Some(snapshot) = &plain.install {
            let number = ledger.next_snapshot;
            ledger.next_snapshot += 1;
            // Installing empties a log that is behind the snapshot.
            if snapshot.last.index >= ledger.reached.index
                || snapshot.last.term > ledger.reached.term
            {
                ledger.reached = snapshot.last;
            }
            let id = *ledger.snapshot.insert(self.staged(group));
            let context = snapshot_context(group, ledger.run(), number, snapshot);
            let sealed = seal(context, &[&id, &*snapshot.meta].concat())?;
            batch = batch.install(SnapshotMeta {
                meta: [&number.to_le_bytes(), &*sealed].concat().into(),
                ..*snapshot
            });
        }
        if let Some(from) = plain.truncate_from.filter(|from| *from < ledger.next_entry) {
            ledger.start_run(self.cipher.random(), from);
            ledger.reached.index = ledger.reached.index.min(from.saturating_sub(1));
        }
        for entry in &plain.append {
            if entry.index != ledger.next_entry {
                ledger.start_run(self.cipher.random(), entry.index);
            }
            (ledger.reached, ledger.next_entry) = (entry.position(), entry.index + 1);
            let payload = seal(entry_context(group, ledger.run(), entry), &entry.payload)?;
            batch.append.push(Entry { payload, ..*entry });
        }
        if ledger.header.version != ledger.written && (changes_state || plain.install.is_some()) {
            let sealed = seal(header_context(group), &ledger.header.encode())?;
            batch = batch.hard_state([&[MARKER], &*sealed].concat());
            // An installation on its own may fail, so the next batch writes the header again.
            if changes_state {
                ledger.written = ledger.header.version;
            }
        }
        Ok((batch, Some(ledger)))
    }

    fn staged(&self, group: GroupId) -> Id {
        lock(&self.staging).get(&group).copied().unwrap_or_default()
    }

    fn note_queued(&self, batch: &WriteBatch, ledger: Option<Ledger>) {
        if let Some(ledger) = ledger {
            lock(&self.ledgers).insert(batch.group, ledger);
        } else if batch.remove {
            lock(&self.ledgers).remove(&batch.group);
            lock(&self.staging).remove(&batch.group);
        }
    }

    fn load(
        &self,
        store: &mut impl LogStore,
        group: GroupId,
    ) -> Result<Option<Loaded>, StoreError> {
        let Some(mut state) = store.load(group)? else {
            return Ok(None);
        };
        let header = match state.hard_state.take() {
            Some(sealed) if is_sealed(&sealed) => {
                let opened = self.cipher.open(&header_context(group), &sealed[1..]);
                let header = opened.map_err(|why| refused(group, "hard state", why))?;
                let header = Header::decode(header);
                Some(header.ok_or_else(|| refused(group, "hard state", "unknown format"))?)
            }
            Some(_) => return Err(refused(group, "hard state", "the record is not encrypted")),
            None if state.last.index == 0 && state.snapshot.is_none() => None,
            None => return Err(refused(group, "hard state", "the record is missing")),
        };
        let mut snapshot = None;
        if let Some(header) = &header {
            state.hard_state.clone_from(&header.hard_state);
            if let Some(meta) = &mut state.snapshot {
                let opened = self.open_snapshot(group, header, meta);
                snapshot = Some(opened.map_err(|why| refused(group, "snapshot", why))?);
            }
        }
        Ok(Some(Loaded {
            state,
            header,
            snapshot,
        }))
    }

    /// Decrypts `snapshot.meta` in place.
    fn open_snapshot(
        &self,
        group: GroupId,
        header: &Header,
        snapshot: &mut SnapshotMeta,
    ) -> Result<(u64, Id), CipherError> {
        const REFUSED: CipherError = CipherError::NotAuthentic;
        let number = snapshot.meta.try_get_u64_le().map_err(|_| REFUSED)?;
        let run = header.run_of_snapshot(number).ok_or(REFUSED)?;
        let context = snapshot_context(group, run, number, snapshot);
        snapshot.meta = self.cipher.open(&context, &snapshot.meta)?;
        Ok((number, take_id(&mut snapshot.meta).ok_or(REFUSED)?))
    }

    fn open_chunk(
        &self,
        group: GroupId,
        snapshot: Option<Id>,
        number: u32,
        sealed: &[u8],
    ) -> Result<Bytes, StoreError> {
        let context = snapshot.map(|id| chunk_context(group, &id, number));
        context
            .map_or(Err(CipherError::NotAuthentic), |it| {
                self.cipher.open(&it, sealed)
            })
            .map_err(|why| refused(group, format_args!("chunk {number}"), why))
    }

    /// Decrypts entries. Stops before one that a later run has replaced, which a read sees if it
    /// overtakes that write.
    fn open_entries(
        &self,
        group: GroupId,
        header: &Header,
        sealed: Vec<Entry>,
    ) -> Result<Vec<Entry>, StoreError> {
        let mut entries: Vec<Entry> = Vec::with_capacity(sealed.len());
        for entry in sealed {
            let refuse = |why| refused(group, format_args!("entry {}", entry.index), why);
            if entries
                .last()
                .is_some_and(|last| last.index + 1 != entry.index)
            {
                return Err(refuse(CipherError::NotAuthentic));
            }
            let open = |run| {
                self.cipher
                    .open(&entry_context(group, run, &entry), &entry.payload)
            };
            let mut opened = header.writers_of(entry.index).map(open);
            match opened.next().unwrap_or(Err(CipherError::NotAuthentic)) {
                Ok(payload) => entries.push(Entry { payload, ..entry }),
                Err(_) if opened.any(|earlier| earlier.is_ok()) => break,
                Err(why) => return Err(refuse(why)),
            }
        }
        Ok(entries)
    }

    /// Fails if the disk no longer holds what this process has written to a group.
    fn check_not_rolled_back(
        &self,
        group: GroupId,
        found: Option<&Loaded>,
    ) -> Result<(), StoreError> {
        let header = found.and_then(|found| found.header.as_ref());
        let is_own = header.is_some_and(|header| header.writer == self.writer);
        let is_current = match lock(&self.ledgers).get(&group) {
            // Either the group is new to this process, or this process has removed it.
            None => !is_own,
            Some(ledger) => {
                let is_untouched = ledger.written < ledger.header.version && !is_own;
                header.map_or(0, |header| header.version) >= ledger.written
                    && (is_own || is_untouched)
                    && found.is_some_and(|found| found.state.last.index >= ledger.reached.index)
            }
        };
        is_current
            .then_some(())
            .ok_or_else(|| refused(group, "all records", "the disk was rolled back"))
    }
}

impl<S> Sealed<S> {
    /// Wraps `inner`. Without a cipher, all operations pass through unchanged.
    pub fn new(inner: S, cipher: Option<Arc<dyn Cipher>>) -> Self {
        let seal = cipher.map(|cipher| {
            Arc::new(Seal {
                writer: cipher.random(),
                cipher,
                ledgers: Mutex::default(),
                staging: Mutex::default(),
            })
        });
        Self { inner, seal }
    }

    /// Returns the store that holds the sealed records.
    pub const fn inner(&self) -> &S {
        &self.inner
    }

    /// Replaces the handle to the inner store.
    #[must_use]
    pub fn map(self, change: impl FnOnce(S) -> S) -> Self {
        Self {
            inner: change(self.inner),
            seal: self.seal,
        }
    }
}

impl<S: LogStore> Sealed<S> {
    /// Authenticates every record of every group. No group may be written meanwhile.
    pub fn verify(&mut self) -> Result<(), StoreError> {
        let Some(seal) = self.seal.clone() else {
            return Ok(());
        };
        for group in self.inner.groups()? {
            let Some(Loaded {
                state,
                header,
                snapshot,
            }) = seal.load(&mut self.inner, group)?
            else {
                continue;
            };
            let header = header.unwrap_or_default();
            let mut next = state.base.index + 1;
            while next <= state.last.index {
                let sealed = self
                    .inner
                    .entries(group, next..=state.last.index, VERIFY_BYTES)?;
                let entries = seal.open_entries(group, &header, sealed)?;
                if entries.first().is_none_or(|first| first.index != next) {
                    let why = CipherError::NotAuthentic;
                    return Err(refused(group, format_args!("entry {next}"), why));
                }
                next += entries.len() as u64;
            }
            for number in 0..state.snapshot.map_or(0, |snapshot| snapshot.chunks) {
                let missing = || {
                    refused(
                        group,
                        format_args!("chunk {number}"),
                        "the record is missing",
                    )
                };
                let sealed = self.inner.chunk(group, number)?.ok_or_else(missing)?;
                seal.open_chunk(group, snapshot.map(|(_, id)| id), number, &sealed)?;
            }
        }
        Ok(())
    }
}

impl<S: LogStore> LogStore for Sealed<S> {
    fn is_durable(&self) -> bool {
        self.inner.is_durable()
    }

    fn groups(&mut self) -> Result<Vec<GroupId>, StoreError> {
        self.inner.groups()
    }

    fn submit(&mut self, plain: WriteBatch) -> Result<Token, SubmitError> {
        let Some(seal) = &self.seal else {
            return self.inner.submit(plain);
        };
        let reason = match seal.seal(&plain) {
            Ok((sealed, ledger)) => match self.inner.submit(sealed) {
                Ok(token) => {
                    seal.note_queued(&plain, ledger);
                    return Ok(token);
                }
                Err(SubmitError::Refused { reason, .. }) => reason,
                Err(_) => return Err(SubmitError::Full(Box::new(plain))),
            },
            Err(reason) => reason,
        };
        let batch = Box::new(plain);
        Err(SubmitError::Refused { batch, reason })
    }

    fn completed(&mut self, out: &mut Vec<Completion>) {
        self.inner.completed(out);
    }

    fn wake_on_completion(&mut self, waker: &Waker) {
        self.inner.wake_on_completion(waker);
    }

    fn write(&mut self, plain: WriteBatch) -> Result<(), StoreError> {
        let Some(seal) = &self.seal else {
            return self.inner.write(plain);
        };
        let (sealed, ledger) = seal.seal(&plain)?;
        self.inner.write(sealed)?;
        seal.note_queued(&plain, ledger);
        Ok(())
    }

    fn load(&mut self, group: GroupId) -> Result<Option<GroupState>, StoreError> {
        match &self.seal {
            Some(seal) => Ok(seal.load(&mut self.inner, group)?.map(|found| found.state)),
            None => self.inner.load(group),
        }
    }

    fn entries(
        &mut self,
        group: GroupId,
        range: RangeInclusive<u64>,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let entries = self.inner.entries(group, range, max_bytes)?;
        match &self.seal {
            // The header is taken after the read, so that it knows the run of every entry.
            Some(seal) => seal.open_entries(group, &seal.ledger(group)?.header, entries),
            None => Ok(entries),
        }
    }

    fn chunk(&mut self, group: GroupId, number: u32) -> Result<Option<Bytes>, StoreError> {
        let chunk = self.inner.chunk(group, number)?;
        let (Some(seal), Some(sealed)) = (&self.seal, &chunk) else {
            return Ok(chunk);
        };
        let snapshot = seal.ledger(group)?.snapshot;
        seal.open_chunk(group, snapshot, number, sealed).map(Some)
    }

    /// Also fails if this process has used the group before, and the disk was rolled back since.
    fn open(&mut self, group: GroupId, fresh: Incarnation) -> Result<GroupState, StoreError> {
        let Some(seal) = self.seal.clone() else {
            return self.inner.open(group, fresh);
        };
        let found = seal.load(&mut self.inner, group)?;
        seal.check_not_rolled_back(group, found.as_ref())?;
        let Some(Loaded {
            state,
            header,
            snapshot,
        }) = found
        else {
            self.write(WriteBatch::new(group).create(fresh))?;
            return Ok(GroupState::new(fresh));
        };
        let mut header = header.unwrap_or_default();
        let number = snapshot.map(|(number, _)| number);
        header.prune((state.base.index, state.last.index), number);
        let ledger = seal.new_ledger(header, state.last, snapshot);
        lock(&seal.ledgers).insert(group, ledger);
        Ok(state)
    }
}

impl<S: fmt::Debug> fmt::Debug for Sealed<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed")
            .field("inner", &self.inner)
            .field("has_cipher", &self.seal.is_some())
            .finish()
    }
}
