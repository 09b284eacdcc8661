//! The journal format: one checksummed frame per commit.
//!
//! A frame is written only after the previous one is durable. A crash can therefore tear only the
//! last frame, which was never acknowledged. A missing frame before an intact one means corruption.
//! The checksum includes the store's id, so that neither a payload nor another store's journal can
//! be mistaken for a frame of this store.

use {
    super::record::{CHECKSUM_LEN, Reader, checksum, put_bytes},
    bytes::{BufMut, Bytes},
    core::mem,
    mosaik_protocol::store::{
        Chunk, Entry, GroupId, Incarnation, Position, SnapshotMeta, WriteBatch,
    },
};

/// Frame alignment in bytes. Recovery only has to scan offsets that are multiples of it.
pub(super) const ALIGNMENT: usize = 64;
const MAGIC: [u8; 8] = *b"mosaikJ1";
pub(super) const HEADER_LEN: usize = CHECKSUM_LEN + MAGIC.len() + 8 + 8;

/// A random id, chosen when a store is created.
pub(super) type StoreId = [u8; 16];

/// Spare bytes before a frame that is being built. With the checksum's place, they fit a store's id.
const SPARE_LEN: usize = size_of::<StoreId>() - CHECKSUM_LEN;

/// Data of this size is written from its own buffer. Less is copied, which saves system calls.
const SHARED_BYTES: usize = 64 << 10;

#[derive(Debug)]
pub(super) struct FrameBuilder {
    /// The spare bytes, the header, and the body without the `shared` parts.
    bytes: Vec<u8>,
    /// Large parts of the body, each with the position in `bytes` that it precedes.
    shared: Vec<(usize, Bytes)>,
    shared_len: usize,
}

impl FrameBuilder {
    pub(super) fn new() -> Self {
        Self {
            bytes: vec![0; SPARE_LEN + HEADER_LEN],
            shared: Vec::new(),
            shared_len: 0,
        }
    }

    pub(super) fn clear(&mut self) {
        self.bytes.truncate(SPARE_LEN + HEADER_LEN);
        self.shared.clear();
        self.shared_len = 0;
    }

    fn body_len(&self) -> usize {
        self.bytes.len() + self.shared_len - SPARE_LEN - HEADER_LEN
    }

    /// The size of the frame in the journal.
    pub(super) fn len(&self) -> u64 {
        (HEADER_LEN + self.body_len()).next_multiple_of(ALIGNMENT) as u64
    }

    fn put_data(&mut self, data: &Bytes) {
        if data.len() < SHARED_BYTES {
            return put_bytes(&mut self.bytes, data);
        }
        self.bytes.put_u64_le(data.len() as u64);
        self.shared.push((self.bytes.len(), data.clone()));
        self.shared_len += data.len();
    }

    /// Returns the content in order, from this position of `bytes` on.
    fn pieces(&self, mut from: usize) -> impl Iterator<Item = &[u8]> {
        let shared = self.shared.iter().map(|(at, data)| (*at, &data[..]));
        shared
            .chain([(self.bytes.len(), &[][..])])
            .flat_map(move |(at, data)| [&self.bytes[mem::replace(&mut from, at)..at], data])
            .filter(|piece| !piece.is_empty())
    }

    /// Completes the frame and pads it to [`ALIGNMENT`]. The first piece has the whole header.
    pub(super) fn finish(&mut self, id: &StoreId, sequence: u64) -> impl Iterator<Item = &[u8]> {
        let body_len = self.body_len();
        let padding = self.len() as usize - HEADER_LEN - body_len;
        let header = &mut self.bytes[SPARE_LEN..];
        header[8..16].copy_from_slice(&MAGIC);
        header[16..24].copy_from_slice(&(body_len as u64).to_le_bytes());
        header[24..32].copy_from_slice(&sequence.to_le_bytes());
        // Equal to `checksum`, but blake3 uses its widest vectors only on input in one piece.
        self.bytes[..id.len()].copy_from_slice(id);
        let mut hasher = blake3::Hasher::new();
        for piece in self.pieces(0) {
            hasher.update(piece);
        }
        let sum = hasher.finalize();
        self.bytes[SPARE_LEN..id.len()].copy_from_slice(&sum.as_bytes()[..CHECKSUM_LEN]);
        self.bytes.put_bytes(0, padding);
        self.pieces(SPARE_LEN)
    }
}

