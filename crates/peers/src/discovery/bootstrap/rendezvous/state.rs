//! The user's state directory, for the notes that must survive a reboot.

use {
    super::runtime_directories,
    crate::util::variables,
    mosaik_primitives::{Digest, ShortFmtExt},
    std::{
        env, fs, io,
        os::unix::fs::{DirBuilderExt, MetadataExt, symlink},
        path::{Path, PathBuf},
    },
};

/// The most scopes that are kept, one for each value of `MOSAIK_RUNTIME_DIR`. Beyond this number,
/// the oldest unused ones are removed.
const MAX_SCOPES: usize = 256;
/// The name of the symlink from a scope to its runtime directory.
const RUNTIME_LINK: &str = "runtime";

/// The part of the state directory that belongs to this process's runtime directories.
#[derive(Debug)]
pub struct StateDirectory {
    path: PathBuf,
    /// The runtime directory, if `MOSAIK_RUNTIME_DIR` has chosen it.
    runtime: Option<PathBuf>,
}

impl StateDirectory {
    /// Returns `None` if the user has no state directory. Creates nothing there.
    pub fn find() -> Option<Self> {
        let stated = variables::path("XDG_STATE_HOME");
        // The XDG Base Directory Specification says to ignore a relative path.
        let home = stated.filter(|path| path.is_absolute()).or_else(|| {
            Some(
                env::home_dir()
                    .filter(|home| home.is_dir())?
                    .join(".local/state"),
            )
        })?;
        // Check the owner, because a process running as root may have inherited another user's
        // variables.
        let nearest = home.ancestors().find_map(|path| fs::metadata(path).ok())?;
        if nearest.uid() != rustix::process::geteuid().as_raw() {
            return None;
        }
        let runtime = match variables::path(variables::RUNTIME_DIR) {
            Some(_) => Some(runtime_directories("user").pop()?.ok()?),
            None => None,
        };
        let scope = runtime.as_ref().map_or_else(
            || "default".to_owned(),
            |path| {
                let hash = Digest::hash(path.as_os_str().as_encoded_bytes());
                hash.short().to_string()
            },
        );
        let path = home.join("mosaik").join(scope);
        Some(Self { path, runtime })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn create(&self) -> io::Result<()> {
        if self.path.exists() {
            return Ok(());
        }
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(0o700).create(&self.path)?;
        let Some(runtime) = &self.runtime else {
            return Ok(());
        };
        match symlink(runtime, self.path.join(RUNTIME_LINK)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let is_unused = |scope: &Path| {
            let link = scope.join(RUNTIME_LINK);
            link.is_symlink() && !link.exists()
        };
        let scopes = self.path.parent().unwrap_or(&self.path);
        crate::util::make_room(scopes, MAX_SCOPES, is_unused)
    }
}
