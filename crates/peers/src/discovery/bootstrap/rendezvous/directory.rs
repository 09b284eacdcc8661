//! [`Directory`]: safe access to one network's rendezvous directory.
//!
//! All operations are relative to an open directory and follow no symlinks. A directory that other
//! users own or can enter is rejected, since they could plant or read notes.

use {
    super::note::{EXPIRY, Note},
    crate::util::{NetworkId, PeerId, inspection::unix_millis, paths::anchored, variables},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    rustix::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        fs::{self, AtFlags, Dir, FileType, Mode, OFlags},
        io::Errno,
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        fmt::Display,
        fs::File,
        io::{Read, Write},
        os::unix::fs::{DirBuilderExt, MetadataExt},
        path::{Path, PathBuf},
    },
};

/// Maximum number of directory entries read per scan.
const MAX_NAMES: usize = 4_096;
const OWNER_ONLY: Mode = Mode::RWXU;
/// The mode bit that marks a note whose writer keeps it locked. A note is unlocked just after it is
/// written, and where locks fail.
const HELD: Mode = Mode::SVTX;

#[derive(Debug, thiserror::Error)]
pub(super) enum DirectoryError {
    #[error("{} belongs to another user", .0.display())]
    Foreign(PathBuf),
    #[error("{} is accessible to other users", .0.display())]
    Open(PathBuf),
    #[error("{} cannot be used: {}", .0.display(), .1)]
    Io(PathBuf, Errno),
}

/// The path of a rendezvous directory, which may not exist yet.
#[derive(Clone, Debug)]
pub(super) struct Location {
    base: PathBuf,
    network: String,
}

#[derive(Debug)]
pub(super) struct Directory(pub(super) OwnedFd);

/// Returns the absolute path to which `base` first resolved. The variables are read at every use,
/// but a relative path must not follow the working directory.
fn as_first_resolved(base: PathBuf) -> PathBuf {
    static RESOLVED: Mutex<BTreeMap<PathBuf, PathBuf>> = Mutex::new(BTreeMap::new());
    let mut resolved = RESOLVED.lock();
    resolved
        .entry(base)
        .or_insert_with_key(|base| anchored(base))
        .clone()
}

impl Location {
    /// Returns all directories in which this user's nodes advertise their addresses for `network`.
    pub(super) fn all(network: &impl Display) -> Vec<Self> {
        let user = rustix::process::geteuid().as_raw();
        // A process running as root may inherit another user's `XDG_RUNTIME_DIR`, and must not
        // write there.
        let is_own = |path: &Path| {
            let metadata = std::fs::metadata(path);
            metadata.is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == user)
        };
        let bases = bases(user, variables::path, std::env::temp_dir(), is_own);
        let bases = bases.into_iter();
        bases
            .map(|base| Self::under(as_first_resolved(base), network))
            .collect()
    }

    /// Opens the directories called `name`, which all networks share. Skips unusable ones silently,
    /// because local peer discovery already reports them.
    pub(super) fn open_shared(name: &str) -> impl Iterator<Item = Directory> {
        Self::all(&name)
            .into_iter()
            .filter_map(|location| location.open().ok())
    }

    pub(super) fn under(base: PathBuf, network: &impl Display) -> Self {
        Self {
            base,
            network: network.to_string(),
        }
    }

    pub(super) fn open(&self) -> Result<Directory, DirectoryError> {
        if let Some(parent) = self.base.parent() {
            // Create `MOSAIK_RUNTIME_DIR` if it is missing. The next step reports any failure.
            let _ = std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(parent);
        }
        let base = open_own(fs::CWD, &self.base, &self.base)?;
        let path = self.base.join(&self.network);
        let network = open_own(base.as_fd(), Path::new(&self.network), &path)?;
        Ok(Directory(network))
    }

    pub(super) fn remove_if_empty(&self) {
        if let Ok(base) = open_own(fs::CWD, &self.base, &self.base) {
            // Fails if the directory is not empty or was already removed.
            let _ = fs::unlinkat(base, &*self.network, AtFlags::REMOVEDIR);
        }
    }
}

