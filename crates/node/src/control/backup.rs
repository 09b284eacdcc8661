//! Backups of a node: its store and its identity, in a directory of their own.
//!
//! Backups and restores are all-or-nothing. A restored store may lack acknowledged writes, so it is
//! marked internally as a copy, and the node joins its groups as a new member.

use {
    super::{Refused, stopped},
    crate::identity,
    mosaik_storage::{DiskStore, LogStore},
    serde::{Deserialize, Serialize},
    std::path::Path,
};

/// The files that are copied with the store.
const COMPANION_FILES: [&str; 4] = [
    mosaik_groups::records::FILE,
    mosaik_peers::util::IDENTITY_FILE,
    mosaik_groups::founding::names::FILE,
    mosaik_groups::naming::GENERATIONS_FILE,
];

/// The [`COMPANION_FILES`] that a spread cluster's backup takes only from its coordinator.
#[cfg(unix)]
pub(super) const COORDINATOR_FILES: [&str; 2] = [
    mosaik_peers::util::IDENTITY_FILE,
    mosaik_groups::founding::names::FILE,
];

/// A summary of the data that a backup or restore copied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackUp {
    /// Number of groups.
    pub groups: u64,
    /// Size of the groups' data, in bytes.
    pub bytes: u64,
    /// Whether the identity was copied. `false` if the program supplies its own key.
    pub identity: bool,
}

/// Refuses a target inside the directory of the topics or tables. Such a backup would copy itself
/// until the disk is full, or be erased with a machine.
fn check_target(from: &Path, to: &Path) -> Result<(), Refused> {
    let folders = [
        mosaik_storage::segments::DIRECTORY,
        mosaik_storage::tables::DIRECTORY,
    ];
    let mut folders = folders
        .iter()
        .filter_map(|name| from.join(name).canonicalize().ok());
    let existing = std::path::absolute(to)
        .map_err(Refused::new)?
        .ancestors()
        .find_map(|ancestor| ancestor.canonicalize().ok());
    if existing.is_some_and(|existing| folders.any(|folder| existing.starts_with(folder))) {
        return Err(Refused::new(format_args!(
            "{} is among the files to copy; choose another directory",
            to.display()
        )));
    }
    Ok(())
}

/// Refuses a bad target, and an identity that a node could not start with.
pub(super) fn check(from: &Path, to: &Path) -> Result<(), Refused> {
    check_target(from, to)?;
    identity::check(from).map_err(Refused::new)
}

/// Copies a store and its identity into a new directory, unless cancelled.
pub(super) fn write(
    store: &DiskStore,
    from: &Path,
    to: &Path,
    wanted: &dyn Fn() -> bool,
) -> Result<BackUp, Refused> {
    check(from, to)?;
    let copied = store.back_up_while(to, &COMPANION_FILES, wanted);
    summary(copied.map_err(Refused::new)?, to)
}

pub(super) fn write_stopped(
    directory: &Path,
    to: &Path,
    wanted: &dyn Fn() -> bool,
) -> Result<BackUp, Refused> {
    let mut store = stopped::open_store(directory)?;
    let written = write(&store, directory, to, wanted)?;
    // Record any damage in a file, because the copy has a new journal, which does not show it.
    let mut is_damaged = store.damaged_tail().is_some();
    for group in store.groups().map_err(Refused::new)? {
        is_damaged |= store.is_suspect(group).map_err(Refused::new)?;
    }
    if is_damaged {
        super::cut::record(to, "the end of the node's journal was damaged\n")?;
    }
    Ok(written)
}

/// Makes a new data directory from a backup.
pub(super) fn restore(
    from: &Path,
    directory: &Path,
    wanted: &dyn Fn() -> bool,
) -> Result<BackUp, Refused> {
    stopped::expect_directory(from)?;
    check(from, directory)?;
    let copied = DiskStore::restore_while(from, directory, &COMPANION_FILES, wanted);
    summary(copied.map_err(Refused::new)?, directory)
}

pub(super) fn summary(copied: mosaik_storage::BackUp, to: &Path) -> Result<BackUp, Refused> {
    let identity = to.join(mosaik_peers::util::IDENTITY_FILE).try_exists();
    Ok(BackUp {
        groups: copied.groups,
        bytes: copied.bytes,
        identity: identity.map_err(Refused::new)?,
    })
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_primitives::Digest,
        mosaik_storage::{Incarnation, WriteBatch},
        std::fs,
    };

    // Guarantees: G6
    #[test]
    fn cancelled_or_failed_backup_and_restore_leave_no_files() {
        let temp = tempfile::tempdir().unwrap();
        let place = temp.path();
        let [node, backup, restored] = ["node", "backup", "restored"].map(|name| place.join(name));
        identity::load(&node).expect("made");
        let mut store = DiskStore::open(&node).expect("opened");
        let batch = WriteBatch::new(Digest::hash(b"group")).create(Incarnation(1));
        let entry = mosaik_storage::Entry {
            index: 1,
            term: 1,
            payload: bytes::Bytes::from_static(b"entry"),
        };
        store.write(batch.append([entry])).expect("stored");

        write(&store, &node, &backup, &|| false).expect_err("the request is cancelled");
        assert!(!backup.exists());
        let written = write(&store, &node, &backup, &|| true).expect("written");
        assert!(written.identity && written.groups == 1);
        restore(&backup, &restored, &|| false).expect_err("the request is cancelled");
        fs::write(backup.join(mosaik_peers::util::IDENTITY_FILE), "text").expect("damaged");
        let refused = restore(&backup, &restored, &|| true).expect_err("a damaged identity");
        assert!(refused.0.contains("identity"), "{refused}");
        assert!(!restored.exists());
        drop(store);
    }
}
