//! [`Kept`]: a note beside a durable node's inspection socket, which lists the groups that it
//! keeps.
//!
//! If the only keeper of a group dies, no running node notices. Like the socket, the note outlasts
//! a process that is killed, and so tells a health check which groups went down with it.

use {
    core::time::Duration,
    mosaik_groups::{Durability, Groups},
    mosaik_peers::{primitives::Datum, util::GroupId},
    serde::{Deserialize, Serialize},
    std::{
        ffi::OsString,
        fs, io,
        path::{Path, PathBuf},
    },
};

/// Joining a group updates the note at once. Leaving one is noticed within this time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The groups in which a node is a voting writer with a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    /// The data directory.
    pub directory: PathBuf,
    /// The groups, ordered by id.
    pub groups: Vec<GroupId>,
}

fn note_path(socket: &Path) -> PathBuf {
    let mut name = OsString::from("kept.");
    name.push(socket.file_name().unwrap_or_default());
    socket.with_file_name(name)
}

impl Kept {
    /// Reads the note beside `socket`. Returns `None` if it lists no group, or the node's data
    /// directory has been removed.
    pub(crate) fn read(socket: &Path) -> Option<Self> {
        let kept = Self::decode(&fs::read(note_path(socket)).ok()?).ok()?;
        let exists = kept.directory.try_exists().unwrap_or(true);
        (exists && !kept.groups.is_empty()).then_some(kept)
    }

    fn write(&self, socket: &Path) -> io::Result<()> {
        fs::write(note_path(socket), self.encode().map_err(io::Error::other)?)
    }

    pub(super) fn remove(socket: &Path) {
        // Most nodes have no note, and one without a socket is never read.
        let _ = fs::remove_file(note_path(socket));
    }
}

/// Keeps the note beside `socket` up to date, and removes it when the future is dropped.
pub(super) async fn maintain(socket: PathBuf, directory: PathBuf, groups: Groups) {
    struct Note(PathBuf);

    impl Drop for Note {
        fn drop(&mut self) {
            Kept::remove(&self.0);
        }
    }

    let (note, mut joins) = (Note(socket), groups.joins());
    let mut kept = Kept {
        directory,
        groups: Vec::new(),
    };
    loop {
        let voting = groups.overview().into_iter().filter(|group| {
            let has_left = group.shared.has_ended();
            !group.is_observer && !has_left && group.config.durability() == Durability::Disk
        });
        let mut ids: Vec<_> = voting.map(|group| *group.id()).collect();
        ids.sort_unstable();
        if ids != kept.groups {
            kept.groups = ids;
            if let Err(error) = kept.write(&note.0) {
                warn!(
                    %error,
                    "cannot note this node's groups in the runtime directory: if it is killed, \
                     `mosaik inspect` may not miss it",
                );
            }
        }
        let pause = groups.pause_after_pass();
        tokio::time::sleep(pause).await;
        let interval = REFRESH_INTERVAL.max(10 * pause);
        if let Ok(Err(_)) = tokio::time::timeout(interval, joins.changed()).await {
            return;
        }
    }
}
