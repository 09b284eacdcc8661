//! Raises the format of a store that an earlier release has written. That release then refuses the
//! store.
//!
//! The format stays while a node of another release is present, because the operator may have to
//! downgrade this node (ADR 73).

use {
    super::error::Error,
    core::time::Duration,
    mosaik_peers::{discovery::Discovery, util::spawn_blocking},
    mosaik_storage::{DiskStore, StoreError},
    std::io,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the format after the node's first look for peers, or later in the background if that is
/// not possible yet.
pub(super) async fn raise(store: &DiskStore, discovery: &Discovery) -> Result<(), Error> {
    let is_earlier = store.has_earlier_format();
    if !is_earlier.map_err(|error| Error::DataDir(io::Error::other(error)))? {
        return Ok(());
    }
    discovery.settled().await;
    if try_to_raise(store, discovery)
        .await
        .map_err(Error::DataDir)?
    {
        return Ok(());
    }
    let (store, own) = (store.clone(), discovery.clone());
    discovery.tasks().spawn(async move {
        loop {
            tokio::time::sleep(RETRY_INTERVAL).await;
            match try_to_raise(&store, &own).await {
                Ok(false) => {}
                Ok(true) => return,
                Err(error) => return error!(%error, "cannot raise the store's format"),
            }
        }
    });
    Ok(())
}

/// Returns `false` if a node of another release is present, or the disk is full.
async fn try_to_raise(store: &DiskStore, discovery: &Discovery) -> io::Result<bool> {
    if discovery.is_beside_other_release() {
        return Ok(false);
    }
    let handle = store.clone();
    match spawn_blocking(move || handle.raise_format()).await? {
        Ok(()) => {
            let directory = store.directory().display();
            info!(%directory, "raised the store's format: mosaik 0.8.0 and earlier now refuse this directory");
            Ok(true)
        }
        Err(StoreError::NoSpace { .. }) => Ok(false),
        Err(error) => Err(io::Error::other(error)),
    }
}
