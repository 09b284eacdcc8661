//! Temporary directories.

use std::path::{Path, PathBuf};

/// A directory that is removed with its contents on drop.
#[derive(Debug)]
pub struct TempDir(tempfile::TempDir);

impl TempDir {
    /// Creates an empty directory with `label` in its name. Other users cannot enter it, so it may hold secrets.
    pub fn new(label: &str) -> Self {
        let (prefix, mut builder) = (format!("mosaik-{label}-"), tempfile::Builder::new());
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let created = builder.prefix(&prefix).tempdir();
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
