//! Small files that must survive a crash.

use {
    mosaik_storage::sync_file,
    std::{
        fs::{self, File},
        io::{self, Write},
        path::Path,
    },
};

/// Replaces a file atomically, and blocks until that is durable. Only its owner can read it.
pub(crate) fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let staged = path.with_extension("new");
    // A leftover file would keep its permissions.
    match fs::remove_file(&staged) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.write(true).create_new(true).open(&staged)?;
    file.write_all(content)?;
    sync_file(&file)?;
    fs::rename(staged, &path)?;
    match path.parent() {
        Some(directory) if cfg!(unix) => sync_file(&File::open(directory)?),
        _ => Ok(()),
    }
}

/// Removes a directory with its content, if it exists, and blocks until that is durable.
pub(crate) fn remove_directory(path: &Path) -> io::Result<()> {
    match (fs::remove_dir_all(path), path.parent()) {
        (Err(error), _) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        (Ok(()), Some(parent)) if cfg!(unix) => sync_file(&File::open(parent)?),
        (removed, _) => removed,
    }
}

#[cfg(all(test, unix))]
mod tests {
    use {super::*, std::os::unix::fs::PermissionsExt};

    #[test]
    fn a_replaced_file_is_for_its_owner_only_whatever_was_left_behind() {
        let directory = testkit::TempDir::new("file");
        let (path, staged) = (directory.file("floor"), directory.file("floor.new"));
        fs::write(&staged, "old").unwrap();
        fs::set_permissions(&staged, fs::Permissions::from_mode(0o666)).unwrap();
        replace_file(&path, b"new").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
}

/// Several processes may remove the same file.
pub(crate) fn unless_missing(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

pub(crate) fn remove_if_empty(folder: &Path) -> io::Result<()> {
    match fs::remove_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
        other => unless_missing(other),
    }
}

/// If a folder has `limit` entries, removes a quarter of that number: the oldest that are `expendable`.
pub(crate) fn make_room(
    folder: &Path,
    limit: usize,
    expendable: impl Fn(&Path) -> bool,
) -> io::Result<()> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut entries: Vec<_> = entries.map(|entry| entry.path()).collect();
    if entries.len() < limit {
        return Ok(());
    }
    entries.sort_by_cached_key(|entry| entry.metadata().and_then(|file| file.modified()).ok());
    let oldest = entries.iter().filter(|entry| expendable(entry));
    oldest.take(limit / 4).try_for_each(|entry| {
        unless_missing(if entry.is_dir() {
            fs::remove_dir_all(entry)
        } else {
            fs::remove_file(entry)
        })
    })
}
