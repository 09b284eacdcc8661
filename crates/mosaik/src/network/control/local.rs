//! Control sockets in the user's runtime directories, through which the tool finds running nodes
//! without knowing a data directory.
//!
//! Each socket is at `<runtime directory>/mosaik/control/<process id>-<random>`. The directory is
//! used only if it is private to its owner.

use {
    super::socket::Socket,
    crate::discovery::control_directories,
    mosaik_primitives::{Digest, ShortFmtExt},
    rustix::{
        io::Errno,
        process::{Pid, test_kill_process},
    },
    std::{
        collections::BTreeMap,
        fs, io,
        os::unix::net::UnixListener,
        path::{Path, PathBuf},
    },
};

const MAX_SOCKETS: usize = 4_096;

/// Binds a control socket in every usable runtime directory. All get the same file name.
pub(super) fn listen() -> Vec<io::Result<(Socket, UnixListener)>> {
    let name = format!("{}-{}", std::process::id(), Digest::random().short());
    let directories = control_directories().into_iter();
    directories
        .map(|directory| Socket::listen_in_private(&directory?, &name))
        .collect()
}

fn all() -> impl Iterator<Item = PathBuf> {
    // Skip unusable directories, because no node listens in them.
    let directories = control_directories().into_iter().flatten();
    let entries = directories.flat_map(fs::read_dir);
    let entries = entries.flat_map(|entries| entries.flatten().take(MAX_SOCKETS));
    entries
        .map(|entry| entry.path())
        .filter(|path| process(path).is_some())
}

/// Returns one socket path per node. Some may be left over from killed processes.
pub(super) fn sockets() -> Vec<PathBuf> {
    let named = all().map(|path| (path.file_name().map(ToOwned::to_owned), path));
    named.collect::<BTreeMap<_, _>>().into_values().collect()
}

fn process(socket: &Path) -> Option<Pid> {
    let (id, _) = socket.file_name()?.to_str()?.split_once('-')?;
    Pid::from_raw(id.parse().ok()?)
}

/// Removes the sockets of killed processes.
pub(super) async fn sweep() {
    let has_exited = |id| test_kill_process(id) == Err(Errno::SRCH);
    let orphans: Vec<_> = all()
        .filter(|path| process(path).is_some_and(has_exited))
        .collect();
    for path in orphans {
        // A process that seems to have exited may be alive in another PID namespace, so remove its
        // socket only if connecting to it is refused.
        let connected = Socket::connect(&path).await;
        if connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            // Another node may have removed the socket already.
            let _ = fs::remove_file(path);
        }
    }
}
