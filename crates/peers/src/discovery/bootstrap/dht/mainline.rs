//! [`Mainline`]: a client for BitTorrent's DHT, or for a private DHT with the same protocol.

use {
    super::{
        keys::{InfoHash, Slot},
        nodes,
        settings::DhtAccess,
        table::{Dht, Table, Unreachable},
    },
    core::{
        net::{SocketAddr, SocketAddrV4},
        time::Duration,
    },
    futures::{Stream, StreamExt, future::join_all},
    n0_mainline::{Id, MutableItem, SigningKey},
    std::{path::PathBuf, thread},
    tokio::{sync::oneshot, time::timeout},
    tracing::subscriber::NoSubscriber,
};

const PUBLIC_NODES: [&str; 4] = [
    "router.bittorrent.com:6881",
    "dht.transmissionbt.com:6881",
    "dht.libtorrent.org:25401",
    "relay.pkarr.org:6881",
];
const DNS_TIMEOUT: Duration = Duration::from_secs(5);
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(15);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
const MAX_VALUES: usize = 16;
const MAX_ADDRESSES: usize = 4_096;
/// The highest possible sequence number. A DHT value stored with it cannot be overwritten.
const MAX_SEQUENCE: i64 = i64::MAX;

pub(super) struct Mainline {
    dht: n0_mainline::Dht,
    data_dir: Option<PathBuf>,
    /// Dropping this sender stops the client's thread.
    _running: oneshot::Sender<()>,
}

impl Dht for DhtAccess {
    type Table = Mainline;

    async fn connect(&self) -> Result<Mainline, Unreachable> {
        let private = &self.settings.private_nodes;
        let data_dir = self.data_dir.clone().filter(|_| private.is_empty());
        let mut addresses = nodes::blocking(data_dir.clone(), nodes::load).await;
        let names: Vec<&str> = if private.is_empty() {
            PUBLIC_NODES.to_vec()
        } else {
            private.iter().map(String::as_str).collect()
        };
        addresses.extend(resolve(&names).await);
        if addresses.is_empty() {
            return Err(Unreachable::NoNames(names.join(", ")));
        }
        let (dht, running) = start(addresses).await?;
        match timeout(BOOTSTRAP_TIMEOUT, dht.bootstrapped()).await {
            Ok(Ok(true)) => Ok(Mainline {
                dht,
                data_dir,
                _running: running,
            }),
            _ => Err(Unreachable::Silent),
        }
    }
}

impl Table for Mainline {
    async fn put(&self, slot: &Slot, value: &[u8]) -> bool {
        let key = SigningKey::from_bytes(slot.signing.as_bytes());
        let item = MutableItem::new(&key, value, MAX_SEQUENCE, None);
        let put = timeout(REQUEST_TIMEOUT, self.dht.put_mutable(item, None)).await;
        match put {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => debug!(%error, "DHT put failed"),
            Err(_) => debug!("DHT put timed out"),
        }
        false
    }

    async fn get(&self, slot: &Slot) -> Vec<Vec<u8>> {
        let key = SigningKey::from_bytes(slot.signing.as_bytes()).verifying_key();
        let Ok(items) = self.dht.get_mutable(key.as_bytes(), None, None).await else {
            return Vec::new();
        };
        let values = items.map(|item| vec![item.value().to_vec()]);
        collect(values, MAX_VALUES).await
    }

    async fn announce(&self, info_hash: InfoHash, port: u16) -> bool {
        let announce = self.dht.announce_peer(Id::from(info_hash.0), Some(port));
        match timeout(REQUEST_TIMEOUT, announce).await {
            Ok(Ok(_)) => return true,
            Ok(Err(error)) => debug!(%error, "DHT announce failed"),
            Err(_) => debug!("DHT announce timed out"),
        }
        false
    }

    async fn peers(&self, info_hash: InfoHash) -> Vec<SocketAddrV4> {
        match self.dht.get_peers(Id::from(info_hash.0)).await {
            Ok(peers) => collect(peers, MAX_ADDRESSES).await,
            Err(_) => Vec::new(),
        }
    }

    async fn close(&self) {
        if self.data_dir.is_some()
            && let Ok(Ok(known)) = timeout(DNS_TIMEOUT, self.dht.to_bootstrap()).await
        {
            let save = move |data_dir: &_| nodes::save(data_dir, &known);
            nodes::blocking(self.data_dir.clone(), save).await;
        }
    }
}

async fn collect<T: Ord>(answers: impl Stream<Item = Vec<T>>, max_items: usize) -> Vec<T> {
    let mut items = Vec::new();
    let mut answers = core::pin::pin!(answers);
    let read = async {
        while let Some(answer) = answers.next().await {
            items.extend(answer);
            if items.len() >= max_items {
                items.sort_unstable();
                items.dedup();
                items.truncate(max_items);
            }
        }
    };
    // On timeout, use the partial results.
    let _ = timeout(REQUEST_TIMEOUT, read).await;
    items.sort_unstable();
    items.dedup();
    items
}

