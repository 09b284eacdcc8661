//! `Records`: a file in the data directory that records the name and the command shapes of each
//! of the program's groups.
//!
//! The log records neither. Without this file, a changed program could misread the log's commands,
//! or start an empty group beside it.

use {
    super::{GroupConfig, Halted, has_history},
    bytes::Bytes,
    mosaik_peers::util::{GroupId, replace_file},
    mosaik_primitives::{Digest, shape::Shape},
    mosaik_storage::{DiskStore, LogStore},
    parking_lot::Mutex,
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        path::Path,
    },
};

pub const FILE: &str = "machines";
/// How many versions of a group's commands are remembered.
const MAX_VERSIONS: usize = 32;

#[derive(Clone, PartialEq, Serialize, Deserialize)]
struct Record {
    /// A digest of the group's name and its key's fingerprint.
    name: Digest,
    /// The hashes of the shapes with which this member has run, the earliest first.
    versions: Vec<Digest>,
}

/// The file's content. On disk, its encoding is preceded by the hash of that encoding.
#[derive(Default, Serialize, Deserialize)]
struct Content {
    groups: BTreeMap<GroupId, Record>,
    shapes: BTreeMap<Digest, Bytes>,
}

impl Content {
    fn read(path: &Path) -> io::Result<Self> {
        match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Self::default()),
            bytes => Self::decode(&bytes?),
        }
    }

    fn decode(bytes: &[u8]) -> io::Result<Self> {
        let checked = bytes
            .split_first_chunk()
            .filter(|(hash, body)| Digest::hash(body).as_bytes() == *hash);
        checked
            .and_then(|(_, body)| postcard::from_bytes(body).ok())
            .ok_or_else(|| {
                io::Error::other(
                    "the file is damaged; if the program's commands are unchanged, delete the file",
                )
            })
    }

    /// Writes the records of the groups that the store still has, and that of `own`.
    fn write(mut self, path: &Path, store: &mut DiskStore, own: &GroupId) -> io::Result<()> {
        let stored = BTreeSet::from_iter(store.groups().map_err(io::Error::other)?);
        self.groups.retain(|id, _| id == own || stored.contains(id));
        replace_file(path, &self.encode()?)
    }

    /// Leaves out the shapes that no group uses.
    fn encode(mut self) -> io::Result<Vec<u8>> {
        let used: BTreeSet<_> = self
            .groups
            .values()
            .flat_map(|record| &record.versions)
            .collect();
        self.shapes.retain(|hash, _| used.contains(hash));
        let body = postcard::to_allocvec(&self).map_err(io::Error::other)?;
        Ok([&Digest::hash(&body).as_bytes()[..], &body].concat())
    }

    fn conflict(&self, shape: &Shape, versions: &[Digest]) -> Option<String> {
        let recorded: Vec<_> = versions
            .iter()
            .filter_map(|hash| Shape::from_wire(self.shapes.get(hash)?).ok())
            .collect();
        shape.conflict_with_recorded(&recorded)
    }
}

/// Merges several files into one, keeping the records of the groups listed with each file. Empty
/// files are skipped.
pub fn merge<'a>(
    files: impl Iterator<Item = (&'a [u8], BTreeSet<GroupId>)>,
) -> io::Result<Vec<u8>> {
    let mut merged = Content::default();
    for (bytes, wanted) in files.filter(|(bytes, _)| !bytes.is_empty()) {
        let content = Content::decode(bytes);
        let mut content =
            content.map_err(|error| io::Error::other(format!("`{FILE}`: {error}")))?;
        content.groups.retain(|id, _| wanted.contains(id));
        merged.groups.append(&mut content.groups);
        merged.shapes.append(&mut content.shapes);
    }
    merged.encode()
}

/// Lets one opening group at a time use the file.
#[derive(Debug, Default)]
pub(super) struct Records(Mutex<()>);

impl Records {
    /// Checks that the program reads the group's stored commands as they were meant, and records
    /// its shape. Returns the other groups that have a history, and the same name and key. Blocks.
    pub(super) fn open(
        &self,
        store: &mut DiskStore,
        config: &GroupConfig,
    ) -> Result<Vec<GroupId>, Halted> {
        let _guard = self.0.lock();
        let (path, id) = (store.directory().join(FILE), *config.group_id());
        let mut content = Content::read(&path)
            .map_err(|error| Halted::Storage(format!("{}: {error}", path.display()).into()))?;
        let mut is_founded =
            |id| has_history(store, id).map_err(|error| Halted::Storage(error.to_string().into()));
        let mut record = Record {
            name: config.name_key(),
            versions: Vec::new(),
        };
        let mut conflicts = Vec::new();
        if is_founded(id)? {
            record.versions.extend(
                content
                    .groups
                    .get(&id)
                    .iter()
                    .flat_map(|known| &known.versions),
            );
        } else {
            for (other, known) in &content.groups {
                if known.name == record.name && is_founded(*other)? {
                    conflicts.push(*other);
                }
            }
        }
        if let Some(shape) = (config.commands)() {
            if let Some(why) = content.conflict(&shape, &record.versions) {
                return Err(Halted::OtherCommands(why.into()));
            }
            let wire = shape.to_exact_wire();
            let hash = Digest::hash(&wire);
            if !record.versions.contains(&hash) {
                record.versions.truncate(MAX_VERSIONS - 1);
                record.versions.push(hash);
                content.shapes.insert(hash, wire);
            }
        }
        // Only warn on failure, because a group must also open on a full disk. The next start tries
        // again.
        if content.groups.insert(id, record.clone()) != Some(record)
            && let Err(error) = content.write(&path, store, &id)
        {
            warn!(%error, ?path, "cannot record the group's commands, so a change to them may go unnoticed");
        }
        Ok(conflicts)
    }
}

mosaik_peers::util::pinned::shapes!("the records of programs' groups": Content);
