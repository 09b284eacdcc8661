//! The write-ahead journal: two files of fixed size that are used alternately.
//!
//! Overwriting part of a file whose size does not change is the cheapest write to make durable. A
//! file is reused only after the tables hold all its commits durably.

use {
    super::{
        OpenError,
        database::corrupt,
        frame::{self, FrameBuilder, StoreId},
        medium::{Medium, medium_error},
        pipeline::Frame,
    },
    core::ops::Range,
    mosaik_protocol::store::StoreError,
    std::{io, sync::Arc},
};

/// A new file is filled in writes of this size. Linux caches a file in units as large as the writes
/// that created them, up to 2 MiB, and every later write and fsync walks through a whole unit.
const FILL_BYTES: usize = 32 << 10;

/// A signal can cut a write short, but only between pages, which have at least this size.
const PAGE_BYTES: u64 = 4 << 10;

#[derive(Debug)]
struct JournalFile {
    medium: Arc<dyn Medium>,
    name: String,
    len: u64,
    /// The sequence number of the file's last commit, or 0 if none of its commits is needed.
    last: u64,
    /// The part that may have other bytes than zeros.
    written: Range<u64>,
}

impl JournalFile {
    fn new((medium, name): (Arc<dyn Medium>, String)) -> Self {
        Self {
            medium,
            name,
            len: 0,
            last: 0,
            written: 0..u64::MAX,
        }
    }

    /// Returns a function that converts the error of `operation`.
    fn error(&self, operation: &'static str) -> impl Fn(io::Error) -> StoreError {
        move |error| medium_error(&self.name, operation, &error)
    }

    fn read_all(&mut self, capacity: u64) -> Result<Vec<u8>, StoreError> {
        self.len = self.medium.len().map_err(self.error("read"))?;
        if self.len < capacity {
            let what = format!("truncated to {} bytes, expected {capacity}", self.len);
            return Err(corrupt(&self.name, format!("byte {}", self.len), what));
        }
        let mut content = vec![0; self.len as usize];
        let read = self.medium.read(0, &mut content);
        read.map_err(self.error("read"))?;
        Ok(content)
    }

    fn fill(&mut self, len: u64) -> Result<(), StoreError> {
        self.extend_to(len)?;
        self.zero(0..len)
    }

    fn zero(&self, range: Range<u64>) -> Result<(), StoreError> {
        if range.is_empty() {
            return Ok(());
        }
        let zeros = vec![0; FILL_BYTES];
        for position in range.clone().step_by(FILL_BYTES) {
            let piece = &zeros[..FILL_BYTES.min((range.end - position) as usize)];
            self.medium
                .write(position, piece)
                .map_err(self.error("write"))?;
        }
        self.sync()
    }

    /// Writes a frame, whose `pieces` fill `range`.
    fn write<'p>(
        &mut self,
        range: Range<u64>,
        mut pieces: impl Iterator<Item = &'p [u8]>,
    ) -> Result<(), StoreError> {
        self.extend_to(range.end)?;
        self.written = self.written.start.min(range.start)..self.written.end.max(range.end);
        let write = |at, piece| self.medium.write(at, piece).map_err(self.error("write"));
        // Write the header's page last. A killed process then leaves no header without its body,
        // which would count as damage.
        let first = pieces.next().expect("a frame has a header");
        let in_page = (PAGE_BYTES - range.start % PAGE_BYTES) as usize;
        let (first, rest) = first.split_at(in_page.min(first.len()));
        let mut at = range.start + first.len() as u64;
        for piece in Some(rest)
            .filter(|rest| !rest.is_empty())
            .into_iter()
            .chain(pieces)
        {
            write(at, piece)?;
            at += piece.len() as u64;
        }
        write(range.start, first)?;
        self.sync()
    }

    fn extend_to(&mut self, len: u64) -> Result<(), StoreError> {
        if len > self.len {
            self.medium.set_len(len).map_err(self.error("resize"))?;
            self.len = len;
        }
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        self.medium.sync().map_err(self.error("fsync"))
    }
}

#[derive(Debug)]
pub(super) struct Journal {
    id: StoreId,
    files: [JournalFile; 2],
    active: usize,
    position: u64,
    /// Where the last frame that this process has written starts.
    last_position: u64,
    next: u64,
    capacity: u64,
    /// Where opening found a damaged frame that no intact one follows.
    pub(super) damaged_tail: Option<StoreError>,
}

impl Journal {
    pub(super) fn initialize(
        media: &[(Arc<dyn Medium>, String); 2],
        capacity: u64,
    ) -> Result<(), StoreError> {
        for medium in media {
            // Fill the file with zeros to allocate its disk space before any commit needs it.
            JournalFile::new(medium.clone()).fill(capacity)?;
        }
        Ok(())
    }