/// Returns the base directories under which this user's nodes advertise their addresses.
///
/// Environments differ: cron jobs lack `XDG_RUNTIME_DIR`, and services may have their own temporary
/// directory. Using all candidates gives any two processes one in common. `MOSAIK_RUNTIME_DIR`
/// overrides them all, which isolates the processes that set it.
fn bases(
    user: u32,
    from_env: impl Fn(&str) -> Option<PathBuf>,
    temporary: PathBuf,
    is_own: impl Fn(&Path) -> bool,
) -> Vec<PathBuf> {
    if let Some(only) = from_env(variables::RUNTIME_DIR) {
        return vec![only.join("mosaik")];
    }
    let session = from_env("XDG_RUNTIME_DIR");
    // Also try the usual value of `XDG_RUNTIME_DIR`, in case that variable is unset.
    let usual = PathBuf::from(format!("/run/user/{user}"));
    let mut bases: Vec<_> = session
        .into_iter()
        .chain([usual])
        .filter(|runtime| is_own(runtime))
        .map(|runtime| runtime.join("mosaik"))
        .collect();
    let shared = [temporary, PathBuf::from("/tmp")].into_iter();
    bases.extend(shared.map(|shared| shared.join(format!("mosaik-{user}"))));
    let mut seen = std::collections::BTreeSet::new();
    bases.retain(|base| seen.insert(base.clone()));
    bases
}

/// Returns the owner-only directories for control sockets, creating them if necessary.
pub fn control_directories() -> Vec<std::io::Result<PathBuf>> {
    runtime_directories("control")
}

/// Returns the owner-only directory `name` in each runtime directory, creating it if necessary. Two
/// processes that can find each other on this machine have at least one in common.
pub fn runtime_directories(name: &str) -> Vec<std::io::Result<PathBuf>> {
    let open = |location: Location| {
        location.open().map_err(std::io::Error::other)?;
        std::path::absolute(location.base.join(location.network))
    };
    Location::all(&name).into_iter().map(open).collect()
}

/// Lists this user's running nodes by network. Modifies nothing, and skips unreadable files.
pub(in crate::discovery) fn networks() -> BTreeMap<NetworkId, BTreeSet<PeerId>> {
    let mut networks: BTreeMap<NetworkId, BTreeSet<PeerId>> = BTreeMap::new();
    for location in Location::all(&NetworkId::zero()) {
        let entries = std::fs::read_dir(&location.base).into_iter().flatten();
        let names = entries.flatten().map(|entry| entry.file_name());
        let ids = names.filter_map(|name| NetworkId::from_hex(name.to_str()?));
        for network in ids.take(MAX_NAMES) {
            let path = location.base.join(network.to_string());
            let Ok(directory) = open_existing(fs::CWD, &path, &path).map(Directory) else {
                continue;
            };
            let runs = |peer: &PeerId| {
                let note = directory.read(peer);
                let note = note.and_then(|bytes| Note::decode(&bytes, &network, peer).ok());
                note.is_some_and(|note| !note.is_stale())
            };
            let names = directory.names().unwrap_or_default();
            let peers = names.iter().filter_map(|name| name.parse().ok());
            let peers: BTreeSet<PeerId> = peers.filter(runs).collect();
            if !peers.is_empty() {
                networks.entry(network).or_default().extend(peers);
            }
        }
    }
    networks
}

/// Opens a directory owned by the current user, creating it if necessary.
fn open_own(parent: BorrowedFd<'_>, name: &Path, path: &Path) -> Result<OwnedFd, DirectoryError> {
    let failed = |errno| DirectoryError::Io(path.to_owned(), errno);
    match fs::mkdirat(parent, name, OWNER_ONLY) {
        Ok(()) | Err(Errno::EXIST) => {}
        Err(errno) => return Err(failed(errno)),
    }
    open_existing(parent, name, path)
}

