//! Finds, verifies and copies the files of [`tables`] that the store's snapshots list.

use {
    super::{
        DiskStore,
        copy::write_private,
        database::corrupt,
        lock::{failed, sync_directory},
        shared::Shared,
    },
    crate::{create_private, tables},
    mosaik_protocol::store::{GroupId, StoreError},
    std::{
        collections::{BTreeMap, BTreeSet},
        fs, io,
        path::{Path, PathBuf},
        sync::{Arc, atomic::Ordering},
    },
    xxhash_rust::xxh3::xxh3_128,
};

/// How often a file is looked for. A repair may replace the file, even while its folder is listed.
const ATTEMPTS: usize = 3;

/// Makes [`DiskStore::is_being_copied`] true until it is dropped.
pub(super) struct Copying(Arc<Shared>);

impl Copying {
    /// Must be called before the groups are read.
    pub(super) fn begin(shared: &Arc<Shared>) -> Self {
        shared.copies.fetch_add(1, Ordering::SeqCst);
        Self(Arc::clone(shared))
    }
}

impl Drop for Copying {
    fn drop(&mut self) {
        self.0.copies.fetch_sub(1, Ordering::SeqCst);
    }
}

/// How a copy of a store gets the tables' files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transfer {
    /// The files are verified and written again.
    Copy,
    /// The files get hard links, unread. Where that fails, they are copied.
    Link,
}

/// The folder of one group's files.
pub(super) struct Folder {
    pub(super) group: GroupId,
    path: PathBuf,
    /// The ids and checksums in the files' names, at the latest listing.
    names: BTreeSet<(u128, u128)>,
}

impl Folder {
    /// Does not list the folder yet.
    pub(super) fn new(data_dir: &Path, group: GroupId) -> Self {
        Self {
            group,
            path: tables::directory(data_dir, group),
            names: BTreeSet::new(),
        }
    }

    fn list(&mut self) -> Result<(), StoreError> {
        let listed = fs::read_dir(&self.path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = match listed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            listed => listed.map_err(|error| failed(&self.path, "list", &error))?,
        };
        let parse = |entry: &fs::DirEntry| tables::parse_name(entry.file_name().to_str()?);
        self.names = entries.iter().filter_map(parse).collect();
        Ok(())
    }

    /// Returns the names and checksums of the files with this id. There are two during a repair.
    fn candidates(&self, id: u128) -> impl Iterator<Item = (String, u128)> {
        let names = self.names.range((id, 0)..=(id, u128::MAX));
        names.map(|&(id, checksum)| (tables::file_name(id, checksum), checksum))
    }

    /// Returns the name of a file with this id, and what `take` has made of its path and checksum.
    /// `take` returns `None` for a damaged file.
    fn find<T>(
        &mut self,
        id: u128,
        take: impl Fn(&Path, u128) -> io::Result<Option<T>>,
    ) -> Result<(String, T), StoreError> {
        let mut failure = None;
        for attempt in 0..ATTEMPTS {
            if attempt > 0 || self.names.is_empty() {
                self.list()?;
            }
            for (name, checksum) in self.candidates(id) {
                let path = self.path.join(&name);
                match take(&path, checksum) {
                    Ok(Some(taken)) => return Ok((name, taken)),
                    Ok(None) => failure = Some(damaged(&path.display().to_string())),
                    Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                    Err(error) => failure = Some(failed(&path, "read", &error)),
                }
            }
        }
        Err(failure.unwrap_or_else(|| missing(&self.path.display().to_string(), id)))
    }

    /// Returns the name and the verified content of a file.
    pub(super) fn read(&mut self, id: u128) -> Result<(String, Vec<u8>), StoreError> {
        self.find(id, |path, checksum| {
            Ok(Some(fs::read(path)?).filter(|content| xxh3_128(content) == checksum))
        })
    }

    /// Returns the size of these files. A missing one counts as empty, because its copy fails anyway.
    pub(super) fn bytes(&mut self, ids: &[u128]) -> Result<u64, StoreError> {
        if ids.is_empty() {
            return Ok(0);
        }
        self.list()?;
        let mut bytes = 0;
        for (name, _) in ids.iter().filter_map(|id| self.candidates(*id).next()) {
            let path = self.path.join(name);
            match path.metadata() {
                Ok(metadata) => bytes += metadata.len(),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(failed(&path, "find", &error)),
            }
        }
        Ok(bytes)
    }

