//! [`Reservation`]: why a name may already be in use elsewhere, in the words that every interface
//! shows.

use {
    super::{directories, servers::KnownServers},
    core::fmt,
    mosaik_peers::{
        discovery::Discovery,
        transport::IncompatiblePeer,
        util::{NetworkId, inspection::problem_kind},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    std::path::PathBuf,
};

/// Why this node must not create a collection. Its `Display` includes the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reservation {
    /// The servers of this network keep the name, or did when they were last seen.
    Kept(NetworkId),
    /// Running servers refuse this node, so it cannot learn what they keep.
    Refused,
    /// A peer has another release or network key, so this node cannot learn what it holds. The peer
    /// is a seed, a process on this machine, or a node that was in the local network first.
    Incompatible(IncompatiblePeer),
    /// Another data directory on this machine holds the name.
    Stored {
        /// The network of the directory.
        network: NetworkId,
        /// The directory.
        directory: PathBuf,
        /// Whether the directory has the same types and settings too.
        is_same: bool,
    },
}

impl Reservation {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Kept(_) | Self::Refused => problem_kind::KEPT_BY_SERVERS,
            Self::Incompatible(other) => other.kind(),
            Self::Stored { .. } => problem_kind::STORED_ELSEWHERE,
        }
    }

    pub(crate) fn detail(&self) -> String {
        match self {
            Self::Kept(_) => "servers keep this name, so no private copy is created".to_owned(),
            Self::Refused => {
                "the servers refuse this node, so no private copy is created".to_owned()
            }
            Self::Incompatible(other) => format!(
                "{} and may hold this name, so no second copy is created",
                other.detail()
            ),
            Self::Stored {
                directory, is_same, ..
            } => format!(
                "the data directory {} holds this name{}, so no empty copy is created",
                directory.display(),
                if *is_same {
                    ""
                } else {
                    " with other types or settings"
                }
            ),
        }
    }

    pub(crate) fn remedy(&self) -> String {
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
            Self::Stored { network, is_same, .. } => format!(
                "Start the node that has that directory{}. If its data is obsolete, remove the directory, or run `mosaik keeper forget -n {}`.",
                if *is_same { "" } else { ", and use its types and settings or migrate from them" },
                network.short()
            ),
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

/// Returns why this node must not create the collection with this name, description and group. An
/// incompatible peer bars any node, and the other reasons apply to a node without a role. Only the
/// data directories of stopped nodes count. Blocks.
pub fn reservation(
    discovery: &Discovery,
    store: Digest,
    description: &str,
    group: Digest,
) -> Option<Reservation> {
    if let Some(other) = discovery.incompatible_peer() {
        return Some(Reservation::Incompatible(other));
    }
    let (name, network) = (
        store.derive(description.split_once(" of ")?.0),
        *discovery.links().network_id(),
    );
    let stored = || {
        let notes = discovery
            .uses_runtime_directory()
            .then(|| directories::of(&network))?;
        notes.iter().find_map(|note| {
            let is_same = note.groups(&name).map(|id| id == group).max()?;
            let directory = note.directory().filter(|_| !note.is_in_use())?;
            Some(Reservation::Stored {
                network,
                directory,
                is_same,
            })
        })
    };
    KnownServers::read(discovery)
        .reservation(&[name, group])
        .or_else(stored)
}
