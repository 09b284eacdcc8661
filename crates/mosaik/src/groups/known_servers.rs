//! [`KnownServers`]: what this machine knows of a network's servers, also while they are stopped.
//!
//! Servers and their clients note in the runtime directories what the servers keep, so that a node without a role
//! creates no private copy of it. A *key* stands for a collection's kind and name, or is a group's id.
//!
//! ```text
//! servers/NETWORK/CLUSTER/keys/KEY          an empty file
//! servers/NETWORK/CLUSTER/directories/HASH  the path of a server's data directory on this machine
//! ```
//!
//! The notes guard against mistakes, and are no part of consensus. All functions here block.

use {
    super::origins::{children, note_name},
    crate::{
        discovery::{Discovery, Obstacle, runtime_directories},
        transport::IncompatiblePeer,
        util::{NetworkId, inspection::problem_kind},
    },
    core::fmt,
    mosaik_primitives::{Digest, ShortFmtExt},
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

/// Why this node must not create a collection. Its `Display` includes the remedy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reservation {
    /// The servers of this network keep the name, or did when they were last seen.
    Kept(NetworkId),
    /// Running servers refuse this node, so it cannot learn what they keep.
    Refused,
    /// A seed, a process on this machine or a node that was in the local network first has another release or network key, so this node cannot learn what that node holds.
    Incompatible(IncompatiblePeer),
}

impl Reservation {
    pub(crate) const fn kind(self) -> &'static str {
        match self {
            Self::Kept(_) | Self::Refused => problem_kind::KEPT_BY_SERVERS,
            Self::Incompatible(other) => other.kind(),
        }
    }

    pub(crate) fn detail(self) -> String {
        match self {
            Self::Kept(_) => "servers keep this name, so no private copy is created".to_owned(),
            Self::Refused => {
                "the servers refuse this node, so no private copy is created".to_owned()
            }
            Self::Incompatible(other) => format!(
                "{} and may hold this name, so no second copy is created",
                other.detail()
            ),
        }
    }

    pub(crate) fn remedy(self) -> String {
        match self {
            Self::Kept(network) => format!(
                "Start or reconnect the servers, and use their types and secret, with the role `client` (--role, MOSAIK_ROLE). \
                 If they no longer keep it, make this machine forget them with `mosaik keeper forget -n {}`.",
                network.short()
            ),
            Self::Refused => "Give it credentials (--credentials, MOSAIK_CREDENTIALS_FILE) or a ticket. To work without these \
                 servers, use another network, or stop them and run `mosaik keeper forget`."
                .to_owned(),
            Self::Incompatible(other) => other.remedy().to_owned(),
        }
    }
}

impl fmt::Display for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}. {}",
            self.detail(),
            self.remedy().trim_end_matches('.')
        )
    }
}

#[derive(Debug)]
pub(crate) struct KnownServers {
    network: NetworkId,
    clusters: Vec<PathBuf>,
    is_refused: bool,
}

