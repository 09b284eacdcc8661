//! Writes one backup from the [exports](super::Export) of several stores. These come from other
//! machines, so every length, name and record is checked.

use {
    super::{
        DiskStore,
        attachments::Awaited,
        copy::{BackUp, Copy, write_private},
        database::corrupt,
        frozen::{FILE, GROUP, TABLE, numbers},
        lock::{failed, sync_directory},
        record::{self, GroupRecord, Space},
    },
    crate::{BackUpError, create_private, segments, tables},
    bytes::Bytes,
    mosaik_protocol::store::{GroupId, StoreError, StoreLimits},
    std::{
        collections::BTreeSet,
        io::{self, Read},
        path::{Path, PathBuf},
    },
};

const SOURCE: &str = "the data from another server";
/// No record is larger than the batch that has written it, apart from its header.
const MAX_FIELD_BYTES: u64 = StoreLimits::DEFAULT.batch_bytes as u64 + 1_024;

/// What [`DiskStore::assemble`] puts into a backup.
pub struct Parts<'a> {
    /// The exports, one after the other. An error cancels the backup.
    pub exports: &'a mut dyn Read,
    /// The groups that the exports must have, each once.
    pub groups: BTreeSet<GroupId>,
    /// Turns the hard state of any store's member into one for the backup.
    pub adopt: &'a dyn Fn(Bytes) -> io::Result<Bytes>,
    /// The files that are copied from this store's directory, if they exist.
    pub copied: &'a [&'a str],
    /// Further files, with their content.
    pub written: &'a [(&'a str, Vec<u8>)],
}

fn invalid(what: &str) -> StoreError {
    corrupt(SOURCE, "an export", what)
}

fn unreadable(error: &io::Error) -> StoreError {
    failed(Path::new(SOURCE), "read", error)
}