    /// Puts a file into the folder `to`, and returns its size.
    pub(super) fn transfer(
        &mut self,
        id: u128,
        to: &Path,
        how: Transfer,
    ) -> Result<u64, StoreError> {
        let link = |path: &Path, checksum| {
            let bytes = path.metadata()?.len();
            fs::hard_link(path, to.join(tables::file_name(id, checksum)))?;
            Ok(Some(bytes))
        };
        // Some file systems have no links. Copying reports any other cause again.
        if how == Transfer::Link
            && let Ok((_, bytes)) = self.find(id, link)
        {
            return Ok(bytes);
        }
        let (name, content) = self.read(id)?;
        write_private(&to.join(name), &content)?;
        Ok(content.len() as u64)
    }
}

fn damaged(file: &str) -> StoreError {
    corrupt(file, "some byte", "the checksum of a table's file differs")
}

fn missing(folder: &str, id: u128) -> StoreError {
    let position = format!("the file {id:032x}-*");
    corrupt(folder, position, "a table's file is missing")
}

/// Creates the folder for a group's files in a copy, and returns its path.
pub(super) fn create_folder(data_dir: &Path, group: GroupId) -> Result<PathBuf, StoreError> {
    let folder = tables::directory(data_dir, group);
    for directory in [&data_dir.join(tables::DIRECTORY), &folder] {
        create_private(directory).map_err(|error| failed(directory, "create", &error))?;
    }
    Ok(folder)
}

/// The files that the groups of an assembled backup list, and that have not arrived yet.
#[derive(Default)]
pub(super) struct Awaited(BTreeMap<GroupId, BTreeSet<u128>>);

impl Awaited {
    pub(super) fn add(&mut self, group: GroupId, ids: Vec<u128>) {
        self.0.entry(group).or_default().extend(ids);
    }

    /// Checks a file that has come from `source`, and writes it into the backup `to`.
    pub(super) fn accept(
        &mut self,
        source: &str,
        (group, id, checksum): (GroupId, u128, u128),
        content: &[u8],
        to: &Path,
    ) -> Result<(), StoreError> {
        let name = tables::file_name(id, checksum);
        let (file, ids) = (
            format!("{name} in {source}"),
            self.0.entry(group).or_default(),
        );
        if !ids.remove(&id) {
            let what = "a table's file is repeated, or no snapshot lists it";
            return Err(corrupt(&file, "its name", what));
        }
        if xxh3_128(content) != checksum {
            return Err(damaged(&file));
        }
        let folder = create_folder(to, group)?;
        write_private(&folder.join(name), content)?;
        if ids.is_empty() {
            sync_directory(&folder)?;
        }
        Ok(())
    }

    /// Fails unless all files have arrived.
    pub(super) fn finish(self, source: &str) -> Result<(), StoreError> {
        let mut groups = self.0.iter();
        match groups.find_map(|(group, ids)| Some((group, *ids.first()?))) {
            Some((group, id)) => Err(missing(&format!("group {group} in {source}"), id)),
            None => Ok(()),
        }
    }
}

impl DiskStore {
    /// Returns whether a backup, a [`Frozen`](super::Frozen) or an [`Export`](super::Export) may
    /// need the files of earlier snapshots. If this is `false` after a call of
    /// [`attachments`](Self::attachments), no copy needs a file that only earlier snapshots list.
    #[doc(hidden)]
    pub fn is_being_copied(&self) -> bool {
        self.shared().copies.load(Ordering::SeqCst) > 0
    }

    /// Reads all files that a group's snapshot lists, and fails if one is missing or damaged. Blocks.
    #[doc(hidden)]
    pub fn verify_attachments(&self, group: GroupId) -> Result<(), StoreError> {
        let _copying = Copying::begin(self.shared());
        let mut folder = Folder::new(self.directory(), group);
        for id in self.attachments(group)? {
            folder.find(id, |path, _| Ok(tables::is_intact(path)?.then_some(())))?;
        }
        Ok(())
    }

    /// Removes the tables of the groups that the store does not have, which a crash can leave behind.
    /// No group may be starting meanwhile. Blocks.
    #[doc(hidden)]
    pub fn remove_abandoned_tables(&self) -> Result<(), StoreError> {
        let all = self.directory().join(tables::DIRECTORY);
        let folders = super::frozen::entries(&all)?;
        if folders.is_empty() {
            return Ok(());
        }
        let stored = BTreeSet::from_iter(self.shared().read_applied(super::read::groups)?);
        for (name, path) in folders {
            if GroupId::from_hex(&name).is_some_and(|group| !stored.contains(&group)) {
                fs::remove_dir_all(&path).map_err(|error| failed(&path, "remove", &error))?;
                sync_directory(&all)?;
            }
        }
        Ok(())
    }
}
