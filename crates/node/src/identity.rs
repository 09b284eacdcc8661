//! The identity that a node keeps in its data directory.
//!
//! The file holds the secret key and, to detect corruption, its public key. A damaged or missing
//! identity is never replaced if a store exists, because the group logs belong to that identity.

use {
    super::environment::check_private,
    iroh::SecretKey,
    mosaik_peers::util::{IDENTITY_FILE, PeerId},
    mosaik_storage::create_private,
    std::{
        fs::{self, File, OpenOptions},
        io::{self, Read, Write},
        path::Path,
    },
};

/// The database file, which exists if anything was ever stored.
pub(super) const STORE_FILE: &str = "groups.redb";

/// Loads the node's secret key from `directory`. If the key is missing, generates one and syncs it
/// to an owner-only file, unless the directory already has a database, which is an error.
pub(super) fn load(directory: &Path) -> io::Result<SecretKey> {
    let path = directory.join(IDENTITY_FILE);
    if let Some(file) = open(&path)? {
        check_private(&path).map_err(|why| {
            let why = format!("{}: {why}", path.display());
            io::Error::new(io::ErrorKind::PermissionDenied, why)
        })?;
        return read(file).map_err(|error| unusable(&path, &error));
    }
    if directory.join(STORE_FILE).try_exists()? {
        let why = "missing, but the directory contains a store";
        return Err(unusable(&path, &why));
    }
    create_private(directory).map_err(|error| {
        io::Error::new(error.kind(), format!("{}: {error}", directory.display()))
    })?;
    let key = SecretKey::generate();
    // Several processes may get here at once. Each writes its key to a temporary file and tries to
    // hard-link that file to `path`. Only the first succeeds, and all then use its key.
    let new = directory.join(format!("identity.{}", key.public().fmt_short()));
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let mut file = options.open(&new)?;
    file.write_all(&key.to_bytes())?;
    file.write_all(key.public().as_bytes())?;
    mosaik_storage::sync_file(&file)?;
    // Linking publishes the complete file atomically.
    let named = fs::hard_link(&new, &path);
    let named = match named {
        // Fall back to renaming on file systems without hard links.
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists && !path.try_exists()? => {
            fs::rename(&new, &path)
        }
        named => fs::remove_file(&new).and(named),
    };
    match named {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return load(directory),
        named => named?,
    }
    sync_ancestors(directory)?;
    Ok(key)
}

/// Returns the id of the identity in a data directory. If there is none, `create` creates it.
pub fn stored_id(directory: &Path, create: bool) -> io::Result<Option<PeerId>> {
    // If the file cannot be examined, `load` explains why.
    let is_missing = matches!(directory.join(IDENTITY_FILE).try_exists(), Ok(false));
    if is_missing && !create {
        return Ok(None);
    }
    load(directory).map(|key| Some(key.public()))
}

/// Fails if there is an identity in `directory` that cannot be used.
pub(super) fn check(directory: &Path) -> io::Result<()> {
    let path = directory.join(IDENTITY_FILE);
    if let Some(file) = open(&path)? {
        read(file).map_err(|error| unusable(&path, &error))?;
    }
    Ok(())
}

/// Opens the identity's file. Returns `None` if the file is missing.
fn open(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Err(permission_error(path, &error))
        }
        Err(error) => Err(unusable(path, &error)),
    }
}

/// Syncs the directory and its ancestors, which may also have just been created.
#[cfg_attr(not(unix), expect(unused_variables))]
fn sync_ancestors(directory: &Path) -> io::Result<()> {
    #[cfg(unix)]
    for directory in directory.canonicalize()?.ancestors() {
        match File::open(directory).and_then(|directory| mosaik_storage::sync_file(&directory)) {
            // We created nothing in a directory that we cannot open, so it needs no sync.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            // Some file systems cannot sync directories.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => break,
            synced => synced?,
        }
    }
    Ok(())
}

fn read(file: File) -> io::Result<SecretKey> {
    let (mut secret, mut public) = ([0; 32], Vec::new());
    let mut file = file.take(65);
    file.read_exact(&mut secret)?;
    file.read_to_end(&mut public)?;
    let key = SecretKey::from_bytes(&secret);
    if public == key.public().as_bytes() {
        Ok(key)
    } else {
        Err(io::Error::other("damaged"))
    }
}

/// Builds the error for an identity file that another user owns.
fn permission_error(path: &Path, error: &io::Error) -> io::Error {
    let text = format!(
        "{}: {error}. Only the directory's owner and root can use it",
        path.display()
    );
    io::Error::new(error.kind(), text)
}

fn unusable(path: &Path, what: &dyn std::fmt::Display) -> io::Error {
    let path = path.display();
    io::Error::other(format!(
        "{path}: {what}. Check the path, restore the file, give the node's key to the builder, or \
         use a new directory to become another node"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_is_created_once_and_persisted() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("node");
        let made = load(&directory).expect("made");
        let kept = load(&directory).expect("kept");
        assert_eq!(made.to_bytes(), kept.to_bytes());
        #[cfg(unix)]
        {
            let mode = std::os::unix::fs::PermissionsExt::mode(
                &fs::metadata(&directory).expect("a directory").permissions(),
            );
            assert_eq!(mode & 0o077, 0, "only the owner has access");
        }
    }

    // Guarantees: G6
    #[test]
    fn concurrent_loads_create_one_identity() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("node");
        let keys: Vec<_> = std::thread::scope(|scope| {
            let starts: Vec<_> = (0..8).map(|_| scope.spawn(|| load(&directory))).collect();
            let keys = starts
                .into_iter()
                .map(|start| start.join().expect("no panic"));
            keys.map(|key| key.expect("loaded").to_bytes()).collect()
        });
        assert!(keys.windows(2).all(|pair| pair[0] == pair[1]));
        let files = fs::read_dir(&directory).expect("listed").count();
        assert_eq!(files, 1, "no temporary files remain");
    }

    // Guarantees: G6
    #[test]
    fn a_damaged_or_lost_identity_is_not_replaced() {
        let temp = tempfile::tempdir().unwrap();
        let directory = temp.path().join("node");
        load(&directory).expect("made");
        let path = directory.join(IDENTITY_FILE);
        let good = fs::read(&path).expect("read");
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            fs::write(&path, &bad).expect("written");
            let error = load(&directory).expect_err("corruption of any byte is detected");
            assert!(error.to_string().contains("identity: damaged"), "{error}");
            assert_eq!(fs::read(&path).expect("read"), bad, "the file is unchanged");
        }
        for other in [&good[..40], &[good.clone(), vec![0]].concat()] {
            fs::write(&path, other).expect("written");
            load(&directory).expect_err("a wrong length is detected");
        }
        fs::remove_file(&path).expect("removed");
        fs::write(directory.join(STORE_FILE), b"logs").expect("written");
        load(&directory).expect_err("a store needs its original identity");
        assert!(!path.exists());
    }
}
