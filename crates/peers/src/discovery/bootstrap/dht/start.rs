//! Starts looking for a node's peers in the DHT.

use {
    super::{
        keys::Keys,
        machine::{Identity, Machine},
        run::Driver,
        settings::DhtAccess,
        status::DhtStatus,
    },
    crate::{
        discovery::{Catalog, FoundBy, bootstrap::introduce::Introducer},
        peer::version::unix_micros,
        transport::links::Links,
        util::random_u64,
    },
    futures::{Stream, StreamExt, future::join_all, stream},
    iroh::Watcher,
    mosaik_primitives::{
        Digest,
        time::{Instant, UnixMillis},
    },
    std::sync::Arc,
    tokio::{sync::watch, time},
};

const SECRET_CONTEXT: &str = "mosaik network key dht secret v1";

/// Spawns the task that looks up peers and publishes this node's record.
///
/// Without a DHT secret, the node does both under each of its network keys, so that nodes still find each other
/// during a rotation.
pub(in crate::discovery) fn start(
    links: &Links,
    introducer: &Introducer,
    access: DhtAccess,
    status: &Arc<watch::Sender<DhtStatus>>,
) {
    status.send_modify(|status| status.is_used = true);
    let secret = access.settings.secret;
    let network_keys = links.keys().shared().filter(|_| secret.is_none());
    let (introducer, status) = (introducer.clone(), Arc::clone(status));
    links.tasks().spawn(async move {
        let run = |secret| run(&introducer, &access, secret, &status);
        let Some(mut keys) = network_keys else {
            return run(secret).await;
        };
        loop {
            let current = Arc::clone(&keys.borrow_and_update());
            let runs = current
                .iter()
                .map(|key| run(Some(key.derive(SECRET_CONTEXT))));
            tokio::select! {
                _ = join_all(runs) => return,
                Ok(()) = keys.changed() => {}
            }
        }
    });
}

/// Looks up and publishes under one secret, until the network closes.
async fn run(
    introducer: &Introducer,
    access: &DhtAccess,
    secret: Option<Digest>,
    status: &Arc<watch::Sender<DhtStatus>>,
) {
    let links = introducer.transport.links();
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let network = *links.network_id();
    let identity = Identity {
        network,
        secret: endpoint.secret_key().clone(),
        keys: Keys::new(&network, secret.as_ref()),
        publishes: !access.settings.is_silent,
        private: access.is_private(),
    };
    let meet = introducer.clone();
    let driver = Driver {
        machine: Machine::new(Instant::ZERO, identity, random_u64()),
        dht: access.clone(),
        addresses: endpoint.watch_addr().stream().boxed(),
        known: known(introducer.state.watch()).boxed(),
        meet: Box::new(move |address| meet.found(address, FoundBy::Dht)),
        wall: Box::new(|| UnixMillis(unix_micros() / 1_000)),
        origin: time::Instant::now(),
        status: Arc::clone(status),
    };
    drop(endpoint);
    driver.run().await;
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
