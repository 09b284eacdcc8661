//! Opens a node's store. A damaged store is refused or moved aside, never repaired.

use {
    super::error::Error,
    crate::util::{self, NetworkId},
    mosaik_primitives::ShortFmtExt,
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
/// [`Halted::Storage`](crate::groups::Halted::Storage), the other groups continue, and the next
/// start reports the damage.
///
/// An incomplete commit left by a crash does not count as damage: it was never acknowledged, and is
/// discarded. A disk that fails to read or write does not count either; it always causes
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
    let network = network.short().to_string();
    let syncs = util::metrics(
        || metrics::histogram!("mosaik.groups.store.sync.seconds", "network" => network),
    );
    let observer: SyncObserver = Arc::new(move |took| syncs.record(took));
    let opening = tokio::task::spawn_blocking(move || open_now(directory, damaged, &observer));
    let opened = opening.await.map_err(io::Error::other);
    opened.map_err(Error::DataDir)?
}

/// Opens the store of a data directory, and refuses a damaged one.
#[cfg(feature = "zones")]
pub(crate) async fn open_strictly(
    directory: PathBuf,
    network: NetworkId,
) -> Result<DiskStore, Error> {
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
    tracing::error!(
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
    for group in store.groups()? {
        store.load(group)?;
    }
    Ok(store)
}