/// Opens an existing directory, and fails unless the current user owns it.
fn open_existing(
    parent: BorrowedFd<'_>,
    name: &Path,
    path: &Path,
) -> Result<OwnedFd, DirectoryError> {
    let failed = |errno| DirectoryError::Io(path.to_owned(), errno);
    let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let directory = fs::openat(parent, name, flags, Mode::empty()).map_err(failed)?;
    let status = fs::fstat(&directory).map_err(failed)?;
    if status.st_uid != rustix::process::geteuid().as_raw() {
        return Err(DirectoryError::Foreign(path.to_owned()));
    }
    if Mode::from_raw_mode(status.st_mode).intersects(Mode::RWXG | Mode::RWXO) {
        return Err(DirectoryError::Open(path.to_owned()));
    }
    Ok(directory)
}

impl Directory {
    /// Opens a file for reading and writing. A file that `flags` creates is owner-only.
    pub(super) fn open_file(&self, name: &str, flags: OFlags) -> std::io::Result<File> {
        let flags = flags | OFlags::RDWR | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(fs::openat(&self.0, name, flags, Mode::RUSR | Mode::WUSR)?.into())
    }

    /// Returns the peers that have an address file in this directory, in no particular order.
    pub(super) fn peers(&self, except: &BTreeSet<Digest>) -> Result<Vec<PeerId>, Errno> {
        let mut peers = Vec::new();
        for name in self.names()? {
            // Parsing an id is costly, because it checks the key.
            if Digest::from_hex(&name).is_some_and(|id| except.contains(&id)) {
                continue;
            }
            match name.parse::<PeerId>() {
                Ok(peer) if peer.to_string() == name => peers.push(peer),
                _ => self.remove_leftover(&name),
            }
        }
        Ok(peers)
    }

    pub(super) fn names(&self) -> Result<Vec<String>, Errno> {
        let mut names = Vec::new();
        for entry in Dir::read_from(&self.0)? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().to_str()
                && name != "."
                && name != ".."
            {
                names.push(name.to_owned());
            }
            if names.len() == MAX_NAMES {
                break;
            }
        }
        Ok(names)
    }

    /// Removes an old temporary file, left by a process that exited while writing its addresses.
    fn remove_leftover(&self, name: &str) {
        let Ok(status) = fs::statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW) else {
            return;
        };
        let now = unix_millis() / 1_000;
        let age_s = now.saturating_sub(u64::try_from(status.st_mtime).unwrap_or(0));
        let is_file = FileType::from_raw_mode(status.st_mode) == FileType::RegularFile;
        if name.starts_with('.') && is_file && age_s > EXPIRY.as_secs() {
            self.remove_file(name);
        }
    }

    /// Reads the file in which `peer` advertises its addresses, or returns `None` if that fails.
    pub(super) fn read(&self, peer: &PeerId) -> Option<Vec<u8>> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let file = fs::openat(&self.0, peer.to_string(), flags, Mode::empty()).ok()?;
        let status = fs::fstat(&file).ok()?;
        if FileType::from_raw_mode(status.st_mode) != FileType::RegularFile {
            return None;
        }
        let file = File::from(file);
        // Remove a note whose writer has exited and so released its lock. A writer also unlocks a
        // note that it has replaced, but that file has no links left.
        if Mode::from_raw_mode(status.st_mode).contains(HELD)
            && file.try_lock_shared().is_ok()
            && fs::fstat(&file).ok()?.st_nlink > 0
        {
            self.remove(peer);
            return None;
        }
        let mut bytes = Vec::new();
        file.take(Note::MAX_BYTES as u64 + 1)
            .read_to_end(&mut bytes)
            .ok()?;
        Some(bytes)
    }

    /// Locks the note of `peer`, so that it is valid only while the returned file is open. A
    /// process id cannot show that a container has ended, since its next process has the same one.
    pub(super) fn hold(&self, peer: &PeerId) -> std::io::Result<File> {
        let file = self.open_file(&peer.to_string(), OFlags::empty())?;
        file.try_lock()?;
        fs::fchmod(&file, Mode::RUSR | Mode::WUSR | HELD)?;
        Ok(file)
    }

    /// Atomically replaces the file in which `peer` advertises its addresses.
    pub(super) fn write(&self, peer: &PeerId, note: &[u8]) -> std::io::Result<()> {
        let name = peer.to_string();
        let temporary = format!(".{name}");
        match fs::unlinkat(&self.0, &*temporary, AtFlags::empty()) {
            Ok(()) | Err(Errno::NOENT) => {}
            Err(errno) => return Err(errno.into()),
        }
        let flags =
            OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mode = Mode::RUSR | Mode::WUSR;
        let file = fs::openat(&self.0, &*temporary, flags, mode)?;
        File::from(file).write_all(note)?;
        fs::renameat(&self.0, &*temporary, &self.0, &*name)?;
        Ok(())
    }

    /// Removes the file in which `peer` advertises its addresses, if it exists.
    pub(super) fn remove(&self, peer: &PeerId) {
        self.remove_file(&peer.to_string());
    }

    pub(super) fn remove_file(&self, name: &str) {
        // Ignore errors: another node may have removed the file already, and a leftover file has no
        // effect.
        let _ = fs::unlinkat(&self.0, name, AtFlags::empty());
    }
}

