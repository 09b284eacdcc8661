//! `KnownServers`: what this machine knows of a network's servers, also while they are stopped.
//!
//! Servers and their clients note in the runtime directories what the servers keep, so that a node
//! without a role creates no private copy of it. A *key* stands for a collection's kind and name,
//! or is a group's id.
//!
//! ```text
//! servers/NETWORK/CLUSTER/keys/KEY          an empty file
//! servers/NETWORK/CLUSTER/directories/HASH  the path of a server's data directory on this machine
//! ```
//!
//! A server also writes its notes to the state directory. All functions here block.

use {
    super::{
        Reservation, children, directories, id_of, note_name, read_path, real_path, roots,
        roots_for, runtime_roots,
    },
    crate::naming::KEEPERS,
    mosaik_peers::{
        discovery::{Discovery, Obstacle},
        util::{NetworkId, make_room, remove_if_empty, unless_missing},
    },
    mosaik_primitives::Digest,
    std::{
        collections::BTreeSet,
        fs, io,
        path::{Path, PathBuf},
    },
};

const FOLDER: &str = "servers";
const KEYS: &str = "keys";
const DIRECTORIES: &str = "directories";
/// The most keys that clients note for one cluster. A server's keys are bounded by its registry.
const MAX_CLIENT_KEYS: usize = 4_096;
/// The most clusters of one network that are noted.
const MAX_CLUSTERS: usize = 64;
const MAX_SWEPT: usize = 64;

#[derive(Debug)]
pub(crate) struct KnownServers {
    network: NetworkId,
    clusters: Vec<PathBuf>,
    is_refused: bool,
}

impl KnownServers {
    pub(crate) fn read(discovery: &Discovery) -> Self {
        let clusters = folders(discovery, roots(FOLDER)).flat_map(children);
        let is_refused = discovery.attempts().iter().any(|attempt| {
            attempt.obstacle == Some(Obstacle::TicketRefusedThere)
                && discovery
                    .entry(&attempt.address.id)
                    .is_some_and(|peer| peer.functions().contains(&KEEPERS.into()))
        });
        Self {
            network: *discovery.links().network_id(),
            clusters: clusters.filter(|cluster| !is_erased(cluster)).collect(),
            is_refused,
        }
    }

    pub(crate) fn reservation(&self, keys: &[Digest]) -> Option<Reservation> {
        if self.is_refused {
            return Some(Reservation::Refused);
        }
        let keeps = |cluster: &PathBuf| {
            keys.iter()
                .any(|key| cluster.join(KEYS).join(key.to_string()).exists())
        };
        self.clusters
            .iter()
            .any(keeps)
            .then_some(Reservation::Kept(self.network))
    }
}

pub(super) fn all_networks() -> impl Iterator<Item = (NetworkId, PathBuf)> {
    let folders = roots(FOLDER).flat_map(children);
    folders.filter_map(|folder| Some((id_of(&folder)?, folder)))
}

fn folders(
    discovery: &Discovery,
    roots: impl IntoIterator<Item = PathBuf>,
) -> impl Iterator<Item = PathBuf> {
    let network = discovery.links().network_id().to_string();
    let roots = roots
        .into_iter()
        .filter(|_| discovery.uses_runtime_directory());
    roots.map(move |root| root.join(&network))
}

/// Returns whether the cluster had servers on this machine, and all their data is gone.
fn is_erased(cluster: &Path) -> bool {
    // A node of another network removes the note on a directory when it takes the directory over.
    let is_noted = |note: &Path| {
        let network = id_of(cluster.parent()?)?;
        let name = directories::folder_name(&network, note.file_name()?.to_str()?);
        let root = cluster.ancestors().nth(3)?;
        Some(root.join(directories::FOLDER).join(name).exists())
    };
    let is_gone = |note: PathBuf| {
        read_path(&note).is_some_and(|directory| {
            !directories::has_data(&directory) || is_noted(&note) == Some(false)
        })
    };
    let mut notes = children(cluster.join(DIRECTORIES)).peekable();
    notes.peek().is_some() && notes.all(is_gone)
}

