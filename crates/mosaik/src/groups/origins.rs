//! [`Origin`]: notices that a group without servers was founded again beside a stopped keeper.
//!
//! No running node knows of such a keeper. So each durable member notes in the runtime directories from which
//! founding its data descends. The note outlasts the process, and counts for as long as that data exists.

use {
    crate::{
        discovery::runtime_directories,
        primitives::Datum,
        util::{
            GroupId, NetworkId,
            inspection::{
                problem_kind,
                report::{Problem, Subject},
            },
        },
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
};

const FOLDER: &str = "origins";
const MAX_NOTES: usize = 4_096;
const MAX_SWEPT: usize = 64;

#[derive(Serialize, Deserialize)]
struct Note {
    founding: Digest,
    directory: PathBuf,
}

/// Returns the folders with a network's notes. A node works without any.
fn folders(network: &NetworkId) -> impl Iterator<Item = PathBuf> {
    let name = network.short().to_string();
    runtime_directories(FOLDER)
        .into_iter()
        .flatten()
        .map(move |it| it.join(&name))
}

pub(super) fn children(folder: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.take(MAX_NOTES).map(|it| it.path())
}

/// Names a data directory's note, whichever path leads to the directory.
pub(super) fn note_name(directory: &Path) -> String {
    let real = fs::canonicalize(directory).unwrap_or_else(|_| directory.to_owned());
    Digest::hash(real.as_os_str().as_encoded_bytes())
        .short()
        .to_string()
}

/// Removes the notes on the groups that a data directory no longer has, as after it was emptied. Also sweeps
/// the notes of directories that are gone.
pub(crate) fn forget_except(network: &NetworkId, directory: &Path, stored: &[GroupId]) {
    let (name, stored): (_, Vec<_>) = (
        note_name(directory),
        stored.iter().map(ToString::to_string).collect(),
    );
    for folder in folders(network).flat_map(children) {
        if !stored.iter().any(|id| folder.ends_with(id)) {
            remove(&folder.join(&name));
        }
    }
    let networks = runtime_directories(FOLDER)
        .into_iter()
        .flatten()
        .flat_map(children);
    for file in networks
        .flat_map(children)
        .flat_map(children)
        .take(MAX_SWEPT)
    {
        if read(&file).is_some_and(|it| matches!(it.directory.try_exists(), Ok(false))) {
            remove(&file);
        }
    }
}

/// Removes the note on a group that is being erased.
pub(super) fn forget(network: &NetworkId, directory: &Path, group: &GroupId) {
    for folder in folders(network) {
        remove(&folder.join(group.to_string()).join(note_name(directory)));
    }
}

fn read(note: &Path) -> Option<Note> {
    Note::decode(&fs::read(note).ok()?).ok()
}

fn remove(note: &Path) {
    // The note may not exist, and the folders of its group and network may have others.
    let _ = fs::remove_file(note).and_then(|()| {
        note.ancestors()
            .skip(1)
            .take(2)
            .try_for_each(fs::remove_dir)
    });
}

/// The founding from which a member's state descends.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(super) founding: Digest,
    folders: Vec<PathBuf>,
}

impl Origin {
    pub(super) fn new(network: &NetworkId, group: &GroupId, founding: Digest) -> Self {
        Self {
            founding,
            folders: folders(network)
                .map(|it| it.join(group.to_string()))
                .collect(),
        }
    }

    pub(super) fn note(&self, directory: &Path) -> io::Result<()> {
        let note = Note {
            founding: self.founding,
            directory: std::path::absolute(directory)?,
        };
        let bytes = note.encode().map_err(io::Error::other)?;
        self.folders.iter().try_for_each(|folder| {
            fs::create_dir_all(folder)?;
            fs::write(folder.join(note_name(directory)), &bytes)
        })
    }

    /// Returns a problem if a data directory on this machine has the group from another founding.
    pub(crate) fn problem(&self, subject: &Subject) -> Option<Problem> {
        let files = self.folders.iter().flat_map(children);
        let mut notes = files.filter_map(|file| read(&file));
        let other = notes.find(|note| {
            note.founding != self.founding
                && children(&note.directory).any(|path| !path.ends_with("lost+found"))
        })?;
        Some(Problem {
            is_error: true,
            kind: problem_kind::SECOND_COPY.to_owned(),
            subject: subject.clone(),
            peers: Vec::new(),
            detail: format!("{} holds a copy that was founded separately, whose content this node lacks", other.directory.display()),
            remedy: "Start a node with that directory, so that the copies merge. If it is obsolete, move or remove it.".to_owned(),
        })
    }
}
