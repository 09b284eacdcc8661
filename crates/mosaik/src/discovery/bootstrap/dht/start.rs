//! Starts looking for a node's peers in the DHT.

use {
    super::{
        machine::{Identity, Machine, seed},
        run::Driver,
        settings::DhtAccess,
        status::DhtStatus,
    },
    crate::{
        discovery::{Catalog, FoundBy, bootstrap::introduce::Introducer},
        peer::version::unix_micros,
        transport::links::Links,
    },
    futures::{Stream, StreamExt, stream},
    iroh::Watcher,
    mosaik_primitives::time::{Instant, UnixMillis},
    std::sync::Arc,
    tokio::{sync::watch, time},
};

/// Spawns the task that looks up peers and publishes this node's record.
pub(in crate::discovery) fn start(
    links: &Links,
    introducer: &Introducer,
    access: DhtAccess,
    status: &Arc<watch::Sender<DhtStatus>>,
) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let network = *links.network_id();
    let identity = Identity {
        network,
        secret: endpoint.secret_key().clone(),
        keys: access.keys(&network),
        publishes: !access.settings.is_silent,
        private: access.is_private(),
    };
    status.send_modify(|status| status.is_used = true);
    let meet = introducer.clone();
    let driver = Driver {
        machine: Machine::new(Instant::ZERO, identity, seed()),
        dht: access,
        addresses: endpoint.watch_addr().stream().boxed(),
        known: known(introducer.state.watch()).boxed(),
        meet: Box::new(move |address| meet.found(address, FoundBy::Dht)),
        wall: Box::new(|| UnixMillis(unix_micros() / 1_000)),
        origin: time::Instant::now(),
        status: Arc::clone(status),
    };
    links.tasks().spawn(driver.run());
}

/// Yields the number of peers in the catalog, initially and on every change.
fn known(mut catalog: watch::Receiver<Catalog>) -> impl Stream<Item = usize> {
    catalog.mark_changed();
    stream::unfold((catalog, None), |(mut catalog, before)| async move {
        loop {
            // The channel closes when the network shuts down.
            catalog.changed().await.ok()?;
            let now = catalog.borrow_and_update().signed_peers_count();
            if before != Some(now) {
                return Some((now, (catalog, Some(now))));
            }
        }
    })
}
