//! What a server's backup location means for its cluster (ADR 60). The tool reads and writes the
//! location.

use {
    super::{
        ClusterId, Keeper, Refusal,
        registry::{self, State},
    },
    crate::Network,
    mosaik_peers::util::{GroupId, inspection::node},
    mosaik_state::cluster::registry::Standing,
    mosaik_storage::{DiskStore, LogStore},
    std::{collections::BTreeSet, io},
};

/// Whose backups a location holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// The location cannot be used, for this reason.
    Unknown(String),
    /// A new cluster may claim the location.
    Nobody,
    /// This cluster has claimed it.
    Cluster(ClusterId),
}

/// What the tool knows about a server's backup location.
#[derive(Clone, Debug)]
pub struct Offsite {
    /// The location's URL.
    pub location: String,
    /// Whose backups the location holds. A registry is founded only while this is
    /// [`Owner::Nobody`].
    pub owner: Owner,
    /// Whether the cluster may yet lose the location to another one, and so must not serve.
    pub is_tentative: bool,
    /// Why backups fail or are late.
    pub problem: Option<String>,
    /// Describes the existing backups to those who drop or purge.
    pub backups: Vec<String>,
    /// The latest revision of the grants whose revocations the location has.
    pub stored_revision: u64,
}

/// A server's place in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Membership {
    /// The server's cluster.
    pub cluster: ClusterId,
    /// The start in Unix milliseconds and the id of the epoch, while the server serves in it.
    pub epoch: Option<(u64, u64)>,
    /// Whether the server leads the registry.
    pub leads: bool,
    /// Whether clients have used the cluster, or the server was told to join it.
    pub is_established: bool,
}

/// Returns whether a registry has anything that a client has written.
fn is_used(state: &State) -> bool {
    !state.origins.is_empty() || !state.descriptions.is_empty() || state.grants.are_in_use()
}

/// Returns whether a store has at most a registry, which no client has used, and groups that have
/// never formed, such as those of a program's machines. May block.
pub(crate) fn is_unused(store: &mut DiskStore) -> io::Result<bool> {
    for group in store.groups().map_err(io::Error::other)? {
        let stored = mosaik_groups::stored(store, group).map_err(io::Error::other)?;
        if group != registry::id() && stored.status.lineage.is_some() {
            return Ok(false);
        }
    }
    Ok(!is_used(&registry::stored_registry(store)?))
}

impl Membership {
    /// Returns `None` until the node has joined a registry.
    pub fn of(network: &Network) -> Option<Self> {
        let keeper = network.keeper()?;
        let cluster = ClusterId(keeper.identity()?.cluster);
        let serving = keeper.serving().ok().flatten();
        let leader = keeper.registry.shared().leader();
        let is_used = is_used(&keeper.state.borrow());
        Some(Self {
            cluster,
            epoch: serving.map(|identity| (identity.epoch.time, identity.epoch.id)),
            leads: leader.as_ref().map(node) == Some(keeper.id),
            is_established: keeper.pinned.is_some() || is_used,
        })
    }

    /// Like [`Self::of`], but only after an answer from the registry's majority.
    pub async fn confirmed(network: &Network) -> Option<Self> {
        network.keeper()?.refresh().await.ok()?;
        Self::of(network)
    }

    /// Returns the groups that may have acknowledged writes.
    pub fn written_groups(network: &Network) -> BTreeSet<GroupId> {
        let mut groups = BTreeSet::<GroupId>::new();
        if let Some(keeper) = network.keeper() {
            let state = keeper.state.borrow();
            groups.extend(state.origins.keys().chain([keeper.registry.id()]));
            groups.retain(|id| {
                state
                    .directory
                    .objects
                    .get(id)
                    .is_none_or(|object| object.standing != Standing::Unwritten)
            });
        }
        groups
    }

    /// Returns whether a server has started without any data.
    pub fn is_new(network: &Network) -> bool {
        network.keeper().is_some_and(|keeper| keeper.started_blank)
    }
}

impl Offsite {
    fn unclaimed(&self) -> Refusal {
        let location = &self.location;
        match &self.owner {
            Owner::Unknown(why) => Refusal::unavailable(
                format!("a new cluster cannot start without its backup location: {why}"),
                "Repair the location, or correct --backup-to.",
            ),
            _ => Refusal::temporary(format!("the new cluster has not claimed {location} yet")),
        }
    }
}

impl Keeper {
    fn of_offsite<T>(&self, read: impl FnOnce(&Offsite) -> Option<T>) -> Option<T> {
        read(&self.offsite.as_ref()?.borrow())
    }

    /// Returns why the backup location keeps this node from founding a registry.
    pub(super) fn location_forbids_founding(&self) -> Option<Refusal> {
        self.of_offsite(|offsite| match offsite.owner {
            Owner::Unknown(_) if self.pinned.is_none() => Some(offsite.unclaimed()),
            Owner::Cluster(cluster) if self.pinned.is_none_or(|pinned| pinned == cluster) => {
                let location = &offsite.location;
                Some(Refusal::unavailable(
                    format!("this server has no data, and waits for cluster {cluster}, which backs up to {location}"),
                    &format!("Check that its data directory is mounted, and start the cluster's other servers. If all have lost their data, run `mosaik backup restore {location} DATA_DIR` on one. A new cluster needs another location."),
                ))
            }
            _ => None,
        })
    }

    /// Returns whether the backup location picks the cluster, so that 2N or more servers may start
    /// together. They could form two registries, but only one would serve.
    pub(super) fn location_chooses_cluster(&self) -> bool {
        self.offsite.is_some() && self.has_planner()
    }

    pub(super) fn check_claimed(&self) -> Result<(), Refusal> {
        let Some(unclaimed) =
            self.of_offsite(|offsite| offsite.is_tentative.then(|| offsite.unclaimed()))
        else {
            return Ok(());
        };
        // If this server is waiting for an existing cluster, report that instead, because its
        // remedy mentions the restore.
        let awaited = self
            .location_forbids_founding()
            .filter(|_| self.identity().is_none());
        Err(awaited.unwrap_or(unclaimed))
    }

    pub(super) fn is_pinned_by_location(&self) -> bool {
        let own = self
            .identity()
            .map(|identity| Owner::Cluster(ClusterId(identity.cluster)));
        self.of_offsite(|offsite| own.filter(|own| *own == offsite.owner))
            .is_some()
    }

    pub(super) fn overdue_backup(&self) -> Option<Refusal> {
        Some(Refusal::rejected(
            self.of_offsite(|offsite| offsite.problem.clone())?,
            "If this names a file of the server, see `damaged table` or check the disk. Otherwise check the location, its credentials, and that all servers have the same backup options. The servers keep trying.",
        ))
    }

    #[doc(hidden)]
    pub fn backups(&self) -> Vec<String> {
        self.of_offsite(|offsite| Some(offsite.backups.clone()))
            .unwrap_or_default()
    }
}
