//! A control socket: its place, and how it is reached where its path is too long
//! for a socket's name.

use std::{
    fs::{self, DirBuilder, File, Permissions},
    io,
    os::unix::{
        fs::{DirBuilderExt, PermissionsExt},
        net::{SocketAddr, UnixListener},
    },
    path::{Path, PathBuf},
};

pub(super) const NAME: &str = "control.sock";
/// Where the socket is made, so that nobody can connect before it is its owner's only.
const UNFINISHED: &str = "control.new";

/// A directory under a name that is short enough for the sockets in it.
struct Reached {
    path: PathBuf,
    /// What the short name stands for.
    _directory: Option<File>,
}

impl Reached {
    fn new(directory: &Path) -> io::Result<Self> {
        let longest = directory.join(UNFINISHED).join(NAME);
        match SocketAddr::from_pathname(longest) {
            Ok(_) => Ok(Self {
                path: directory.to_owned(),
                _directory: None,
            }),
            // A name has room for about a hundred bytes. Linux has a short one for each open file.
            Err(error) if cfg!(target_os = "linux") => {
                let opened = File::open(directory)?;
                let number = std::os::fd::AsRawFd::as_raw_fd(&opened);
                let path = PathBuf::from(format!("/proc/self/fd/{number}"));
                if !path.exists() {
                    return Err(error);
                }
                Ok(Self {
                    path,
                    _directory: Some(opened),
                })
            }
            Err(error) => Err(error),
        }
    }
}

/// A listening socket; its name goes with it.
#[derive(Debug)]
pub(super) struct Socket {
    path: PathBuf,
}

impl Socket {
    /// Listens in a directory whose store this process has open: a socket that is there is left over.
    pub(super) fn listen(directory: &Path) -> io::Result<(Self, UnixListener)> {
        // The program may go elsewhere before it ends.
        let directory = std::path::absolute(directory)?;
        let path = directory.join(NAME);
        let unfinished = directory.join(UNFINISHED);
        remove(&path)?;
        remove(&unfinished.join(NAME))?;
        match DirBuilder::new().mode(0o700).create(&unfinished) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let reached = Reached::new(&directory)?;
        let made = reached.path.join(UNFINISHED).join(NAME);
        let listener = UnixListener::bind(&made).and_then(|listener| {
            fs::set_permissions(&made, Permissions::from_mode(0o600))?;
            fs::rename(&made, &path)?;
            Ok(listener)
        });
        // Empty, unless binding has failed half way; the next start sees to that.
        let _ = fs::remove_dir(&unfinished);
        Ok((Self { path }, listener?))
    }

    /// Listens under a new name in a directory that only its owner can enter.
    pub(super) fn listen_in_private(
        directory: &Path,
        name: &str,
    ) -> io::Result<(Self, UnixListener)> {
        let reached = Reached::new(directory)?;
        // It gets its name once it accepts connections, or it would look left over.
        let unfinished = reached.path.join(format!(".{name}"));
        let listener = UnixListener::bind(&unfinished)?;
        let path = directory.join(name);
        fs::rename(unfinished, &path)?;
        Ok((Self { path }, listener))
    }

    /// Connects to the socket at `path`.
    pub(super) async fn connect(path: &Path) -> io::Result<tokio::net::UnixStream> {
        let parts = path.parent().zip(path.file_name());
        let (directory, name) = parts.ok_or(io::ErrorKind::InvalidInput)?;
        let reached = Reached::new(directory)?;
        tokio::net::UnixStream::connect(reached.path.join(name)).await
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // Where it cannot be removed, the next start does it, and until then nobody answers there.
        let _ = fs::remove_file(&self.path);
    }
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