/// Resolves host names to IPv4 addresses, the only kind that the protocol supports.
async fn resolve(names: &[&str]) -> Vec<SocketAddrV4> {
    let resolved = names.iter().map(|name| async move {
        let addresses = timeout(DNS_TIMEOUT, tokio::net::lookup_host(*name)).await;
        let addresses = addresses.into_iter().flatten().flatten();
        let addresses = addresses.filter_map(|address| match address {
            SocketAddr::V4(address) => Some(address),
            SocketAddr::V6(_) => None,
        });
        addresses.collect::<Vec<_>>()
    });
    join_all(resolved).await.concat()
}

/// Starts a client that bootstraps from `nodes`.
///
/// The client runs on its own thread with logging disabled, because it logs an error every second
/// while offline. Failures appear in [`DhtStatus`](super::DhtStatus).
async fn start(
    nodes: Vec<SocketAddrV4>,
) -> Result<(n0_mainline::Dht, oneshot::Sender<()>), Unreachable> {
    let (running, ended) = oneshot::channel::<()>();
    let (started, client) = oneshot::channel();
    let run = move || {
        let _logging_disabled = tracing::subscriber::set_default(NoSubscriber::default());
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let runtime = match runtime {
            Ok(runtime) => runtime,
            Err(error) => {
                // Sending fails, here and below, only if the caller has stopped waiting.
                let _ = started.send(Err(error));
                return;
            }
        };
        runtime.block_on(async {
            // Use an ephemeral port, leaving the default one to BitTorrent clients.
            let _ = started.send(
                n0_mainline::Dht::builder()
                    .bootstrap(&nodes)
                    .port(0)
                    .build(),
            );
            // Nothing is ever sent: this resolves when the sender is dropped.
            let _ = ended.await;
        });
    };
    let failed = |error: std::io::Error| Unreachable::Client(error.to_string());
    let thread = thread::Builder::new().name("mosaik-dht".to_owned());
    thread.spawn(run).map_err(failed)?;
    let client = client.await.map_err(std::io::Error::other);
    let dht = client.flatten().map_err(failed)?;
    Ok((dht, running))
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{
            discovery::{
                Config,
                bootstrap::dht::keys::{Epoch, Keys, SlotId},
                tests::Node,
            },
            peer::version::unix_micros,
            util::NetworkId,
        },
        mosaik_primitives::{Digest, time::UnixMillis},
        n0_mainline::Testnet,
    };

    fn access(dht: &Testnet) -> DhtAccess {
        let builder = Config::builder().with_private_dht(dht.bootstrap.iter().cloned());
        builder.dht(None)
    }

    #[tokio::test]
    async fn records_published_by_one_client_are_found_by_others() {
        let dht = Testnet::new(20).await.unwrap();
        let [one, other] = [access(&dht), access(&dht)]
            .map(|access| async move { access.connect().await.expect("the testnet responds") });
        let (one, other) = tokio::join!(one, other);
        let keys = Keys::new(&NetworkId::from("net"), None);
        let epoch = Epoch::at(UnixMillis(0));
        let slot = keys.slot(SlotId {
            epoch,
            number: 2_000,
        });
        assert_eq!(other.get(&slot).await, Vec::<Vec<u8>>::new());
        assert!(one.put(&slot, &[7; 996]).await);
        assert!(one.announce(keys.info_hash(epoch), 2_000).await);
        assert_eq!(other.get(&slot).await, [vec![7; 996]]);
        let peers = other.peers(keys.info_hash(epoch)).await;
        let ports: Vec<u16> = peers.iter().map(SocketAddrV4::port).collect();
        assert_eq!(ports, [2_000]);
    }

    /// An attacker writes to the first node's slot and announces many bogus slots.
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn nodes_find_each_other_despite_hijacked_slots() {
        let dht = Testnet::new(20).await.unwrap();
        let network = NetworkId::from(Digest::random());
        let keys = Keys::new(&network, None);
        let info_hash = || keys.info_hash(Epoch::at(UnixMillis(unix_micros() / 1_000)));
        let start = async || {
            let nodes = dht.bootstrap.iter().cloned();
            let discovery = Config::builder().with_private_dht(nodes);
            let builder = Node::builder(network);
            builder.with_discovery(discovery).start().await
        };
        let attacker = access(&dht).connect().await.unwrap();
        let mut nodes = vec![start().await];
        while attacker.peers(info_hash()).await.is_empty() {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let epoch = Epoch::at(UnixMillis(unix_micros() / 1_000));
        let taken = attacker.peers(info_hash()).await;
        let numbers = taken.iter().map(SocketAddrV4::port).chain(3_000..3_040);
        for number in numbers {
            let slot = keys.slot(SlotId { epoch, number });
            assert!(attacker.put(&slot, b"mine").await);
            assert!(attacker.announce(info_hash(), number).await);
        }
        for _ in 0..9 {
            nodes.push(start().await);
        }
        let all_known = || {
            let mut counts = nodes
                .iter()
                .map(|node| node.discovery().catalog().peers_count());
            counts.all(|count| count == 9)
        };
        let met = async {
            while !all_known() {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        timeout(testkit::seconds(60), met).await.expect("all meet");
        for node in nodes {
            node.close().await;
        }
    }
}
