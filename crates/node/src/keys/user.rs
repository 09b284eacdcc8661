//! The automatic keys, by which the processes of one user on one machine recognize each other.

use {
    mosaik_peers::transport::keys::Key,
    mosaik_primitives::Digest,
    std::{
        fs,
        io::{self, Write},
        path::{Path, PathBuf},
        sync::LazyLock,
    },
};

/// Returns this process's own key, and the key in each usable runtime directory. The files are read at each call,
/// because temporary directories get cleaned.
pub(crate) fn user_keys() -> Vec<Key> {
    static OF_PROCESS: LazyLock<Key> = LazyLock::new(|| Key(Digest::random()));
    let stored = directories().into_iter().filter_map(|directory| {
        directory
            .and_then(|directory| load(&directory))
            .inspect_err(|error| debug!(%error, "a runtime directory has no usable key"))
            .ok()
    });
    [*OF_PROCESS].into_iter().chain(stored).collect()
}

#[cfg(unix)]
fn directories() -> Vec<io::Result<PathBuf>> {
    mosaik_peers::discovery::runtime_directories("user")
}

/// Windows gives only the user access to `LOCALAPPDATA`.
#[cfg(not(unix))]
fn directories() -> Vec<io::Result<PathBuf>> {
    let directory =
        mosaik_peers::util::variables::path("LOCALAPPDATA").map(|base| base.join("mosaik"));
    let create = |directory: PathBuf| fs::create_dir_all(&directory).map(|()| directory);
    directory.map(create).into_iter().collect()
}

fn load(directory: &Path) -> io::Result<Key> {
    let path = directory.join("key");
    let is_damaged = match fs::read(&path).map(<[u8; 32]>::try_from) {
        Ok(Ok(bytes)) => return Ok(Key(Digest::from_bytes(bytes))),
        // The file is not synced, so a power failure can leave it empty.
        Ok(Err(_)) => true,
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(error),
    };
    let mut new = tempfile::NamedTempFile::new_in(directory)?;
    new.write_all(Digest::random().as_bytes())?;
    let named = if is_damaged {
        new.persist(&path)
    } else {
        new.persist_noclobber(&path)
    };
    match named {
        Err(failed) if failed.error.kind() != io::ErrorKind::AlreadyExists => Err(failed.error),
        // Of several processes that get here at once, all use the first one's key.
        _ => load(directory),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, std::thread};

    #[test]
    fn all_readers_get_one_key_also_after_it_is_removed_or_damaged() {
        let directory = tempfile::tempdir().unwrap();
        let (read, path) = (
            || load(directory.path()).unwrap(),
            directory.path().join("key"),
        );
        let keys = thread::scope(|scope| {
            [(); 8]
                .map(|()| scope.spawn(read))
                .map(|reader| reader.join().unwrap())
        });
        assert_eq!(keys, [read(); 8]);
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 1);
        fs::remove_file(&path).unwrap();
        assert_ne!(read(), keys[0]);
        fs::write(&path, "").unwrap();
        assert_eq!(read(), read());
    }
}
