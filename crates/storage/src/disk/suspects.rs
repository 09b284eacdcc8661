//! Remembers which groups may have lost acknowledged writes with a damaged end of the journal.
//!
//! The next commit overwrites the evidence, and a group may be opened only after further restarts.
//! Each group therefore gets an empty file, which has no content that could be damaged in turn.

use {
    super::{
        DiskStore,
        lock::{exists, failed, remove_if_present, sync_directory},
        private,
    },
    mosaik_protocol::store::{GroupId, LogStore, StoreError},
    std::path::PathBuf,
};

impl DiskStore {
    fn suspect_file(&self, group: GroupId) -> PathBuf {
        self.directory().join(format!("suspect-{group}"))
    }

    /// Marks all groups, because a damaged frame does not tell whose writes it held.
    pub(super) fn suspect_all(&mut self) -> Result<(), StoreError> {
        for group in self.groups()? {
            let path = self.suspect_file(group);
            let created = private::options().create(true).truncate(true).open(&path);
            created.map_err(|error| failed(&path, "create", &error))?;
        }
        sync_directory(self.directory())
    }

    /// Returns whether the store has dropped a [damaged tail](Self::damaged_tail), now or earlier,
    /// since `group` was last [cleared](Self::clear_suspect).
    pub fn is_suspect(&self, group: GroupId) -> Result<bool, StoreError> {
        exists(&self.suspect_file(group))
    }

    /// Records that `group` has made up for any writes that it lost.
    pub fn clear_suspect(&self, group: GroupId) -> Result<(), StoreError> {
        remove_if_present(&self.suspect_file(group))
    }
}
