//! Notes that tell the other nodes on this machine what a durable node's data directory holds.
//!
//! Running nodes cannot discover a stopped one. So its notes outlast its process, and count for as
//! long as its data exists.
//!
//! ```text
//! data/NETWORK.HASH/path        the directory's path; locked while a node uses the directory
//! data/NETWORK.HASH/cluster     exists if the directory is a server's
//! data/NETWORK.HASH/NAME/GROUP  the founding from which a group without servers descends
//! ```
//!
//! A `NAME` stands for a kind and a name, whatever the types and settings. All functions here
//! block.

use {
    super::{children, id_of, note_name, read_path, real_path, roots, roots_for},
    mosaik_peers::util::{
        GroupId, NetworkId,
        inspection::{
            problem_kind,
            report::{Problem, Subject},
        },
        make_room, remove_if_empty, report, unless_missing,
    },
    mosaik_primitives::Digest,
    std::{
        collections::BTreeSet,
        fs::{self, File, TryLockError},
        io,
        path::{Path, PathBuf},
    },
};

pub(super) const FOLDER: &str = "data";
const PATH: &str = "path";
const CLUSTER: &str = "cluster";
/// Beyond this number, the oldest notes on directories without data are removed.
const MAX_DIRECTORIES: usize = 256;

/// The note on one data directory. Each runtime directory has a copy.
#[derive(Clone, Debug)]
pub struct Note {
    pub network: NetworkId,
    pub(super) folder: PathBuf,
}

pub(super) fn folder_name(network: &NetworkId, hash: &str) -> String {
    format!("{network}.{hash}")
}

pub fn all() -> impl Iterator<Item = Note> {
    roots(FOLDER).flat_map(children).filter_map(|folder| {
        let network = NetworkId::from_hex(folder.file_stem()?.to_str()?)?;
        Some(Note { network, folder })
    })
}

/// Returns the notes on a network's directories.
pub fn of(network: &NetworkId) -> Vec<Note> {
    all().filter(|note| note.network == *network).collect()
}