/// An intact frame in a journal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Found<'f> {
    pub(super) sequence: u64,
    pub(super) offset: usize,
    /// The offset at which the next frame begins.
    pub(super) end: usize,
    pub(super) body: &'f [u8],
}

pub(super) fn find_all<'f>(id: &StoreId, file: &'f [u8]) -> Vec<Found<'f>> {
    let mut found = Vec::new();
    let mut offset = 0;
    while offset + HEADER_LEN <= file.len() {
        match find(id, file, offset) {
            Some(frame) => {
                offset = frame.end;
                found.push(frame);
            }
            None => offset += ALIGNMENT,
        }
    }
    found
}

/// Returns whether the remains of the frame numbered `sequence` begin at `offset`, given that this
/// frame is not intact. Any other bytes are zeros, or left over from the file's previous use.
pub(super) fn is_damaged(id: &StoreId, file: &[u8], offset: usize, sequence: u64) -> bool {
    let Some(header) = file.get(offset..offset + HEADER_LEN) else {
        return false;
    };
    let sequence = sequence.to_le_bytes();
    if header[8..16] == MAGIC && header[24..] == sequence {
        return true;
    }
    // If the damage hit the fields that identify the frame, the checksum still does.
    let mut mended = file[offset..].to_vec();
    mended[8..16].copy_from_slice(&MAGIC);
    mended[24..HEADER_LEN].copy_from_slice(&sequence);
    find(id, &mended, 0).is_some()
}

fn find<'f>(id: &StoreId, file: &'f [u8], offset: usize) -> Option<Found<'f>> {
    let frame = &file[offset..];
    if frame[8..16] != MAGIC {
        return None;
    }
    let number = |range: core::ops::Range<usize>| {
        u64::from_le_bytes(frame[range].try_into().expect("a range of eight bytes"))
    };
    let len = usize::try_from(number(16..24))
        .ok()?
        .checked_add(HEADER_LEN)?;
    let frame = frame.get(..len)?;
    let whole = checksum(id, &frame[CHECKSUM_LEN..]) == frame[..CHECKSUM_LEN];
    let end = offset + len.next_multiple_of(ALIGNMENT);
    let body = &frame[HEADER_LEN..];
    whole.then(|| Found {
        sequence: number(24..32),
        offset,
        end,
        body,
    })
}

const REMOVE: u8 = 1;
const CREATE: u8 = 1 << 1;
const HARD_STATE: u8 = 1 << 2;
const INSTALL: u8 = 1 << 3;
const TRUNCATE: u8 = 1 << 4;
const COMPACT: u8 = 1 << 5;