impl KnownServers {
    pub(crate) fn read(discovery: &Discovery) -> Self {
        let clusters = folders(discovery).into_iter().flat_map(children);
        let is_refused = discovery.attempts().iter().any(|attempt| {
            attempt.obstacle == Some(Obstacle::TicketRefusedThere)
                && discovery
                    .entry(&attempt.address.id)
                    .is_some_and(|peer| peer.functions().contains(&super::naming::KEEPERS.into()))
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

fn roots() -> impl Iterator<Item = PathBuf> {
    // Discovery reports the directories that are unusable.
    runtime_directories(FOLDER).into_iter().flatten()
}

fn folders(discovery: &Discovery) -> Vec<PathBuf> {
    if !discovery.uses_runtime_directory() {
        return Vec::new();
    }
    let network = discovery.links().network_id().to_string();
    roots().map(|root| root.join(&network)).collect()
}

/// Returns whether the cluster had servers on this machine, and all their data is gone.
fn is_erased(cluster: &Path) -> bool {
    let is_gone = |note: PathBuf| {
        // An empty note is being written.
        let directory = fs::read_to_string(note)
            .ok()
            .filter(|path| !path.is_empty());
        directory.is_some_and(|directory| match fs::read_dir(directory) {
            Ok(files) => files.flatten().all(|file| file.file_name() == "lost+found"),
            Err(error) => error.kind() == io::ErrorKind::NotFound,
        })
    };
    let mut notes = children(cluster.join(DIRECTORIES)).peekable();
    notes.peek().is_some() && notes.all(is_gone)
}

/// Several processes may remove the same note.
fn unless_missing(removal: io::Result<()>) -> io::Result<()> {
    match removal {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

/// Removes the oldest quarter of a folder that has `limit` entries.
fn make_room(folder: &Path, limit: usize, remove: fn(PathBuf) -> io::Result<()>) -> io::Result<()> {
    let mut entries: Vec<_> = children(folder).collect();
    if entries.len() < limit {
        return Ok(());
    }
    entries.sort_by_cached_key(|entry| entry.metadata().and_then(|file| file.modified()).ok());
    entries
        .into_iter()
        .take(limit / 4)
        .try_for_each(|entry| unless_missing(remove(entry)))
}

/// Changes the notes on a running cluster in each runtime directory. A node works without them.
fn edit(discovery: &Discovery, cluster: u64, change: impl Fn(&Path) -> io::Result<()>) {
    let edit_in = |network: PathBuf| {
        let cluster = network.join(format!("{cluster:016x}"));
        if !cluster.exists() {
            make_room(&network, MAX_CLUSTERS, fs::remove_dir_all)?;
        } else if is_erased(&cluster) {
            // The cluster has moved to other directories or machines.
            unless_missing(fs::remove_dir_all(cluster.join(DIRECTORIES)))?;
        }
        fs::create_dir_all(cluster.join(KEYS))?;
        change(&cluster)
    };
    for error in folders(discovery)
        .into_iter()
        .filter_map(|network| edit_in(network).err())
    {
        tracing::info!(%error, "cannot note the servers' names in the runtime directory, so a node without a role may create a private copy");
    }
}

/// Notes that this node has used a group of `cluster`, which has this `name` if it is a collection.
pub(crate) fn note_use(discovery: &Discovery, cluster: u64, group: Digest, name: Option<Digest>) {
    edit(discovery, cluster, |cluster| {
        // A server on this machine knows better whether the collection has taken its name, and removes outdated keys.
        let has_server = cluster.join(DIRECTORIES).exists();
        let file = |key: Digest| cluster.join(KEYS).join(key.to_string());
        let named = file(name.unwrap_or(group));
        if named.exists() {
            return Ok(());
        }
        if has_server {
            return fs::write(file(group), []);
        }
        make_room(&cluster.join(KEYS), MAX_CLIENT_KEYS, fs::remove_file)?;
        fs::write(named, [])
    });
}

/// Notes that the server with this data directory keeps exactly `keys`.
pub(crate) fn note_server(discovery: &Discovery, cluster: u64, directory: &Path, keys: &[Digest]) {
    let note = Path::new(DIRECTORIES).join(note_name(directory));
    edit(discovery, cluster, |cluster| {
        if !cluster.join(&note).exists() {
            fs::create_dir_all(cluster.join(DIRECTORIES))?;
            fs::write(
                cluster.join(&note),
                std::path::absolute(directory)?
                    .as_os_str()
                    .as_encoded_bytes(),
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
        // A name may replace its group's id, and one of them must be there at all times.
        missing
            .iter()
            .try_for_each(|key| fs::write(folder.join(key), []))?;
        outdated
            .iter()
            .try_for_each(|file| unless_missing(fs::remove_file(file)))
    });
}

/// Removes the notes on erased clusters, and on those whose last directory now has the data of `own`.
fn sweep(own: &Path, note: &Path) -> io::Result<()> {
    let siblings = own.parent().into_iter().flat_map(children);
    for other in siblings.filter(|other| other != own && other.join(note).exists()) {
        unless_missing(fs::remove_file(other.join(note)))?;
        if children(other.join(DIRECTORIES)).next().is_none() {
            unless_missing(fs::remove_dir_all(other))?;
        }
    }
    for network in roots().flat_map(children).take(MAX_SWEPT) {
        for cluster in children(&network).filter(|cluster| is_erased(cluster)) {
            // The network's folder may have other clusters, and the next sweep tries again.
            let _ = fs::remove_dir_all(cluster).and_then(|()| fs::remove_dir(&network));
        }
    }
    Ok(())
}

/// Implements `mosaik keeper forget` for the networks that `selects` accepts. Returns whether any had notes.
pub fn forget_servers(selects: &dyn Fn(NetworkId) -> bool) -> io::Result<bool> {
    let mut had_notes = false;
    for folder in roots().flat_map(children) {
        let name = folder.file_name().and_then(|name| name.to_str());
        if name.and_then(NetworkId::from_hex).is_some_and(selects) {
            unless_missing(fs::remove_dir_all(folder))?;
            had_notes = true;
        }
    }
    Ok(had_notes)
}

/// Returns why a node without a role, or beside an incompatible peer any node, must not create the collection with this name, description and group.
pub fn reservation(
    discovery: &Discovery,
    store: Digest,
    description: &str,
    group: Digest,
) -> Option<Reservation> {
    if let Some(other) = discovery.incompatible_peer() {
        return Some(Reservation::Incompatible(other));
    }
    let (kind, _) = description.split_once(" of ")?;
    KnownServers::read(discovery).reservation(&[store.derive(kind), group])
}
