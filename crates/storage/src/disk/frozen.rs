//! [`Frozen`]: the groups of a store at one moment, and [`Export`], which encodes some of them for the
//! backup of another store. `assembly` reads that encoding.
//!
//! An export is a sequence of groups and files. A group is the byte [`GROUP`], its id, and then as
//! fields its record, its entries and its snapshot's chunks, each with its stored checksum. A file is
//! the byte [`FILE`], and as fields its directory, its name and its content. A table's file follows
//! its group, and is the byte [`TABLE`], the group's id, and as fields its name and its content. A field
//! begins with its length, as a little-endian `u64`.

use {
    super::{
        DiskStore,
        attachments::{Copying, Folder},
        copy::read_segment,
        database::{Database, Reader, guard},
        lock::failed,
        read,
        record::{self, GroupRecord, RecordKey, Space, put_bytes},
        shared::Shared,
    },
    crate::segments,
    mosaik_protocol::store::{GroupId, GroupState, StoreError},
    redb::ReadableTable,
    std::{
        collections::{BTreeMap, BTreeSet, VecDeque},
        fs, io,
        ops::Range,
        path::{Path, PathBuf},
        sync::Arc,
    },
};

pub(super) const GROUP: u8 = b'g';
pub(super) const FILE: u8 = b'f';
pub(super) const TABLE: u8 = b't';
/// How many records of a log or a snapshot are read to estimate its size.
const SAMPLES: u64 = 16;

/// The groups of a store at one moment. Writes go on, but the store reuses no freed pages meanwhile.
/// All methods block.
pub struct Frozen {
    reader: Reader,
    database: Arc<Database>,
    reopenings: u64,
    shared: Arc<Shared>,
    _copying: Copying,
}

/// A topic's file.
struct Listed {
    directory: String,
    name: String,
    bytes: u64,
}

/// Returns the indices of a log's entries, and the numbers of its snapshot's chunks.
pub(super) fn numbers(state: &GroupState) -> Option<[Range<u64>; 2]> {
    let entries = state.base.index.checked_add(1)?..state.last.index.checked_add(1)?;
    let chunks = record::installed_chunks(state);
    (entries.start <= entries.end).then_some([entries, 0..u64::from(chunks)])
}

/// Returns the entries of a directory with their names, or none if the directory is missing.
pub(super) fn entries(directory: &Path) -> Result<Vec<(String, PathBuf)>, StoreError> {
    let listed = match fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| failed(directory, "list", &error))?,
    };
    let named = |entry: fs::DirEntry| (entry.file_name().display().to_string(), entry.path());
    Ok(listed.into_iter().map(named).collect())
}

impl DiskStore {
    /// Returns the groups with every write that was acknowledged before the call. Blocks.
    #[doc(hidden)]
    pub fn freeze(&self) -> Result<Frozen, StoreError> {
        let shared = Arc::clone(self.shared());
        let copying = Copying::begin(&shared);
        // Read this before waiting, because a reopening can roll back applied commits.
        let reopenings = shared.reopenings();
        shared.pipeline.wait_applied()?;
        let database = shared.database()?;
        let frozen = Frozen {
            reader: guard(&shared.file, || database.read())?,
            database,
            reopenings,
            shared,
            _copying: copying,
        };
        frozen.checked(|| Ok(()))?;
        Ok(frozen)
    }
}

impl Frozen {
    /// Runs a read, and fails if a full disk has forced the file to be reopened, which may have
    /// overwritten the pages.
    fn checked<T>(&self, run: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
        let result = guard(&self.shared.file, run);
        if self.shared.reopenings() == self.reopenings {
            result
        } else {
            Err(self.shared.no_space())
        }
    }

    fn record(&self, group: GroupId) -> Result<GroupRecord, StoreError> {
        read::known(&self.database, &self.reader, group)
    }

    fn attachments(&self, group: GroupId) -> Result<(Folder, Vec<u128>), StoreError> {
        let ids = read::attachments(&self.database, &self.reader, group)?;
        Ok((Folder::new(self.shared.directory(), group), ids))
    }

    fn spaces(
        &self,
        group: GroupId,
        record: &GroupRecord,
    ) -> Result<[(Space, Range<u64>); 2], StoreError> {
        let [entries, chunks] = numbers(&record.state).ok_or_else(|| {
            let position = format!("table meta, group {group}");
            self.database
                .corrupt(position, "the log ends before its start")
        })?;
        Ok([(record.log, entries), (record.chunks, chunks)])
    }