/// Returns whether a directory has any files. One that cannot be read counts as having some.
pub(super) fn has_data(directory: &Path) -> bool {
    match fs::read_dir(directory) {
        Ok(files) => files.flatten().any(|file| file.file_name() != "lost+found"),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

impl Note {
    /// Returns the directory, unless it is gone or empty.
    pub fn directory(&self) -> Option<PathBuf> {
        read_path(&self.folder.join(PATH)).filter(|directory| has_data(directory))
    }

    pub fn is_in_use(&self) -> bool {
        let file = File::open(self.folder.join(PATH));
        file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
    }

    pub fn is_servers(&self) -> bool {
        self.folder.join(CLUSTER).exists()
    }

    pub fn all_groups(&self) -> impl Iterator<Item = GroupId> {
        let files = children(&self.folder).flat_map(children);
        files.filter_map(|file| id_of(&file))
    }

    /// Returns the directory's groups with this kind and name.
    pub(crate) fn groups(&self, name: &Digest) -> impl Iterator<Item = GroupId> {
        children(self.folder.join(name.to_string())).filter_map(|file| id_of(&file))
    }
}

fn entry(folder: &Path, name: &Digest, group: &GroupId) -> PathBuf {
    folder.join(name.to_string()).join(group.to_string())
}

fn remove_entry(file: &Path) -> io::Result<()> {
    unless_missing(fs::remove_file(file))?;
    file.parent().map_or(Ok(()), remove_if_empty)
}

/// A running node's notes on its own directory. A node works without them.
#[derive(Debug)]
pub struct OwnNotes {
    directory: PathBuf,
    folders: Vec<PathBuf>,
    was_blank: bool,
    _locks: Vec<File>,
}

impl OwnNotes {
    /// Takes over the notes on `directory`, and removes those on groups that it no longer has.
    pub(crate) fn open(network: &NetworkId, directory: &Path, stored: &BTreeSet<GroupId>) -> Self {
        let (directory, hash) = (real_path(directory), note_name(directory));
        let open = |root: PathBuf| -> io::Result<_> {
            let folder = root.join(folder_name(network, &hash));
            let is_replaced = |other: &PathBuf| {
                *other != folder && other.extension().is_some_and(|other| other == &*hash)
            };
            // Another network has used this path before.
            for other in children(&root).filter(is_replaced) {
                unless_missing(fs::remove_dir_all(other))?;
            }
            make_room(&root, MAX_DIRECTORIES, |other| {
                read_path(&other.join(PATH)).is_none_or(|directory| !has_data(&directory))
            })?;
            fs::create_dir_all(&folder)?;
            for file in children(&folder).flat_map(children) {
                if !id_of(&file).is_some_and(|group| stored.contains(&group)) {
                    remove_entry(&file)?;
                }
            }
            // Replace the file, so that the lock of a process that is only checking the old one
            // cannot block ours.
            let staged = folder.join("path.new");
            fs::write(&staged, directory.as_os_str().as_encoded_bytes())?;
            let lock = File::open(&staged)?;
            lock.try_lock()?;
            fs::rename(staged, folder.join(PATH))?;
            Ok((folder, lock))
        };
        let opened = roots_for(FOLDER, &directory).into_iter().map(open);
        let (folders, locks) = opened.filter_map(logged).unzip();
        Self {
            directory,
            folders,
            was_blank: stored.is_empty(),
            _locks: locks,
        }
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    pub(crate) fn is_own(&self, note: &Note) -> bool {
        note.folder
            .extension()
            .is_some_and(|hash| self.folders.iter().any(|own| own.extension() == Some(hash)))
    }

    fn write(&self, path: impl Fn(&Path) -> PathBuf, content: &[u8]) {
        for folder in &self.folders {
            let file = path(folder);
            let parent = file.parent().unwrap_or(folder);
            logged(fs::create_dir_all(parent).and_then(|()| fs::write(&file, content)));
        }
    }

    pub fn note_cluster(&self) {
        self.write(|folder| folder.join(CLUSTER), &[]);
    }

    /// Removes the note that this was a server's directory, if it was blank at the start. Called on
    /// a node that is not a server.
    pub fn forget_lost_cluster(&self) {
        for folder in self.folders.iter().filter(|_| self.was_blank) {
            logged(unless_missing(fs::remove_file(folder.join(CLUSTER))));
        }
    }

    pub(crate) fn note(&self, origin: &Origin) {
        let path = |folder: &Path| entry(folder, &origin.name, &origin.group);
        self.write(path, origin.founding.as_bytes());
    }

    pub(crate) fn forget(&self, name: &Digest, group: &GroupId) {
        for folder in &self.folders {
            if let Err(error) = remove_entry(&entry(folder, name, group)) {
                warn!(%error, "cannot remove the note on a group, so other processes may wait for it");
            }
        }
    }
}

fn logged<T>(written: io::Result<T>) -> Option<T> {
    let log = |error: &io::Error| info!(%error, "cannot note what the data directory holds, so other processes may found a second copy");
    written.inspect_err(log).ok()
}

/// The founding from which a member's state descends.
#[derive(Clone, PartialEq, Eq)]
pub struct Origin {
    pub network: NetworkId,
    pub(crate) name: Digest,
    pub(crate) group: GroupId,
    pub(crate) founding: Digest,
}

impl Origin {
    /// Returns a problem if one of the `notes` has this group from another founding. That can
    /// happen if this copy was founded on another machine.
    pub fn problem(&self, notes: &[Note], subject: &Subject) -> Option<Problem> {
        let is_other = |note: &&Note| {
            let founding = fs::read(entry(&note.folder, &self.name, &self.group));
            founding.is_ok_and(|bytes| !bytes.is_empty() && bytes != self.founding.as_bytes())
        };
        let other = notes.iter().filter(is_other).find_map(Note::directory)?;
        Some(report!(Problem {
            is_error: true,
            kind: problem_kind::SECOND_COPY.to_owned(),
            subject: subject.clone(),
            detail: format!("{} holds a copy that was founded separately, whose content this node lacks", other.display()),
            remedy: "Start a node with that directory, so that the copies merge. If it is obsolete, move or remove it.".to_owned(),
        }))
    }
}