impl FrameBuilder {
    pub(super) fn push(&mut self, batch: &WriteBatch) {
        self.bytes.extend_from_slice(batch.group.as_bytes());
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        self.bytes.push(
            flag(batch.remove, REMOVE)
                | flag(batch.create.is_some(), CREATE)
                | flag(batch.hard_state.is_some(), HARD_STATE)
                | flag(batch.install.is_some(), INSTALL)
                | flag(batch.truncate_from.is_some(), TRUNCATE)
                | flag(batch.compact_through.is_some(), COMPACT),
        );
        if let Some(Incarnation(incarnation)) = batch.create {
            self.bytes.extend_from_slice(&incarnation.to_le_bytes());
        }
        if let Some(hard_state) = &batch.hard_state {
            put_bytes(&mut self.bytes, hard_state);
        }
        self.bytes.put_u32_le(batch.stage.len() as u32);
        for chunk in &batch.stage {
            self.bytes.extend_from_slice(&chunk.number.to_le_bytes());
            self.put_data(&chunk.data);
        }
        if let Some(SnapshotMeta { last, chunks, meta }) = &batch.install {
            self.bytes.extend_from_slice(&last.index.to_le_bytes());
            self.bytes.extend_from_slice(&last.term.to_le_bytes());
            self.bytes.extend_from_slice(&chunks.to_le_bytes());
            put_bytes(&mut self.bytes, meta);
        }
        if let Some(from) = batch.truncate_from {
            self.bytes.extend_from_slice(&from.to_le_bytes());
        }
        self.bytes.put_u32_le(batch.append.len() as u32);
        for entry in &batch.append {
            self.bytes.extend_from_slice(&entry.index.to_le_bytes());
            self.bytes.extend_from_slice(&entry.term.to_le_bytes());
            self.put_data(&entry.payload);
        }
        if let Some(through) = batch.compact_through {
            self.bytes.extend_from_slice(&through.to_le_bytes());
        }
    }
}

pub(super) fn decode_batches(body: &[u8]) -> Result<Vec<WriteBatch>, &'static str> {
    let mut reader = Reader::new(body);
    let mut batches = Vec::new();
    while !reader.is_empty() {
        batches.push(decode_batch(&mut reader)?);
    }
    Ok(batches)
}

fn decode_batch(reader: &mut Reader<'_>) -> Result<WriteBatch, &'static str> {
    let mut batch = WriteBatch::new(GroupId::from_bytes(reader.array()?));
    let [flags] = reader.array()?;
    batch.remove = flags & REMOVE != 0;
    if flags & CREATE != 0 {
        batch.create = Some(Incarnation(reader.u64()?));
    }
    if flags & HARD_STATE != 0 {
        batch.hard_state = Some(reader.bytes()?);
    }
    for _ in 0..reader.u32()? {
        batch.stage.push(Chunk {
            number: reader.u32()?,
            data: reader.bytes()?,
        });
    }
    if flags & INSTALL != 0 {
        let last: Position = reader.position()?;
        let (chunks, meta): (u32, Bytes) = (reader.u32()?, reader.bytes()?);
        batch.install = Some(SnapshotMeta { last, chunks, meta });
    }
    if flags & TRUNCATE != 0 {
        batch.truncate_from = Some(reader.u64()?);
    }
    for _ in 0..reader.u32()? {
        let Position { index, term } = reader.position()?;
        batch.append.push(Entry {
            index,
            term,
            payload: reader.bytes()?,
        });
    }
    if flags & COMPACT != 0 {
        batch.compact_through = Some(reader.u64()?);
    }
    Ok(batch)
}

#[test]
fn shared_data_gives_the_same_frame_as_copied_data() {
    let (id, mut frame) = ([7; 16], FrameBuilder::new());
    let lengths = [0, 5, SHARED_BYTES - 1, SHARED_BYTES, 3 * SHARED_BYTES + 1];
    for (first, second) in lengths.into_iter().flat_map(|a| lengths.map(|b| (a, b))) {
        let data = |len| -> Bytes { (0..len).map(|at| (at % 251) as u8).collect() };
        let mut batch = WriteBatch::new(GroupId::from_bytes([1; 32])).stage(0, data(first));
        batch.append.push(Entry {
            index: 1,
            term: 1,
            payload: data(second),
        });
        frame.clear();
        frame.push(&batch);
        frame.push(&batch);
        let len = frame.len();
        let file = frame.finish(&id, 9).collect::<Vec<_>>().concat();
        let [found] = find_all(&id, &file)[..] else {
            panic!("one frame was written")
        };
        assert_eq!((found.end, file.len() as u64), (file.len(), len));
        assert_eq!(decode_batches(found.body), Ok(vec![batch.clone(), batch]));
    }
}