/// Changes the notes on a running cluster in each of the network's `folders`. A node works without
/// them.
fn edit(
    folders: impl Iterator<Item = PathBuf>,
    cluster: u64,
    change: impl Fn(&Path) -> io::Result<()>,
) {
    let edit_in = |network: PathBuf| {
        let cluster = network.join(format!("{cluster:016x}"));
        if !cluster.exists() {
            make_room(&network, MAX_CLUSTERS, |_| true)?;
        } else if is_erased(&cluster) {
            // The cluster has moved to other directories or machines.
            unless_missing(fs::remove_dir_all(cluster.join(DIRECTORIES)))?;
        }
        fs::create_dir_all(cluster.join(KEYS))?;
        change(&cluster)
    };
    for error in folders.filter_map(|network| edit_in(network).err()) {
        info!(%error, "cannot note the servers' names in the runtime directory, so a node without a role may create a private copy");
    }
}

/// Notes that this node has used a group of `cluster`, which has this `name` if it is a collection.
pub fn note_use(discovery: &Discovery, cluster: u64, group: Digest, name: Option<Digest>) {
    edit(
        folders(discovery, runtime_roots(FOLDER)),
        cluster,
        |cluster| {
            // If a server runs on this machine, note only the group's id. That server knows better
            // whether the collection has taken its name, and removes outdated keys.
            let has_server = cluster.join(DIRECTORIES).exists();
            let file = |key: Digest| cluster.join(KEYS).join(key.to_string());
            let named = file(name.unwrap_or(group));
            if named.exists() {
                return Ok(());
            }
            if has_server {
                return fs::write(file(group), []);
            }
            make_room(&cluster.join(KEYS), MAX_CLIENT_KEYS, |_| true)?;
            fs::write(named, [])
        },
    );
}

/// Notes that the server with this data directory keeps exactly `keys`.
pub fn note_server(discovery: &Discovery, cluster: u64, directory: &Path, keys: &[Digest]) {
    let note = Path::new(DIRECTORIES).join(note_name(directory));
    let directory = real_path(directory);
    edit(
        folders(discovery, roots_for(FOLDER, &directory)),
        cluster,
        |cluster| {
            if !cluster.join(&note).exists() {
                fs::create_dir_all(cluster.join(DIRECTORIES))?;
                fs::write(
                    cluster.join(&note),
                    directory.as_os_str().as_encoded_bytes(),
                )?;
                sweep(cluster, &note)?;
            }
            let folder = cluster.join(KEYS);
            let mut missing: BTreeSet<_> = keys.iter().map(ToString::to_string).collect();
            let mut outdated = Vec::new();
            for file in fs::read_dir(&folder)? {
                let file = file?;
                if !missing.remove(&*file.file_name().to_string_lossy()) {
                    outdated.push(file.path());
                }
            }
            // Write before removing: a name may replace its group's id, and one of the two must
            // exist at all times.
            missing
                .iter()
                .try_for_each(|key| fs::write(folder.join(key), []))?;
            outdated
                .iter()
                .try_for_each(|file| unless_missing(fs::remove_file(file)))
        },
    );
}

/// Removes the notes on erased clusters, and on those whose last directory now has the data of
/// `own`.
fn sweep(own: &Path, note: &Path) -> io::Result<()> {
    let siblings = own.parent().into_iter().flat_map(children);
    for other in siblings.filter(|other| other != own && other.join(note).exists()) {
        unless_missing(fs::remove_file(other.join(note)))?;
        if children(other.join(DIRECTORIES)).next().is_none() {
            unless_missing(fs::remove_dir_all(other))?;
        }
    }
    let networks = own.ancestors().nth(2).into_iter().flat_map(children);
    for network in networks.take(MAX_SWEPT) {
        for cluster in children(&network).filter(|cluster| is_erased(cluster)) {
            let removed = unless_missing(fs::remove_dir_all(cluster));
            // This is another network's note, so a failure must not keep `own` from being noted.
            if let Err(error) = removed.and_then(|()| remove_if_empty(&network)) {
                info!(%error, "cannot remove the note on an erased cluster");
            }
        }
    }
    Ok(())
}