impl Parts<'_> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], StoreError> {
        let mut bytes = [0; N];
        let read = self.exports.read_exact(&mut bytes);
        read.map(|()| bytes).map_err(|error| unreadable(&error))
    }

    /// Allocates as the bytes arrive, instead of trusting the length.
    fn up_to(&mut self, len: u64) -> Result<Vec<u8>, StoreError> {
        let mut bytes = Vec::new();
        let read = (&mut *self.exports).take(len).read_to_end(&mut bytes);
        read.map(|_| bytes).map_err(|error| unreadable(&error))
    }

    fn field(&mut self) -> Result<Vec<u8>, StoreError> {
        let len = u64::from_le_bytes(self.array()?);
        if len > MAX_FIELD_BYTES {
            return Err(invalid("a field is too long"));
        }
        let bytes = self.up_to(len)?;
        let is_whole = bytes.len() as u64 == len;
        is_whole
            .then_some(bytes)
            .ok_or_else(|| invalid("a field is cut short"))
    }

    fn name(&mut self, is_valid: impl Fn(&str) -> bool) -> Result<String, StoreError> {
        let name = String::from_utf8(self.field()?).ok();
        name.filter(|name| is_valid(name))
            .ok_or_else(|| invalid("a name is not that of a topic's file"))
    }

    /// Moves an entry or a chunk to another space, and returns its body. An entry is stored like a
    /// chunk that begins with the term.
    fn take_record(
        &mut self,
        copy: &mut Copy,
        (Space(from), Space(to)): (Space, Space),
        number: u64,
    ) -> Result<Bytes, StoreError> {
        let stored = Bytes::from(self.field()?);
        let body = record::decode_chunk((from, number), &stored).map_err(invalid)?;
        let key = (to, number);
        copy.put(key, record::encode_chunk(key, body, &mut Vec::new()))?;
        Ok(stored.slice_ref(body))
    }

    /// Gives the group's records new keys, because the stores' keys overlap.
    fn take_group(&mut self, copy: &mut Copy, awaited: &mut Awaited) -> Result<(), StoreError> {
        let group = GroupId::from_bytes(self.array()?);
        if !self.groups.remove(&group) {
            return Err(invalid("a group is repeated, or was not asked for"));
        }
        let old = record::decode_group(&group, &self.field()?).map_err(invalid)?;
        let [entries, chunks] =
            numbers(&old.state).ok_or_else(|| invalid("a log ends before its start"))?;
        let [log, snapshot, staging] = copy.free_spaces();
        for index in entries {
            self.take_record(copy, (old.log, log), index)?;
        }
        let mut chunks =
            chunks.map(|number| self.take_record(copy, (old.chunks, snapshot), number));
        let (ids, _) = tables::read_list(|| chunks.next().transpose(), invalid)?;
        chunks.try_for_each(|chunk| chunk.map(drop))?;
        awaited.add(group, ids);
        let mut state = old.state;
        let adopted = state.hard_state.map(self.adopt).transpose();
        state.hard_state = adopted.map_err(|error| unreadable(&error))?;
        state.staged = 0;
        let new = GroupRecord {
            state,
            log,
            chunks: snapshot,
            staging,
        };
        copy.put_group(group, &new)
    }

    /// Returns the file's directory, and by how many bytes the backup has grown.
    fn take_file(&mut self, topics: &Path) -> Result<(PathBuf, u64), StoreError> {
        let directory = topics.join(self.name(|name| segments::topic_of(name).is_some())?);
        let path = directory.join(self.name(segments::is_file_name)?);
        let content = self.field()?;
        if segments::breaks_its_seal(&content) {
            return Err(invalid("an item's checksum differs"));
        }
        for directory in [topics, &directory] {
            create_private(directory).map_err(|error| failed(directory, "create", &error))?;
        }
        // A topic that is changing logs comes from two servers. A segment has the same bytes on
        // both, so the longer file has all items.
        let known = match path.metadata() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            metadata => metadata
                .map_err(|error| failed(&path, "find", &error))?
                .len(),
        };
        let growth = (content.len() as u64).saturating_sub(known);
        if growth > 0 {
            write_private(&path, &content)?;
        }
        Ok((directory, growth))
    }

    /// Returns the size of the file.
    fn take_table(&mut self, awaited: &mut Awaited, to: &Path) -> Result<u64, StoreError> {
        let group = GroupId::from_bytes(self.array()?);
        let name = String::from_utf8(self.field()?).ok();
        let (id, checksum) = name
            .and_then(|name| tables::parse_name(&name))
            .ok_or_else(|| invalid("a name is not that of a table's file"))?;
        let content = self.field()?;
        awaited.accept(SOURCE, (group, id, checksum), &content, to)?;
        Ok(content.len() as u64)
    }

    /// Returns the size of the topics' and tables' files.
    fn take_all(&mut self, copy: &mut Copy, to: &Path) -> Result<u64, StoreError> {
        let topics = to.join(segments::DIRECTORY);
        let (mut bytes, mut current, mut awaited) = (0, None, Awaited::default());
        while let [tag] = self.up_to(1)?[..] {
            match tag {
                GROUP => self.take_group(copy, &mut awaited)?,
                TABLE => bytes += self.take_table(&mut awaited, to)?,
                FILE => {
                    let (directory, growth) = self.take_file(&topics)?;
                    bytes += growth;
                    let previous = current.replace(directory);
                    if let Some(previous) = previous.filter(|path| Some(path) != current.as_ref()) {
                        sync_directory(&previous)?;
                    }
                }
                _ => return Err(invalid("a part is of an unknown kind")),
            }
        }
        if !self.groups.is_empty() {
            return Err(invalid("a group is missing"));
        }
        awaited.finish(SOURCE)?;
        if let Some(last) = current {
            sync_directory(&last)?;
            sync_directory(&topics)?;
        }
        for (name, content) in self.written {
            write_private(&to.join(name), content)?;
        }
        Ok(bytes)
    }
}

impl DiskStore {
    /// Like [`back_up_with`](Self::back_up_with), but the groups and their files are those of
    /// `parts`. The result counts as a copy of this store.
    #[doc(hidden)]
    pub fn assemble(&self, to: &Path, mut parts: Parts<'_>) -> Result<BackUp, BackUpError> {
        let (copied, written) = (parts.copied, parts.written.iter().map(|(name, _)| *name));
        let all: Vec<_> = written.chain(copied.iter().copied()).collect();
        self.write_copy(to, &all, &|| true, |copy| {
            let bytes = parts.take_all(copy, to)?;
            super::copy::copy_beside(self.directory(), to, copied)?;
            Ok(bytes)
        })
    }
}
