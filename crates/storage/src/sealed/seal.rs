//! [`Seal`]: turns batches into sealed ones and back, and remembers what this process has written.

use {
    super::{
        Cipher, CipherError, MARKER,
        header::{Header, Id, Run, take_id},
        is_sealed,
    },
    bytes::{Buf, Bytes},
    core::{
        fmt,
        sync::atomic::{AtomicU64, Ordering},
    },
    mosaik_protocol::{
        consensus::{HardState, Lineage},
        store::{
            Chunk, Entry, GroupId, GroupState, Invalid, LogStore, Position, SnapshotMeta,
            StoreError, WriteBatch,
        },
    },
    std::{
        collections::HashMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
    },
};

pub(super) struct Seal {
    cipher: Arc<dyn Cipher>,
    /// Marks the headers that this process writes.
    writer: Id,
    /// The version of the last header that this process has written, for any group.
    version: AtomicU64,
    ledgers: Mutex<HashMap<GroupId, Ledger>>,
    /// The random id of each group's latest staged snapshot, which its chunks are tied to.
    staging: Mutex<HashMap<GroupId, Id>>,
}

/// What this process has written to a group.
#[derive(Clone)]
pub(super) struct Ledger {
    pub(super) header: Arc<Header>,
    /// The version of the latest header that this process has queued.
    written: Option<u64>,
    /// Whether the header must be written with the next change.
    is_dirty: bool,
    /// The index with which the latest run continues.
    next_entry: u64,
    next_snapshot: u64,
    /// The log reaches at least this index, and has no higher term.
    reached: Position,
    /// The id that the chunks of the installed snapshot are tied to.
    pub(super) snapshot: Option<Id>,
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
pub(super) struct Loaded {
    pub(super) state: GroupState,
    pub(super) header: Option<Header>,
    /// The snapshot's number, and the id that its chunks are tied to.
    pub(super) snapshot: Option<(u64, Id)>,
}

fn context(record: Record, group: GroupId, id: &Id, numbers: [u64; 4]) -> [u8; 81] {
    let mut context = [record as u8; 81];
    context[1..33].copy_from_slice(group.as_bytes());
    context[33..49].copy_from_slice(id);
    for (place, number) in context[49..].as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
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

pub(super) fn refused(
    group: GroupId,
    record: impl fmt::Display,
    why: impl fmt::Display,
) -> StoreError {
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
        self.is_dirty = true;
        Arc::make_mut(&mut self.header)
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
    pub(super) fn new(cipher: Arc<dyn Cipher>) -> Self {
        Self {
            writer: cipher.random(),
            cipher,
            version: AtomicU64::new(0),
            ledgers: Mutex::default(),
            staging: Mutex::default(),
        }
    }

    /// Continues a stored group in a new run, and returns its state.
    pub(super) fn resume(&self, group: GroupId, loaded: Loaded) -> GroupState {
        let (state, mut header) = (loaded.state, loaded.header.unwrap_or_default());
        let number = loaded.snapshot.map(|(number, _)| number);
        header.prune((state.base.index, state.last.index), number);
        let ledger = self.new_ledger(header, state.last, loaded.snapshot);
        lock(&self.ledgers).insert(group, ledger);
        state
    }

    /// Starts the ledger of a group whose log ends at `last`, with a run of its own.
    fn new_ledger(&self, header: Header, last: Position, snapshot: Option<(u64, Id)>) -> Ledger {
        let mut ledger = Ledger {
            lineage: lineage_of(header.hard_state.as_ref()),
            written: (header.writer == self.writer).then_some(header.version),
            is_dirty: true,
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

    pub(super) fn ledger(&self, group: GroupId) -> Result<Ledger, StoreError> {
        let reason = Invalid::UnknownGroup;
        let ledger = lock(&self.ledgers).get(&group).cloned();
        ledger.ok_or(StoreError::Invalid { group, reason })
    }

    /// Returns the sealed batch, and the group's ledger after it.
    pub(super) fn seal(
        &self,
        plain: &WriteBatch,
    ) -> Result<(WriteBatch, Option<Ledger>), StoreError> {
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
        if ledger.is_dirty && (changes_state || plain.install.is_some()) {
            let version = self.version.fetch_add(1, Ordering::Relaxed) + 1;
            ledger.header_mut().version = version;
            let sealed = seal(header_context(group), &ledger.header.encode())?;
            batch = batch.hard_state([&[MARKER], &*sealed].concat());
            // An installation on its own may fail, so the next batch writes the header again.
            (ledger.written, ledger.is_dirty) = (Some(version), !changes_state);
        }
        Ok((batch, Some(ledger)))
    }

    fn staged(&self, group: GroupId) -> Id {
        lock(&self.staging).get(&group).copied().unwrap_or_default()
    }

    pub(super) fn note_queued(&self, batch: &WriteBatch, ledger: Option<Ledger>) {
        if let Some(ledger) = ledger {
            lock(&self.ledgers).insert(batch.group, ledger);
        } else if batch.remove {
            lock(&self.ledgers).remove(&batch.group);
            lock(&self.staging).remove(&batch.group);
        }
    }

    pub(super) fn load(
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
        // The start of the log is not authenticated, but the snapshot that must cover it is.
        if state.base.index > state.snapshot.as_ref().map_or(0, |it| it.last.index) {
            return Err(refused(group, "first entries", "the records are missing"));
        }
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

    pub(super) fn open_chunk(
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
    pub(super) fn open_entries(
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
    pub(super) fn check_not_rolled_back(
        &self,
        group: GroupId,
        found: Option<&Loaded>,
    ) -> Result<(), StoreError> {
        let header = found.and_then(|found| found.header.as_ref());
        let is_own = header.is_some_and(|header| header.writer == self.writer);
        let written = lock(&self.ledgers)
            .get(&group)
            .and_then(|it| Some((it.written?, it.reached)));
        // Without a write, either the group is new to this process, or this process has removed it.
        let is_current = written.map_or(!is_own, |(version, reached)| {
            is_own
                && header.is_some_and(|header| header.version >= version)
                && found.is_some_and(|found| found.state.last.index >= reached.index)
        });
        is_current
            .then_some(())
            .ok_or_else(|| refused(group, "all records", "the disk was rolled back"))
    }
}
