//! Creates and connects to control sockets, even if their path is too long for a socket address.

use {
    mosaik_peers::util::unless_missing,
    std::{
        fs::{self, DirBuilder, File, Permissions},
        io,
        os::unix::{
            fs::{DirBuilderExt, PermissionsExt, symlink},
            io::AsRawFd,
            net::{SocketAddr, UnixListener},
        },
        path::{Path, PathBuf},
    },
};

pub(super) const NAME: &str = "control.sock";
/// A private directory that holds the socket until its permissions are restricted.
const STAGING: &str = "control.new";

/// A path to a directory that is short enough for socket addresses, which hold about 100 bytes.
enum ShortPath {
    Direct(PathBuf),
    /// An open directory, reached through Linux's `/proc`.
    Descriptor(File),
    /// A temporary directory that holds a symbolic link to the target.
    Link(tempfile::TempDir),
}

impl ShortPath {
    /// Makes a path that is short enough for the socket `name` in `directory`.
    fn new(directory: &Path, name: impl AsRef<Path>) -> io::Result<Self> {
        if SocketAddr::from_pathname(directory.join(name)).is_ok() {
            Ok(Self::Direct(directory.to_owned()))
        } else if cfg!(target_os = "linux") && Path::new("/proc/self/fd").exists() {
            File::open(directory).map(Self::Descriptor)
        } else {
            Self::link(directory)
        }
    }

    fn link(directory: &Path) -> io::Result<Self> {
        // Use `/tmp`, because `TMPDIR` may itself be too long for a socket address.
        let parent = tempfile::Builder::new()
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in("/tmp")?;
        symlink(std::path::absolute(directory)?, parent.path().join("link"))?;
        Ok(Self::Link(parent))
    }

    /// Returns a path to `name` that is valid until `self` is dropped.
    fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        match self {
            Self::Direct(path) => path.join(name),
            Self::Descriptor(file) => {
                Path::new(&format!("/proc/self/fd/{}", file.as_raw_fd())).join(name)
            }
            Self::Link(parent) => parent.path().join("link").join(name),
        }
    }
}

/// The file of a listening socket, removed on drop.
#[derive(Debug)]
pub(super) struct Socket {
    pub(super) path: PathBuf,
}

impl Socket {
    /// Listens on the control socket of a data directory. The caller must hold the directory's
    /// lock, so no other node is using it and any existing socket can be replaced.
    pub(super) fn listen(directory: &Path) -> io::Result<(Self, UnixListener)> {
        // Use an absolute path, as the working directory may change before the socket is removed.
        let directory = std::path::absolute(directory)?;
        let path = directory.join(NAME);
        let staging = directory.join(STAGING);
        unless_missing(fs::remove_file(&path))?;
        unless_missing(fs::remove_file(staging.join(NAME)))?;
        match DirBuilder::new().mode(0o700).create(&staging) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let short = ShortPath::new(&directory, Path::new(STAGING).join(NAME))?;
        let made = short.join(STAGING).join(NAME);
        let listener = UnixListener::bind(&made).and_then(|listener| {
            fs::set_permissions(&made, Permissions::from_mode(0o600))?;
            fs::rename(&made, &path)?;
            Ok(listener)
        });
        // Best effort: the next start removes any leftovers.
        let _ = fs::remove_dir(&staging);
        Ok((Self { path }, listener?))
    }

    /// Listens under a new name in a directory that only its owner can enter.
    pub(super) fn listen_in_private(
        directory: &Path,
        name: &str,
    ) -> io::Result<(Self, UnixListener)> {
        // Bind under a hidden name and then rename. Otherwise another process could find the socket
        // before it is listening, and mistake it for one left behind by a dead process.
        let hidden = format!(".{name}");
        let short = ShortPath::new(directory, &hidden)?;
        let staging = short.join(hidden);
        let listener = UnixListener::bind(&staging)?;
        let path = directory.join(name);
        fs::rename(staging, &path)?;
        Ok((Self { path }, listener))
    }

    pub(super) async fn connect(path: &Path) -> io::Result<tokio::net::UnixStream> {
        let parts = path.parent().zip(path.file_name());
        let (directory, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
        let short = ShortPath::new(directory, name)?;
        tokio::net::UnixStream::connect(short.join(name)).await
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Best effort: a stale socket refuses connections, and the next start removes it.
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_socket_with_a_long_path_is_bound_through_a_temporary_link() {
        let directory = tempfile::TempDir::with_prefix("long".repeat(40)).unwrap();
        let short = ShortPath::link(directory.path()).unwrap();
        let alias = short.join(NAME);
        let _listener = UnixListener::bind(&alias).unwrap();
        Socket::connect(&alias).await.unwrap();
        drop(short);
        assert!(!alias.exists());
        Socket::connect(&directory.path().join(NAME)).await.unwrap();
    }
}