#[cfg(test)]
pub(in crate::discovery) mod tests {
    use {super::*, iroh::SecretKey, std::os::unix::fs::PermissionsExt};

    /// A directory that is removed at the end of the test.
    pub(in crate::discovery) struct Scratch(pub(in crate::discovery) tempfile::TempDir);

    impl Scratch {
        pub(in crate::discovery) fn new() -> Self {
            Self(tempfile::tempdir().unwrap())
        }

        fn location(&self) -> Location {
            Location::under(self.0.path().join("mosaik"), &NetworkId::from("net"))
        }
    }

    fn peer(n: u8) -> PeerId {
        SecretKey::from_bytes(&[n; 32]).public()
    }

    fn set_mode(path: &Path, mode: u32) {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
    }

    /// Returns the base directories chosen in the given environment, for an arbitrary user id (7).
    fn used(env: &[(&str, &str)], temporary: &str, has_session: bool) -> Vec<PathBuf> {
        let from_env = |name: &str| {
            let value = env.iter().find(|(key, _)| *key == name);
            value.map(|(_, value)| PathBuf::from(value))
        };
        let is_own = |path: &Path| {
            path == Path::new("/elsewhere") || has_session && path == Path::new("/run/user/7")
        };
        bases(7, from_env, PathBuf::from(temporary), is_own)
    }

    #[test]
    fn a_missing_runtime_directory_is_created() {
        let scratch = Scratch::new();
        let location = Location::under(scratch.0.path().join("not/yet/mosaik"), &NetworkId::zero());
        location.open().unwrap();
    }

    #[test]
    fn processes_of_one_user_share_a_directory_in_any_environment() {
        let told = [
            used(&[], "/tmp", false),
            used(&[], "/tmp", true),
            used(&[("XDG_RUNTIME_DIR", "/run/user/7")], "/tmp", true),
            used(&[("XDG_RUNTIME_DIR", "/elsewhere")], "/tmp", true),
            used(&[("XDG_RUNTIME_DIR", "/elsewhere")], "/tmp", false),
            used(&[("XDG_RUNTIME_DIR", "/run/user/1000")], "/tmp", false),
            used(&[], "/var/folders/x", false),
        ];
        for (one, other) in told
            .iter()
            .flat_map(|one| told.iter().map(move |o| (one, o)))
        {
            assert!(
                one.iter().any(|base| other.contains(base)),
                "{one:?} {other:?}"
            );
        }
        // No directory is listed twice, and `MOSAIK_RUNTIME_DIR` replaces all the others.
        assert_eq!(told[2].len(), 2);
        let private = used(
            &[("MOSAIK_RUNTIME_DIR", "/mine"), ("XDG_RUNTIME_DIR", "/x")],
            "/tmp",
            true,
        );
        assert_eq!(private, [PathBuf::from("/mine/mosaik")]);
    }

