//! Temporary directories.

use std::path::{Path, PathBuf};

/// A directory that is removed with its contents on drop.
#[derive(Debug)]
pub struct TempDir(tempfile::TempDir);

impl TempDir {
    /// Creates an empty directory with `label` in its name.
    pub fn new(label: &str) -> Self {
        let created = tempfile::TempDir::with_prefix(format!("mosaik-{label}-"));
        Self(created.expect("failed to create a temporary directory"))
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Returns the path of an entry in the directory, without creating the entry.
    pub fn file(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }
}
