//! Small files that must survive a crash.

use {
    super::paths::sync_parent,
    mosaik_storage::sync_file,
    std::{
        fs::{self, File},
        io::{self, Write},
        path::{Path, PathBuf},
    },
};

/// Replaces a file atomically, and blocks until that is durable. Only its owner can read it.
pub fn replace_file(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, 0o600)
}

/// Like [`replace_file`], but the umask decides who can read the file.
pub fn replace_public_file(path: &Path, content: &[u8]) -> io::Result<()> {
    replace(path, content, 0o666)
}

#[cfg_attr(not(unix), expect(unused_variables))]
fn replace(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let path = std::path::absolute(path)?;
    let (Some(directory), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(io::ErrorKind::IsADirectory.into());
    };
    let prefix = format!(".{}.draft-", name.display());
    // A crash leaves its draft behind, with secrets that must not outlast the file's content.
    let earlier_drafts = files_with_prefix(directory, &prefix)?;
    let mut builder = tempfile::Builder::new();
    #[cfg(unix)]
    builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(mode));
    loop {
        let mut draft = builder.prefix(&prefix).tempfile_in(directory)?;
        draft.write_all(content)?;
        sync_file(draft.as_file())?;
        match draft.persist(&path) {
            Ok(_) => break,
            // Another writer has finished, and has removed this draft as a leftover.
            Err(failure) if failure.error.kind() == io::ErrorKind::NotFound => {}
            Err(failure) => return Err(failure.error),
        }
    }
    for draft in earlier_drafts {
        unless_missing(fs::remove_file(draft))?;
    }
    sync_parent(&path)
}

fn files_with_prefix(directory: &Path, prefix: &str) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(directory) {
        // A directory may be writable without being readable.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(Vec::new()),
        entries => entries?.collect::<io::Result<Vec<_>>>()?,
    };
    Ok(entries
        .iter()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(fs::DirEntry::path)
        .collect())
}

/// Removes a directory with its content, if it exists, and blocks until that is durable.
pub fn remove_directory(path: &Path) -> io::Result<()> {
    match (fs::remove_dir_all(path), path.parent()) {
        (Err(error), _) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        (Ok(()), Some(parent)) if cfg!(unix) => sync_file(&File::open(parent)?),
        (removed, _) => removed,
    }
}

/// Accepts the removal of a missing file, because several processes may remove the same one.
pub fn unless_missing(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Removes a folder, unless it has entries or is missing.
pub fn remove_if_empty(folder: &Path) -> io::Result<()> {
    match fs::remove_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(()),
        other => unless_missing(other),
    }
}

/// If a folder has `limit` entries, removes a quarter of that number: the oldest that are `expendable`.
pub fn make_room(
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

#[cfg(all(test, unix))]
mod tests {
    use {super::*, std::os::unix::fs::PermissionsExt};

    #[test]
    fn a_replaced_file_is_for_its_owner_only_whatever_was_left_behind() {
        let directory = testkit::TempDir::new("file");
        let (path, staged) = (directory.file("floor"), directory.file(".floor.draft-1"));
        for file in [&path, &staged] {
            fs::write(file, "old").unwrap();
            fs::set_permissions(file, fs::Permissions::from_mode(0o666)).unwrap();
        }
        replace_file(&path, b"new").unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn a_public_file_follows_the_umask_and_spares_its_neighbors() {
        let directory = testkit::TempDir::new("file");
        let [path, neighbor] = ["zone.json", "zone.new"].map(|name| directory.file(name));
        fs::write(&neighbor, "other").unwrap();
        replace_public_file(&path, b"new").unwrap();
        let [mode, usual] = [path, neighbor].map(|file| file.metadata().unwrap().permissions());
        assert_eq!(mode, usual);
    }

    #[test]
    fn a_failed_replacement_leaves_no_draft() {
        let directory = testkit::TempDir::new("file");
        let path = directory.file("floor");
        fs::create_dir(&path).unwrap();
        assert!(replace_file(&path, b"new").is_err());
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }

    #[test]
    fn writers_of_one_file_do_not_make_each_other_fail() {
        let directory = testkit::TempDir::new("file");
        let path = &directory.file("floor");
        std::thread::scope(|scope| {
            for writer in 0..4 {
                scope.spawn(move || {
                    for _ in 0..25 {
                        replace_file(path, &[writer; 100]).unwrap();
                        let content = fs::read(path).unwrap();
                        assert_eq!(content, [content[0]; 100]);
                    }
                });
            }
        });
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
    }
}