    /// Verifies an entry or a chunk, and passes it to `take` as it is stored.
    fn with_stored<T>(
        &self,
        group: GroupId,
        key: RecordKey,
        take: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, StoreError> {
        let damaged = |what| self.database.corrupt_record(group, key, what);
        let value = self.reader.records.get(key);
        let value = value.map_err(self.database.error())?;
        let value = value.ok_or_else(|| damaged("the record is missing"))?;
        record::decode_chunk(key, value.value()).map_err(damaged)?;
        Ok(take(value.value()))
    }

    fn estimate(&self, group: GroupId, record: &GroupRecord) -> Result<u64, StoreError> {
        let (mut folder, ids) = self.attachments(group)?;
        let mut total = folder.bytes(&ids)?;
        for (Space(space), numbers) in self.spaces(group, record)? {
            let count = numbers.end - numbers.start;
            let (samples, mut bytes) = (count.min(SAMPLES), 0);
            for sample in 0..samples {
                let key = (space, numbers.start + sample * count / samples);
                bytes += self.with_stored(group, key, <[u8]>::len)? as u64;
            }
            total += (bytes * count).checked_div(samples).unwrap_or(0);
        }
        Ok(total)
    }

    /// Returns the groups that the store still serves, each with an estimate of its size in bytes,
    /// including its tables.
    pub fn groups(&self) -> Result<Vec<(GroupId, GroupState, u64)>, StoreError> {
        self.checked(|| {
            let mut all = Vec::new();
            for group in read::groups_in(&self.database, &self.reader)? {
                if self.shared.stopped(group).is_none() {
                    let record = self.record(group)?;
                    let bytes = self.estimate(group, &record)?;
                    all.push((group, record.state, bytes));
                }
            }
            Ok(all)
        })
    }

    fn topics_directory(&self) -> PathBuf {
        self.shared.directory().join(segments::DIRECTORY)
    }

    /// Lists the files that the topics have now, which are not frozen.
    fn files(&self) -> Result<Vec<(GroupId, Listed)>, StoreError> {
        let mut files = Vec::new();
        for (directory, path) in entries(&self.topics_directory())? {
            let Some(topic) = segments::topic_of(&directory) else {
                continue;
            };
            for (name, path) in entries(&path)? {
                if segments::is_file_name(&name) {
                    let metadata = path.metadata();
                    let metadata = metadata.map_err(|error| failed(&path, "find", &error))?;
                    let listed = Listed {
                        directory: directory.clone(),
                        name,
                        bytes: metadata.len(),
                    };
                    files.push((topic, listed));
                }
            }
        }
        Ok(files)
    }

    /// Returns the present size of each topic's files.
    pub fn topic_bytes(&self) -> Result<BTreeMap<GroupId, u64>, StoreError> {
        let mut sizes = BTreeMap::new();
        for (topic, file) in self.files()? {
            *sizes.entry(topic).or_default() += file.bytes;
        }
        Ok(sizes)
    }

    /// Begins to encode these groups with their tables, and the files of these topics. The latter
    /// have every item that the groups' snapshots list, if none has been removed since [`DiskStore::freeze`].
    pub fn export(
        self,
        groups: BTreeSet<GroupId>,
        topics: &BTreeSet<GroupId>,
    ) -> Result<Export, StoreError> {
        let files = self.files()?.into_iter();
        let files = files.filter_map(|(topic, file)| topics.contains(&topic).then_some(file));
        Ok(Export {
            files: files.collect(),
            frozen: self,
            groups,
            records: VecDeque::new(),
            tables: None,
            buffer: Vec::new(),
        })
    }
}

/// The encoding of some groups and files, for [`DiskStore::assemble`].
pub struct Export {
    frozen: Frozen,
    groups: BTreeSet<GroupId>,
    /// The remaining records of the current group.
    records: VecDeque<(GroupId, Space, Range<u64>)>,
    /// The remaining files of the current group's tables.
    tables: Option<(Folder, BTreeSet<u128>)>,
    files: Vec<Listed>,
    buffer: Vec<u8>,
}

impl Export {
    /// Encodes one more record or file. Returns `false` if none is left.
    fn advance(&mut self) -> Result<bool, StoreError> {
        let (frozen, out) = (&self.frozen, &mut self.buffer);
        if let Some((group, Space(space), numbers)) = self.records.front_mut() {
            match numbers.next() {
                Some(number) => frozen.checked(|| {
                    frozen.with_stored(*group, (*space, number), |stored| put_bytes(out, stored))
                })?,
                None => drop(self.records.pop_front()),
            }
        } else if let Some((folder, ids)) = &mut self.tables
            && let Some(id) = ids.pop_first()
        {
            let (name, content) = folder.read(id)?;
            out.push(TABLE);
            out.extend_from_slice(folder.group.as_bytes());
            put_bytes(out, name.as_bytes());
            put_bytes(out, &content);
        } else if let Some(group) = self.groups.pop_first() {
            let (folder, ids) = frozen.checked(|| frozen.attachments(group))?;
            self.tables = Some((folder, BTreeSet::from_iter(ids)));
            let record = frozen.checked(|| frozen.record(group))?;
            out.push(GROUP);
            out.extend_from_slice(group.as_bytes());
            put_bytes(out, record::encode_group(&group, &record, &mut Vec::new()));
            let spaces = frozen.spaces(group, &record)?;
            self.records
                .extend(spaces.map(|(space, numbers)| (group, space, numbers)));
        } else if let Some(file) = self.files.pop() {
            let path = frozen.topics_directory().join(&file.directory);
            let content = read_segment(&path.join(&file.name))?;
            out.push(FILE);
            for field in [file.directory.as_bytes(), file.name.as_bytes(), &content] {
                put_bytes(out, field);
            }
        } else {
            return Ok(false);
        }
        Ok(true)
    }

    /// Returns up to `max_bytes` more of the encoding, and nothing at its end. Blocks.
    pub fn next_page(&mut self, max_bytes: usize) -> Result<Vec<u8>, StoreError> {
        while self.buffer.len() < max_bytes && self.advance()? {}
        let rest = self.buffer.split_off(max_bytes.min(self.buffer.len()));
        Ok(core::mem::replace(&mut self.buffer, rest))
    }
}
