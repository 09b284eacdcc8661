//! Control sockets in the user's runtime directories, through which the tool finds running nodes
//! without knowing a data directory.
//!
//! The sockets are in `<runtime directory>/mosaik/control`, which is used only if it is private to
//! its owner. Every node has one for inspection; see [`Listed`]. A node that has joined a group has
//! another, `<process id>-<random>`, for the commands on groups.

use {
    super::{Kept, listed::Listed, socket::Socket},
    mosaik_peers::{
        discovery::control_directories,
        util::{NetworkId, PeerId},
    },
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
/// The inspection sockets of killed processes show which nodes have died, so a few are kept.
const MAX_DEAD_SOCKETS: usize = 64;

/// Returns a new name for the socket of a node with groups.
pub(super) fn file_name() -> String {
    format!("{}-{}", std::process::id(), Digest::random().short())
}

/// Binds a control socket in every usable runtime directory.
pub(super) fn listen(name: &str) -> Vec<io::Result<(Socket, UnixListener)>> {
    let directories = control_directories().into_iter();
    directories
        .map(|directory| Socket::listen_in_private(&directory?, name))
        .collect()
}

fn all() -> impl Iterator<Item = Listed> {
    // Skip unusable directories, because no node listens in them.
    let directories = control_directories().into_iter().flatten();
    let entries = directories.flat_map(fs::read_dir);
    let entries = entries.flat_map(|entries| entries.flatten().take(MAX_SOCKETS));
    entries.filter_map(|entry| Listed::parse(entry.path()))
}

/// Returns each socket once, even if it is in several directories. Some may be left over from
/// killed processes.
pub(super) fn listed() -> impl Iterator<Item = Listed> {
    let named = all().map(|entry| (entry.socket.file_name().map(ToOwned::to_owned), entry));
    named.collect::<BTreeMap<_, _>>().into_values()
}

/// Returns one socket path per node that has joined a group.
pub(super) fn sockets() -> Vec<PathBuf> {
    let of_groups = listed().filter(|entry| !entry.is_for_inspection());
    of_groups.map(|entry| entry.socket).collect()
}

fn orphans(is_for_inspection: bool) -> Vec<Listed> {
    let has_exited = |entry: &Listed| {
        let id = i32::try_from(entry.process).ok().and_then(Pid::from_raw);
        id.is_some_and(|id| test_kill_process(id) == Err(Errno::SRCH))
    };
    let of_kind = all().filter(|entry| entry.is_for_inspection() == is_for_inspection);
    of_kind.filter(has_exited).collect()
}

/// Removes the sockets through which `mosaik group` reached killed processes.
pub(super) async fn sweep() {
    remove(orphans(false)).await;
}

/// Removes the inspection sockets of this node's earlier runs. Also removes those of other killed
/// processes if there are many, unless they kept groups on disk.
pub(super) async fn sweep_inspected(
    network: &NetworkId,
    node: &PeerId,
    own: &str,
    directory: Option<&Path>,
) {
    let (network, node) = (network.short().to_string(), node.fmt_short().to_string());
    let is_earlier = |entry: &Listed| {
        // A node that was restarted with an empty data directory has another id.
        let had_directory = || {
            directory.is_some_and(|ours| {
                Kept::read(&entry.socket).is_some_and(|kept| kept.directory == ours)
            })
        };
        entry.network == network
            && !entry.socket.ends_with(own)
            && (entry.node == node || had_directory())
    };
    remove(all().filter(is_earlier).collect()).await;
    let mut orphans = orphans(true);
    orphans.retain(|entry| Kept::read(&entry.socket).is_none());
    if orphans.len() > MAX_DEAD_SOCKETS {
        remove(orphans).await;
    }
}

async fn remove(orphans: Vec<Listed>) {
    for Listed { socket, .. } in orphans {
        // A process that seems to have exited may be alive in another PID namespace, so remove its
        // socket only if connecting to it is refused.
        let connected = Socket::connect(&socket).await;
        if connected.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            Kept::remove(&socket);
            // Another node may have removed the socket already.
            let _ = fs::remove_file(socket);
        }
    }
}
