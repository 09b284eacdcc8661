//! Leads a client back to its servers when its seeds no longer do.
//!
//! The catalog forgets a peer that has left, or has been silent for a few minutes. By then, the
//! seeds may name only servers that were replaced long ago. Whether a node that answers may be used
//! is up to the locator.

use {
    super::super::{function, role::MAX_KEEPERS},
    core::time::Duration,
    futures::future::join_all,
    iroh::EndpointAddr,
    mosaik_peers::{discovery::Discovery, util::Backoff},
    tokio::time::sleep,
};

/// The shortest delay between dials, and between reads of a changing catalog.
const MIN_DELAY: Duration = Duration::from_secs(1);
const MAX_DELAY: Duration = Duration::from_secs(10);

/// Remembers the latest servers' addresses, and dials them while the catalog has no server.
pub(super) async fn run(discovery: Discovery) {
    let (mut catalog, function) = (discovery.catalog_watch(), function());
    let mut backoff = Backoff::new(MIN_DELAY, MAX_DELAY);
    let mut latest = Vec::<EndpointAddr>::new();
    loop {
        let present: Vec<_> = catalog
            .borrow_and_update()
            .signed_peers()
            .filter(|peer| peer.functions().contains(&function))
            .map(|peer| peer.address().clone())
            .take(MAX_KEEPERS as usize)
            .collect();
        if !present.is_empty() {
            latest.retain(|known| present.iter().all(|server| server.id != known.id));
            latest.splice(..0, present);
            latest.truncate(MAX_KEEPERS as usize);
            backoff.reset();
            sleep(MIN_DELAY).await;
        } else if !latest.is_empty() {
            let dials = latest
                .iter()
                .map(|server| discovery.sync_with(server.clone()));
            for error in join_all(dials).await.into_iter().filter_map(Result::err) {
                debug!(%error, "a former server did not answer");
            }
            sleep(backoff.next_jittered()).await;
            continue;
        }
        if catalog.changed().await.is_err() {
            return;
        }
    }
}