    #[test]
    fn notes_are_written_read_listed_and_removed() {
        let scratch = Scratch::new();
        let directory = scratch.location().open().unwrap();
        directory.write(&peer(1), b"one").unwrap();
        directory.write(&peer(1), b"another").unwrap();
        directory.write(&peer(2), b"two").unwrap();
        assert_eq!(directory.read(&peer(1)).unwrap(), b"another");
        assert_eq!(directory.read(&peer(3)), None);
        let mut peers = directory.peers(&BTreeSet::new()).unwrap();
        peers.sort();
        let mut expected = [peer(1), peer(2)];
        expected.sort();
        assert_eq!(peers, expected);
        directory.remove(&peer(1));
        directory.remove(&peer(1));
        assert_eq!(directory.peers(&BTreeSet::new()).unwrap(), [peer(2)]);
        scratch.location().remove_if_empty();
        assert_eq!(directory.peers(&BTreeSet::new()).unwrap(), [peer(2)]);
        directory.remove(&peer(2));
        scratch.location().remove_if_empty();
        assert!(directory.write(&peer(1), b"into nowhere").is_err());
        scratch
            .location()
            .open()
            .unwrap()
            .write(&peer(1), b"anew")
            .unwrap();
    }

    #[test]
    fn created_files_and_directories_are_owner_only() {
        let scratch = Scratch::new();
        scratch
            .location()
            .open()
            .unwrap()
            .write(&peer(1), b"note")
            .unwrap();
        let base = scratch.0.path().join("mosaik");
        let network = base.join(NetworkId::from("net").to_string());
        let mode = |path: &Path| std::fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&base), mode(&network)), (0o700, 0o700));
        assert_eq!(mode(&network.join(peer(1).to_string())), 0o600);
    }

    #[test]
    fn directory_accessible_to_other_users_is_refused() {
        let scratch = Scratch::new();
        drop(scratch.location().open().unwrap());
        set_mode(&scratch.0.path().join("mosaik"), 0o755);
        assert!(matches!(
            scratch.location().open(),
            Err(DirectoryError::Open(_))
        ));
    }

    #[test]
    fn links_are_not_followed() {
        let scratch = Scratch::new();
        let elsewhere = scratch.0.path().join("elsewhere");
        std::fs::create_dir(&elsewhere).unwrap();
        set_mode(&elsewhere, 0o700);
        std::os::unix::fs::symlink(&elsewhere, scratch.0.path().join("mosaik")).unwrap();
        assert!(matches!(
            scratch.location().open(),
            Err(DirectoryError::Io(_, _))
        ));

        std::fs::remove_file(scratch.0.path().join("mosaik")).unwrap();
        let directory = scratch.location().open().unwrap();
        let network = scratch
            .0
            .path()
            .join("mosaik")
            .join(NetworkId::from("net").to_string());
        std::fs::write(elsewhere.join("note"), b"outside").unwrap();
        let link = network.join(peer(1).to_string());
        std::os::unix::fs::symlink(elsewhere.join("note"), &link).unwrap();
        assert_eq!(directory.read(&peer(1)), None);
        directory.write(&peer(1), b"inside").unwrap();
        assert_eq!(std::fs::read(elsewhere.join("note")).unwrap(), b"outside");
        assert_eq!(directory.read(&peer(1)).unwrap(), b"inside");
    }

    #[test]
    fn non_files_are_skipped_and_long_files_are_truncated() {
        let scratch = Scratch::new();
        let directory = scratch.location().open().unwrap();
        let network = scratch
            .0
            .path()
            .join("mosaik")
            .join(NetworkId::from("net").to_string());
        std::fs::create_dir(network.join(peer(1).to_string())).unwrap();
        assert_eq!(directory.read(&peer(1)), None);
        directory.write(&peer(2), &vec![0; 1 << 20]).unwrap();
        assert_eq!(directory.read(&peer(2)).unwrap().len(), Note::MAX_BYTES + 1);
    }
}