    /// Opens the journal and returns the commits to replay: those numbered above `applied`.
    pub(super) fn open(
        media: [(Arc<dyn Medium>, String); 2],
        id: StoreId,
        capacity: u64,
        applied: u64,
    ) -> Result<(Self, Vec<Frame>), OpenError> {
        let mut files = media.map(JournalFile::new);
        let mut contents = Vec::new();
        for file in &mut files {
            contents.push(file.read_all(capacity)?);
        }
        let mut frames = Vec::new();
        for (number, content) in contents.iter().enumerate() {
            let found = frame::find_all(&id, content);
            frames.extend(
                found
                    .into_iter()
                    .map(|frame| (frame.sequence, number, frame)),
            );
        }
        frames.sort_by_key(|&(sequence, ..)| sequence);
        let last = frames.last().map_or(0, |&(sequence, ..)| sequence);
        // The file and offset just past the last frame seen so far.
        let (mut active, mut position) = (0, 0);
        let mut next = applied + 1;
        let mut replay = Vec::new();
        for (sequence, number, frame) in frames {
            if sequence > next {
                let what = format!("commit {next} is damaged, but later commit {last} is intact");
                let file = &files[active].name;
                return Err(corrupt(file, format!("byte {position}"), what).into());
            }
            let end = frame.end as u64;
            (active, position) = (number, end);
            files[number].last = sequence;
            if sequence == next {
                let batches = frame::decode_batches(frame.body).map_err(|what| {
                    corrupt(&files[number].name, format!("byte {}", frame.offset), what)
                })?;
                replay.push(Frame {
                    sequence,
                    batches,
                    bytes: 0,
                });
                next += 1;
            }
        }
        // The next frame follows the last one, or begins the other file. Frames that the tables
        // have but the journal lacks are damage too, and there may have been more after them.
        let damaged_tail = [(active, position), (1 - active, 0)]
            .into_iter()
            .find(|&(number, at)| {
                last < applied || frame::is_damaged(&id, &contents[number], at as usize, next)
            })
            .map(|(number, at)| {
                let what = format!("commit {} is damaged or incomplete", last + 1);
                corrupt(&files[number].name, format!("byte {at}"), what)
            });
        Ok((
            Self {
                id,
                files,
                active,
                position,
                last_position: 0,
                next,
                capacity,
                damaged_tail,
            },
            replay,
        ))
    }

    /// Returns the sequence number up to which the tables must be durable before a frame of
    /// `len` bytes is written. If the frame fits in the active file, this is 0. Otherwise the
    /// frame overwrites the inactive file, so this is the last commit in that file.
    pub(super) fn must_be_applied(&self, len: u64) -> u64 {
        match self.next_position(len) {
            (number, _) if number == self.active => 0,
            (other, _) => self.files[other].last,
        }
    }

    /// Returns the combined size that the two files would have after writing `len` more bytes.
    pub(super) fn size_with(&self, len: u64) -> u64 {
        let (number, position) = self.next_position(len);
        let other = self.files[1 - number].len;
        other + self.files[number].len.max(position + len)
    }

    /// Returns the file number and offset at which to write a frame of `len` bytes.
    fn next_position(&self, len: u64) -> (usize, u64) {
        if self.position == 0 || self.position + len <= self.capacity {
            (self.active, self.position)
        } else {
            (1 - self.active, 0)
        }
    }

    /// Returns the sequence number of the last commit.
    pub(super) const fn last(&self) -> u64 {
        self.next - 1
    }

    /// Returns the sequence number of the last commit in the inactive file. Checkpointing up to
    /// that commit early avoids a wait when the journal switches to that file and overwrites it.
    pub(super) fn idle_file_last(&self) -> u64 {
        self.files[1 - self.active].last
    }

    /// Returns the size of one file.
    pub(super) const fn capacity(&self) -> u64 {
        self.capacity
    }

    /// Returns whether a checkpoint that starts later might not end before the files are switched.
    pub(super) const fn is_nearly_full(&self) -> bool {
        self.position >= self.capacity - self.capacity / 4
    }

    /// Writes a frame, makes it durable, and returns its sequence number. [`StoreError::NoSpace`]
    /// leaves the journal unchanged. After any other error, the file must not be used again.
    pub(super) fn append(&mut self, frame: &mut FrameBuilder) -> Result<u64, StoreError> {
        let (sequence, len) = (self.next, frame.len());
        let (number, position) = self.next_position(len);
        self.files[number].write(position..position + len, frame.finish(&self.id, sequence))?;
        self.files[number].last = sequence;
        (self.active, self.position) = (number, position + len);
        self.next += 1;
        self.last_position = position;
        Ok(sequence)
    }

    /// Overwrites everything but the frame that has just been appended. The tables must hold all commits durably.
    pub(super) fn wipe(&mut self) -> Result<(), StoreError> {
        for (number, file) in self.files.iter_mut().enumerate() {
            let kept = if number == self.active {
                self.last_position..self.position
            } else {
                0..0
            };
            file.zero(file.written.start..kept.start)?;
            file.zero(kept.end..file.written.end.min(file.len))?;
            file.written = kept;
        }
        Ok(())
    }
}
