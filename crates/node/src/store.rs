//! Opens a node's store. A damaged store is refused or moved aside, never repaired.

use {
    super::error::Error,
    mosaik_peers::util::{NetworkId, label, meter},
    mosaik_storage::{DiskStore, LogStore, OpenError, StoreError, SyncObserver},
    std::{
        io,
        path::{Path, PathBuf},
        sync::Arc,
    },
};

/// What to do if the store in a data directory is damaged.
///
/// When a network starts, it reads and checks every stored record of every group. Damage that
/// occurs later is noticed when the record is read: the group stops on this node with
/// [`Halted::Storage`](mosaik_groups::Halted::Storage), the other groups continue, and the next
/// start reports the damage.
///
/// Damage to the last commits does not count, because a power failure looks the same. They are
/// discarded, and the node does not vote until it has compared its logs with the other voters'.
/// A disk that fails to read or write does not count either; it always causes
/// [`Error::DataDir`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum DamagedData {
    /// The network does not start, however often it is tried: [`Error::DamagedData`] names the file
    /// and the position. The stored data is left unchanged.
    #[default]
    Refuse,
    /// The store's files are moved unchanged into a directory `damaged-N` within the data
    /// directory, an error is logged, and the network starts with an empty store and the same
    /// identity. [`Network::set_aside`](crate::Network::set_aside) returns where the files are.
    ///
    /// The node's groups then treat it as a member that has lost its disk: it is no longer a voter,
    /// catches up from the others, and becomes a voter again as a new incarnation. What it had
    /// acknowledged is safe as long as a majority of each group keeps its data. So **set aside one
    /// member's data at a time**, and wait until that member votes again. If the node was a group's
    /// only member, the group is gone, except for what can be recovered from the files.
    SetAside,
}

pub(super) struct Opened {
    pub(super) store: DiskStore,
    /// The data directory, as an absolute path in case the working directory changes.
    pub(super) directory: PathBuf,
    /// Where the previous, damaged store was moved.
    pub(super) set_aside: Option<PathBuf>,
}

/// Opens the store of a data directory on a blocking thread.
pub(super) async fn open(
    directory: PathBuf,
    damaged: DamagedData,
    network: NetworkId,
) -> Result<Opened, Error> {
    meter! {
        struct Meter {
            syncs: Histogram("mosaik.groups.store.sync.seconds", "Duration of each disk sync", Seconds),
        }
    }
    let Meter { syncs } = Meter::new(&[label("network", &network)]);
    let observer: SyncObserver = Arc::new(move |took| syncs.record(took));
    #[cfg(test)]
    let observer = tests::freezable(directory.clone(), observer);
    let opening =
        mosaik_peers::util::spawn_blocking(move || open_now(directory, damaged, &observer));
    let opened = opening.await.map_err(io::Error::other);
    opened.map_err(Error::DataDir)?
}

/// Opens the store of a data directory, and refuses a damaged one.
pub async fn open_strictly(directory: PathBuf, network: NetworkId) -> Result<DiskStore, Error> {
    Ok(open(directory, DamagedData::Refuse, network).await?.store)
}

fn open_now(
    directory: PathBuf,
    damaged: DamagedData,
    observer: &SyncObserver,
) -> Result<Opened, Error> {
    let failed = |error: OpenError| Error::DataDir(io::Error::other(error));
    let path = std::path::absolute(&directory).map_err(Error::DataDir)?;
    let damage = match checked(&path, observer) {
        Ok(store) => {
            return Ok(Opened {
                store,
                directory: path,
                set_aside: None,
            });
        }
        Err(OpenError::Store(damage @ StoreError::Corrupt { .. })) => damage,
        Err(error) => return Err(failed(error)),
    };
    if damaged == DamagedData::Refuse {
        let damage = damage.to_string();
        return Err(Error::DamagedData { directory, damage });
    }
    let set_aside = DiskStore::set_aside(&directory).map_err(failed)?;
    error!(
        %damage,
        kept = %set_aside.display(),
        "the store is damaged and was set aside: this node rejoins its groups as a new member"
    );
    let store = DiskStore::open_observed(&path, observer).map_err(failed)?;
    Ok(Opened {
        store,
        directory: path,
        set_aside: Some(set_aside),
    })
}

/// Opens the store and loads every group to check it for damage. After a crash, merely
/// opening the store may not detect the damage.
fn checked(directory: &Path, observer: &SyncObserver) -> Result<DiskStore, OpenError> {
    let mut store = DiskStore::open_observed(directory, observer)?;
    store.claim()?;
    if let Some(damage) = store.damaged_tail() {
        warn!(
            %damage,
            "dropped the end of the journal. After a power failure, it held nothing that was \
             acknowledged; otherwise check the disk. Groups fetch what is missing from their other \
             members before this node votes again"
        );
    }
    for group in store.groups()? {
        store.load(group)?;
    }
    Ok(store)
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Network, Preset},
        core::time::Duration,
        mosaik_groups::{ConsensusConfig, NoOp},
        mosaik_peers::primitives::Digest,
        testkit::{TempDir, future::until},
    };

    const POLL: Duration = Duration::from_millis(20);

    /// Makes each fsync hang while `directory` has a file named `frozen`.
    pub(super) fn freezable(directory: PathBuf, observer: SyncObserver) -> SyncObserver {
        Arc::new(move |took| {
            while directory.join("frozen").exists() {
                std::thread::sleep(POLL);
            }
            observer(took);
        })
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_voter_counts_only_while_its_disk_completes_writes() {
        let (id, mut nodes) = (Digest::random(), Vec::<Network>::new());
        let directories = [(); 3].map(|()| TempDir::new("frozen"));
        for directory in &directories {
            let builder = Network::builder(id).with_preset(Preset::Isolated);
            let node = Box::pin(builder.with_data_dir(directory.path()).build())
                .await
                .expect("starts");
            for other in &nodes {
                node.discovery().dial(other.local().addr()).await;
            }
            nodes.push(node);
        }
        let config = ConsensusConfig {
            min_voters: 3,
            max_voters: 3,
            ..ConsensusConfig::default()
        };
        let join = |node: &Network| {
            node.groups()
                .with_key("frozen")
                .with_state_machine(NoOp)
                .with_consensus_config(config.clone())
                .join()
        };
        let groups: Vec<_> = nodes.iter().map(join).collect();
        let can_lose = |count| {
            groups
                .iter()
                .all(|group| group.status().can_lose == Some(count))
        };
        let has = |at: usize, kind| {
            groups[at]
                .status()
                .problems
                .iter()
                .any(|problem| problem.kind == kind)
        };
        until("a spare voter", || can_lose(1)).await;
        let leads = |node: &Network| groups[0].status().leader == Some(node.local().id());
        let leader = nodes.iter().position(leads).expect("a leader");
        let frozen = (leader + 1) % 3;

        std::fs::write(directories[frozen].file("frozen"), "").expect("written");
        groups[leader].execute(()).await.expect("two voters store");
        until("the reports", || {
            has(frozen, "stalled disk") && has(leader, "voter not storing")
        })
        .await;
        until("no spare voter", || can_lose(0)).await;

        std::fs::remove_file(directories[frozen].file("frozen")).expect("removed");
        until("health", || {
            can_lose(1)
                && groups
                    .iter()
                    .all(|group| group.status().problems.is_empty())
        })
        .await;
    }
}
