//! Streams snapshots to and from the node's store in chunks. Both directions may block.
//!
//! Chunks stay in the staging area until the driver installs them atomically with their metadata.
//! A snapshot is the list of the files that it needs, if there are any, a header, and the state.

use {
    super::super::cursor::Cursor,
    bytes::{Buf, Bytes, BytesMut},
    mosaik_primitives::Digest,
    mosaik_storage::{LogStore, StoreError, WriteBatch, tables},
    std::io::{self, Read, Write},
};

/// The chunk size, which bounds the memory used to write or read a snapshot.
///
/// The sizes of the store's pages are powers of two. With its key and checksum, a chunk of a full
/// MiB would occupy a page of 2 MiB.
pub(crate) const CHUNK_BYTES: usize = (1 << 20) - 256;

const VERSION: u8 = 1;
const HEADER_BYTES: usize = 17;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Saved {
    pub(crate) chunks: u32,
    pub(crate) bytes: u64,
}

/// Writes a snapshot to a group's staging area.
///
/// There must be only one writer per group at a time.
#[derive(Debug)]
pub(crate) struct ChunkWriter<'s, S> {
    store: &'s mut S,
    group: Digest,
    next: u32,
    bytes: u64,
    buffer: BytesMut,
    failed: Option<StoreError>,
}

impl<'s, S: LogStore> ChunkWriter<'s, S> {
    /// Starts a snapshot that covers the commands up to `position`.
    pub(crate) fn new(store: &'s mut S, group: Digest, position: Cursor) -> Self {
        let mut buffer = BytesMut::with_capacity(CHUNK_BYTES.min(4 << 10));
        buffer.extend_from_slice(&[VERSION]);
        buffer.extend_from_slice(&u64::from(position.term()).to_le_bytes());
        buffer.extend_from_slice(&u64::from(position.index()).to_le_bytes());
        Self {
            store,
            group,
            next: 0,
            bytes: 0,
            buffer,
            failed: None,
        }
    }

    /// Lists the files that the snapshot needs. Must be called before the state is written.
    pub(crate) fn attach(&mut self, ids: &[u128]) -> io::Result<()> {
        assert!(self.next == 0 && self.buffer.len() == HEADER_BYTES);
        if ids.is_empty() {
            // Earlier releases can read a snapshot without a list.
            return Ok(());
        }
        let list = tables::encode_list(ids)?;
        let header = self.buffer.split();
        self.write_all(&list)?;
        self.write_all(&header)
    }

    /// Stages the last chunk. On success, the snapshot is complete.
    pub(crate) fn finish(mut self) -> Result<Saved, StoreError> {
        if let Some(error) = self.failed.take() {
            // The state machine may have ignored an earlier write error.
            return Err(error);
        }
        if !self.buffer.is_empty() {
            self.stage()?;
        }
        Ok(Saved {
            chunks: self.next,
            bytes: self.bytes,
        })
    }

    /// Returns the store error that made a write fail, if any.
    pub(crate) fn failure(&self) -> Option<StoreError> {
        self.failed.clone()
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        let data = self.buffer.split().freeze();
        let bytes = data.len() as u64;
        let batch = WriteBatch::new(self.group).stage(self.next, data);
        self.store.write(batch)?;
        self.next += 1;
        self.bytes += bytes;
        Ok(())
    }
}

impl<S: LogStore> Write for ChunkWriter<'_, S> {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if let Some(error) = &self.failed {
            return Err(io::Error::other(error.clone()));
        }
        if self.buffer.is_empty() {
            // The state has filled a chunk, so it is likely to fill the next one too.
            self.buffer.reserve(CHUNK_BYTES);
        }
        let taken = data.len().min(CHUNK_BYTES - self.buffer.len());
        self.buffer.extend_from_slice(&data[..taken]);
        if self.buffer.len() == CHUNK_BYTES
            && let Err(error) = self.stage()
        {
            self.failed = Some(error.clone());
            return Err(io::Error::other(error));
        }
        Ok(taken)
    }

    /// Does nothing. A snapshot is usable only when complete, so `finish` writes the last chunk.
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Reads a group's installed snapshot.
#[derive(Debug)]
pub(crate) struct ChunkReader<'s, S> {
    store: &'s mut S,
    group: Digest,
    next: u32,
    chunks: u32,
    chunk: Bytes,
}

