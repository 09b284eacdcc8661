//! [`Files`]: a topic's segments on one keeper's disk. Most methods block.
//!
//! The group's log makes an item durable at first. These files are written later, and synced before
//! that log is compacted.

use {
    bytes::Bytes,
    mosaik_storage::{
        create_private,
        segments::{self, SEAL_BYTES},
        sync_file,
    },
    mosaik_topics::state::{Appended, SHELF_POSITIONS, Segment},
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        fs::{self, File},
        io::{self, ErrorKind, IoSlice, Read, Seek, SeekFrom, Write},
        path::{Path, PathBuf},
        sync::OnceLock,
    },
};

/// The space that topics leave free. Without it, no command could commit, including one that
/// deletes items.
const HEADROOM_BYTES: u64 = 128 << 20;

/// Why a topic's files take no more items.
#[derive(Debug, thiserror::Error)]
pub(super) enum Trouble {
    #[error("less than 128 MiB of the disk are free")]
    LowSpace,
    #[error("writing items fails: {0}")]
    Failed(io::Error),
    #[error("writing items takes more than {0:?}")]
    Slow(core::time::Duration),
}

/// A segment is verified in parts of this size, because fresh memory for a whole one costs more
/// than the check.
const CHECKED_BYTES: usize = 96 << 10;

/// The number of directories to sync: the topic's, that of all topics, and the data directory.
const DIRECTORY_DEPTH: usize = 3;

/// Records that are not in their file yet. A shelf has one part.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Part {
    segment: u64,
    position: u64,
    records: Bytes,
}

impl Part {
    fn end(&self) -> u64 {
        self.position + self.records.len() as u64
    }
}

#[derive(Default)]
struct Writer {
    /// Whether writes have ended, because the directory may belong to another topic or log by now.
    is_closed: bool,
    unsynced: BTreeSet<u64>,
    /// How many directories, from the topic's upwards, have entries that may not be durable.
    unsynced_directories: usize,
}

