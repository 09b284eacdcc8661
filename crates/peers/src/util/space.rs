//! Measures disks. Both functions may block.

use std::{fs, path::Path};

/// Returns the free space of the file system on which `path` is or would be, if that is known.
pub fn free_bytes(path: &Path) -> Option<u64> {
    #[cfg(unix)]
    if let Some(space) = path
        .ancestors()
        .find_map(|path| rustix::fs::statvfs(path).ok())
    {
        // Some file systems, such as ramfs and many under FUSE, report no size.
        return (space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize));
    }
    #[cfg(not(unix))]
    let _ = path;
    None
}

/// Estimates the size of the files below `directory`. Those that are removed meanwhile or cannot be read do not count.
pub fn used_bytes(directory: &Path) -> u64 {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let sizes = entries.filter_map(|entry| {
        let metadata = entry.metadata().ok()?;
        Some(if metadata.is_dir() {
            used_bytes(&entry.path())
        } else {
            metadata.len()
        })
    });
    sizes.sum()
}