impl<'s, S: LogStore> ChunkReader<'s, S> {
    /// Opens a snapshot, and returns the reader and the last command that it covers.
    pub(crate) fn new(store: &'s mut S, group: Digest, chunks: u32) -> io::Result<(Self, Cursor)> {
        let mut this = Self {
            store,
            group,
            next: 0,
            chunks,
            chunk: Bytes::new(),
        };
        let invalid = |what| io::Error::new(io::ErrorKind::InvalidData, what);
        (_, this.chunk) = tables::read_list(|| this.next_chunk(), invalid)?;
        let mut header = [0; HEADER_BYTES];
        this.read_exact(&mut header)?;
        if header[0] != VERSION {
            let what = format!("unsupported snapshot format version {}", header[0]);
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        let mut numbers = &header[1..];
        let position = Cursor::new(numbers.get_u64_le().into(), numbers.get_u64_le().into());
        Ok((this, position))
    }

    fn next_chunk(&mut self) -> io::Result<Option<Bytes>> {
        if self.next == self.chunks {
            return Ok(None);
        }
        let chunk = self.store.chunk(self.group, self.next);
        let chunk = chunk.map_err(io::Error::other)?.ok_or_else(|| {
            let what = format!("chunk {} of the stored snapshot is missing", self.next);
            io::Error::new(io::ErrorKind::InvalidData, what)
        })?;
        self.next += 1;
        Ok(Some(chunk))
    }
}

impl<S: LogStore> Read for ChunkReader<'_, S> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.chunk.is_empty()
            && let Some(chunk) = self.next_chunk()?
        {
            self.chunk = chunk;
        }
        let taken = out.len().min(self.chunk.len());
        out[..taken].copy_from_slice(&self.chunk.split_to(taken));
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_storage::{Incarnation, MemoryStore, Position, SnapshotMeta},
    };

    fn group() -> Digest {
        Digest::hash(b"group")
    }

    fn install(store: &mut MemoryStore, chunks: u32) -> Result<(), StoreError> {
        store.write(WriteBatch::new(group()).install(SnapshotMeta {
            last: Position { index: 7, term: 1 },
            chunks,
            meta: Bytes::new(),
        }))
    }

    #[test]
    fn snapshots_of_any_size_round_trip() {
        let position = Cursor::new(3.into(), 70.into());
        let sizes = [0, 1, CHUNK_BYTES - HEADER_BYTES, CHUNK_BYTES, 3_333_333];
        for (size, chunks) in sizes.into_iter().zip([1, 1, 1, 2, 4]) {
            let mut store = MemoryStore::default();
            store.open(group(), Incarnation(1)).expect("opened");
            let state: Vec<u8> = (0..size).map(|n| (n % 251) as u8).collect();
            let mut writer = ChunkWriter::new(&mut store, group(), position);
            for piece in state.chunks(77_777) {
                writer.write_all(piece).expect("written");
            }
            let saved = writer.finish().expect("finished");
            assert_eq!((saved.chunks, saved.bytes), (chunks, (size + 17) as u64));
            install(&mut store, saved.chunks).expect("installed");
            let (mut reader, at) = ChunkReader::new(&mut store, group(), chunks).expect("a header");
            let mut read = Vec::new();
            reader.read_to_end(&mut read).expect("read");
            assert!(read == state && at == position, "{size}");
        }
    }

    #[test]
    fn only_a_snapshot_with_files_begins_with_their_list() {
        let position = Cursor::new(3.into(), 70.into());
        for (count, chunks) in [(0, 1), (2, 1), (70_000, 2)] {
            let ids: Vec<u128> = (0..count).collect();
            let mut store = MemoryStore::default();
            store.open(group(), Incarnation(1)).expect("opened");
            let mut writer = ChunkWriter::new(&mut store, group(), position);
            writer.attach(&ids).expect("listed");
            writer.write_all(b"state").expect("written");
            assert_eq!(writer.finish().expect("finished").chunks, chunks);
            install(&mut store, chunks).expect("installed");
            let mut stored = (0..chunks).map(|number| store.chunk(group(), number).expect("read"));
            let first = stored.next().flatten().expect("a chunk");
            assert_eq!(first[0] == VERSION, ids.is_empty());
            let mut stored = [first].into_iter().chain(stored.flatten());
            let (listed, _) = tables::read_list(|| Ok(stored.next()), drop).expect("a list");
            assert!(listed == ids, "{count}");
            let (mut reader, at) = ChunkReader::new(&mut store, group(), chunks).expect("a header");
            let mut read = Vec::new();
            reader.read_to_end(&mut read).expect("read");
            assert_eq!((&read[..], at), (&b"state"[..], position));
        }
    }

    #[test]
    fn store_failure_fails_the_snapshot_write() {
        // The store rejects chunks for an unknown group.
        let mut store = MemoryStore::default();
        let mut writer = ChunkWriter::new(&mut store, group(), Cursor::zero());
        let data = vec![0; 2 * CHUNK_BYTES];
        assert!(writer.write_all(&data).is_err());
        assert!(writer.write(&data[..1]).is_err() && writer.failure().is_some());
        assert!(writer.finish().is_err());
    }

    #[test]
    fn missing_chunks_fail_the_snapshot_read() {
        let mut store = MemoryStore::default();
        store.open(group(), Incarnation(1)).expect("opened");
        assert!(ChunkReader::new(&mut store, group(), 0).is_err());
        let mut writer = ChunkWriter::new(&mut store, group(), Cursor::zero());
        writer.write_all(&[1; 100]).expect("written");
        let chunks = writer.finish().expect("finished").chunks;
        install(&mut store, chunks).expect("installed");
        let (mut reader, _) = ChunkReader::new(&mut store, group(), chunks + 1).expect("a header");
        assert!(reader.read_to_end(&mut Vec::new()).is_err());
    }
}