pub(super) struct Files {
    directory: PathBuf,
    /// Consecutive records that are not in the files yet.
    unwritten: Mutex<VecDeque<Part>>,
    /// Whole shelves that have no file yet, by id.
    shelves: Mutex<BTreeMap<u64, Bytes>>,
    /// Held while writing. Lock it before `unwritten` and `shelves`.
    writer: Mutex<Writer>,
    /// Why the disk should get no further items.
    pub(super) trouble: Mutex<Option<Trouble>>,
    /// A failure that needs a restart, after which the items are written again from the log.
    pub(super) failure: OnceLock<String>,
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Writes small parts together, so that they do not take a system call each.
fn write_parts(file: &mut File, parts: &[Part]) -> io::Result<()> {
    let mut slices: Vec<_> = parts
        .iter()
        .map(|part| IoSlice::new(&part.records))
        .collect();
    let mut rest = &mut slices[..];
    IoSlice::advance_slices(&mut rest, 0);
    while !rest.is_empty() {
        match file.write_vectored(rest) {
            Ok(0) => return Err(ErrorKind::WriteZero.into()),
            Ok(len) => IoSlice::advance_slices(&mut rest, len),
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl Files {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            unwritten: Mutex::default(),
            shelves: Mutex::default(),
            // Sync all directories once, because an earlier process may have died just after
            // creating them.
            writer: Mutex::new(Writer {
                unsynced_directories: DIRECTORY_DEPTH,
                ..Writer::default()
            }),
            trouble: Mutex::default(),
            failure: OnceLock::new(),
        }
    }

    pub(super) fn directory(&self) -> &Path {
        &self.directory
    }

    pub(super) fn path(&self, segment: u64) -> PathBuf {
        self.directory.join(format!("{segment:020}"))
    }

    pub(super) fn close(&self) {
        self.writer.lock().is_closed = true;
    }

    /// Queues a command's records without blocking.
    pub(super) fn append_new(&self, appended: Appended) {
        let Appended {
            segment,
            position,
            records,
            mut value,
        } = appended;
        let part = Part {
            segment,
            position,
            records: records.into_boxed_slice().into(),
        };
        let position = part.end();
        self.append(part);
        if value.is_empty() {
            return;
        }
        // A value that may stay queued for long must not keep the log's whole entry alive.
        if self.trouble.lock().is_some() {
            value = Bytes::copy_from_slice(&value);
        }
        self.append(Part {
            segment,
            position,
            records: value,
        });
    }

    /// Queues records without blocking.
    pub(super) fn append(&self, part: Part) {
        if part.segment >= SHELF_POSITIONS {
            self.shelves.lock().insert(part.segment, part.records);
        } else {
            self.unwritten.lock().push_back(part);
        }
    }

    /// Returns the size of all queued records.
    pub(super) fn backlog_bytes(&self) -> u64 {
        let shelves: usize = self.shelves.lock().values().map(Bytes::len).sum();
        shelves as u64 + self.unwritten_bytes()
    }

    pub(super) fn is_unwritten_shelf(&self, id: u64) -> bool {
        self.shelves.lock().contains_key(&id)
    }

    /// Returns the size of the log's queued records.
    pub(super) fn unwritten_bytes(&self) -> u64 {
        let parts = self.unwritten.lock();
        parts
            .front()
            .zip(parts.back())
            .map_or(0, |(first, last)| last.end() - first.position)
    }

    /// Drops the queued records before `position`.
    pub(super) fn discard(&self, position: u64) {
        let _writer = self.writer.lock();
        self.unwritten
            .lock()
            .retain(|part| part.position >= position);
        self.shelves.lock().retain(|id, _| *id >= position);
    }

    fn open(&self, segment: u64, position: u64, writer: &mut Writer) -> io::Result<File> {
        let mut options = File::options();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        if !self.directory.is_dir() {
            create_private(&self.directory)?;
            writer.unsynced_directories = DIRECTORY_DEPTH;
        }
        let mut file = options
            .write(true)
            .create(true)
            .truncate(false)
            .open(self.path(segment))?;
        file.seek(SeekFrom::Start(position - segment))?;
        writer.unsynced.insert(segment);
        // Only a segment's first write creates its file.
        if position == segment {
            writer.unsynced_directories = writer.unsynced_directories.max(1);
        }
        Ok(file)
    }

    fn sync_file(&self, file: &File, path: &Path) -> io::Result<()> {
        let len = file.metadata()?.len();
        // Remember a failure, because a later sync could succeed although the data is lost.
        sync_file(file).inspect_err(|error| {
            self.failure
                .get_or_init(|| format!("a sync has failed ({error})"));
        })?;
        // The tests of power loss read this event, and discard all bytes that it has not reported.
        trace!("synced {len} bytes of {}", path.display());
        Ok(())
    }

    fn write_queued(&self, writer: &mut Writer) -> io::Result<()> {
        if writer.is_closed {
            return Err(io::Error::other("the topic has been dropped or moved"));
        }
        let parts: Vec<_> = self.unwritten.lock().iter().cloned().collect();
        for run in parts.chunk_by(|a, b| a.segment == b.segment) {
            let mut file = self.open(run[0].segment, run[0].position, writer)?;
            write_parts(&mut file, run)?;
            // Truncate the file, because a restored backup may have later records and a seal from
            // another history.
            let len = file.stream_position()?;
            if file.metadata()?.len() > len {
                file.set_len(len)?;
            }
            let mut unwritten = self.unwritten.lock();
            unwritten.drain(..run.len());
            // An idle topic keeps no buffer.
            unwritten.shrink_to(0);
        }
        let shelves = self.shelves.lock().clone();
        for (id, records) in shelves {
            let mut file = self.open(id, id, writer)?;
            file.write_all(&records)?;
            file.set_len(records.len() as u64)?;
            self.shelves.lock().remove(&id);
        }
        self.failure
            .get()
            .cloned()
            .map_or(Ok(()), |why| Err(io::Error::other(why)))
    }

    /// Writes the queued records. After a failure, they stay queued and `trouble` has the cause.
    pub(super) fn flush(&self) {
        let mut writer = self.writer.lock();
        if writer.is_closed {
            return;
        }
        let failure = self.write_queued(&mut writer).err().map(Trouble::Failed);
        drop(writer);
        let trouble = failure.or_else(|| self.low_space());
        *self.trouble.lock() = trouble;
    }

    pub(super) fn trouble_text(&self) -> Option<String> {
        self.trouble.lock().as_ref().map(ToString::to_string)
    }

    fn low_space(&self) -> Option<Trouble> {
        (mosaik_peers::util::space::free_bytes(&self.directory)? < HEADROOM_BYTES)
            .then_some(Trouble::LowSpace)
    }

    /// Updates `trouble` from the free space, unless it has another cause. Does not wait for a
    /// running write.
    pub(super) fn measure(&self) {
        let (low, mut trouble) = (self.low_space(), self.trouble.lock());
        if matches!(*trouble, None | Some(Trouble::LowSpace)) {
            *trouble = low;
        }
    }

    /// Makes all records durable.
    pub(super) fn sync(&self) -> io::Result<()> {
        let mut writer = self.writer.lock();
        self.write_queued(&mut writer)?;
        self.sync_written(&mut writer)
    }

    /// Like [`Self::sync`], but returns the records before `end` that cannot be written, so that a
    /// shared log can keep them in its snapshot.
    pub(super) fn sync_or_return(&self, end: u64) -> io::Result<Vec<Part>> {
        let mut writer = self.writer.lock();
        // The next flush reports the cause.
        let is_written = self.write_queued(&mut writer).is_ok();
        if let Some(why) = self.failure.get() {
            return Err(io::Error::other(why.clone()));
        }
        self.sync_written(&mut writer)?;
        if is_written {
            return Ok(Vec::new());
        }
        let mut tail = Vec::from(self.unwritten.lock().clone());
        tail.retain(|part| part.position < end);
        tail.extend(self.shelves.lock().iter().map(|(id, records)| Part {
            segment: *id,
            position: *id,
            records: records.clone(),
        }));
        Ok(tail)
    }

    fn sync_written(&self, writer: &mut Writer) -> io::Result<()> {
        let files = writer.unsynced.iter().map(|segment| self.path(*segment));
        let directories = self
            .directory
            .ancestors()
            .take(if cfg!(unix) && files.len() > 0 {
                writer.unsynced_directories
            } else {
                0
            });
        for path in files
            .chain(directories.map(PathBuf::from))
            .collect::<Vec<_>>()
        {
            // Windows syncs only files that are open for writing.
            if let Some(file) =
                unless_missing(File::options().read(true).write(cfg!(windows)).open(&path))?
            {
                self.sync_file(&file, &path)?;
            }
        }
        if !core::mem::take(&mut writer.unsynced).is_empty() {
            writer.unsynced_directories = 0;
        }
        Ok(())
    }

    /// Returns the part of a range that is still queued, which is always its end. Does not block.
    pub(super) fn queued(&self, from: u64, len: usize) -> Vec<u8> {
        if from >= SHELF_POSITIONS {
            let shelves = self.shelves.lock();
            let shelf = shelves.range(..=from).next_back();
            let bytes =
                shelf.and_then(|(id, records)| records.get((from - id) as usize..)?.get(..len));
            return bytes.unwrap_or_default().to_vec();
        }
        let (parts, end, mut bytes) = (self.unwritten.lock(), from + len as u64, Vec::new());
        for part in parts
            .range(parts.partition_point(|part| part.end() <= from)..)
            .take_while(|part| part.position < end)
        {
            let range = from.saturating_sub(part.position) as usize
                ..(end.min(part.end()) - part.position) as usize;
            bytes.extend_from_slice(&part.records[range]);
        }
        bytes
    }

    fn read_file(&self, segment: u64, from: u64, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        if len > 0 {
            let mut file = File::open(self.path(segment))?;
            file.seek(SeekFrom::Start(from - segment))?;
            file.read_exact(&mut bytes)?;
        }
        Ok(bytes)
    }

    /// Returns bytes of a segment without verifying them.
    pub(super) fn read(&self, segment: u64, from: u64, len: usize) -> io::Result<Vec<u8>> {
        let queued = self.queued(from, len);
        let mut bytes = self.read_file(segment, from, len - queued.len())?;
        bytes.extend(queued);
        Ok(bytes)
    }

    /// Returns a whole segment if it is intact.
    pub(super) fn read_whole(&self, segment: &Segment) -> Option<Vec<u8>> {
        let read = self.read(segment.id(), segment.id(), segment.len());
        let read = read.inspect_err(|error| debug!(%error, "a topic's segment cannot be read"));
        read.ok()
            .filter(|bytes| segments::verify(bytes) == (segment.len(), segment.checksum))
    }

    pub(super) fn is_intact(&self, segment: &Segment) -> bool {
        let (mut at, mut checksum, mut step) = (segment.id(), 0, CHECKED_BYTES);
        while let left @ 1.. = (segment.end.position - at) as usize {
            let bytes = match self.read(segment.id(), at, left.min(step)) {
                Ok(bytes) => bytes,
                Err(error) => {
                    debug!(%error, "a topic's segment cannot be read");
                    return false;
                }
            };
            match segments::intact(&bytes, checksum).last() {
                Some((len, next)) => (at, checksum) = (at + len as u64, next),
                // The next record may be longer than the part.
                None if step < left => step *= 4,
                None => return false,
            }
        }
        checksum == segment.checksum
    }

    pub(super) fn is_sealed(&self, segment: &Segment) -> bool {
        self.read_file(segment.id(), segment.end.position, SEAL_BYTES)
            .is_ok_and(|seal| seal == segments::seal(segment.checksum))
    }

    /// Seals a complete segment that has been verified. The seal itself need not be durable.
    pub(super) fn seal(&self, segment: &Segment) -> io::Result<()> {
        let mut writer = self.writer.lock();
        self.write_queued(&mut writer)?;
        let path = self.path(segment.id());
        let mut file = File::options().write(true).open(&path)?;
        self.sync_file(&file, &path)?;
        file.seek(SeekFrom::Start(segment.len() as u64))?;
        file.write_all(&segments::seal(segment.checksum))?;
        file.set_len((segment.len() + SEAL_BYTES) as u64)
    }

    /// Durably overwrites the start of a segment.
    pub(super) fn replace(&self, segment: u64, bytes: &[u8]) -> io::Result<()> {
        let mut writer = self.writer.lock();
        self.write_queued(&mut writer)?;
        self.open(segment, segment, &mut writer)?.write_all(bytes)?;
        drop(writer);
        self.sync()
    }

    /// Returns the length of each segment's file.
    pub(super) fn list(&self) -> io::Result<BTreeMap<u64, u64>> {
        let mut lengths = BTreeMap::new();
        for entry in unless_missing(fs::read_dir(&self.directory))?
            .into_iter()
            .flatten()
        {
            let entry = entry?;
            if let Ok(segment) = entry.file_name().to_string_lossy().parse() {
                lengths.insert(segment, entry.metadata()?.len());
            }
        }
        Ok(lengths)
    }

    /// Removes a file if `is_unused` holds while nothing is being written.
    pub(super) fn remove(&self, segment: u64, is_unused: impl Fn() -> bool) -> io::Result<()> {
        let writer = self.writer.lock();
        if !writer.is_closed && is_unused() {
            unless_missing(fs::remove_file(self.path(segment)))?;
        }
        Ok(())
    }
}
