//! Finding first peers on the local network by multicast DNS.
//!
//! The service name is derived from the network's id, so that only nodes of one network answer
//! each other. Multicast is best effort. It runs only while this machine has a reachable address,
//! since otherwise a query would fail and be logged every second.
//!
//! mDNS reports a peer only once, so unreachable peers are retried until they disappear.

use {
    super::{introduce::Introducer, settling},
    crate::{
        discovery::{Catalog, FoundBy, driver::random_below},
        transport::links::Links,
        util::PeerId,
    },
    futures::{
        Stream, StreamExt, future,
        stream::{self, BoxStream},
    },
    iroh::{
        EndpointAddr, Watcher,
        address_lookup::{AddressLookup, EndpointData, Error, Item},
    },
    iroh_mdns_address_lookup::{DiscoveryEvent, MdnsAddressLookup},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::BTreeMap,
        net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
        ops::Bound,
        sync::Arc,
        time::Duration,
    },
};

/// The multicast groups for queries (RFC 6762, section 3).
const GROUP_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)), 5353);
const GROUP_V6: SocketAddr = SocketAddr::new(
    IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb)),
    5353,
);
/// How long to wait for responses after startup. The first query is sent after 0.7 to 1.4 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_800);
/// Retry interval for peers that mDNS reported but that are not in the catalog.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of mDNS peers tracked. The rest are found by catalog sync.
const MAX_PEERS: usize = 1_024;

/// Announces this node on the local network and contacts the peers found there.
pub(in crate::discovery) fn start(links: &Links, introducer: &Introducer) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let service = Service::default();
    match endpoint.address_lookup() {
        Ok(services) => services.add(service.clone()),
        // The endpoint is closed already, and so is the network.
        Err(_) => return,
    }
    let mut address = endpoint.watch_addr();
    let reachable = address.get();
    let mut reachable = stream::once(future::ready(reachable))
        .chain(address.stream())
        .map(|address| {
            let mut addresses = address.ip_addrs();
            addresses.any(|address| !address.ip().is_loopback()) && has_route()
        });
    links.tasks().spawn(await_responses(introducer));
    let introducer = introducer.clone();
    let (local_id, name) = (links.local_id(), service_name(links.network_id()));
    links.tasks().spawn(async move {
        let mut warned = false;
        // The stream ends when the endpoint closes.
        while let Some(is_reachable) = reachable.next().await {
            if !is_reachable {
                continue;
            }
            let builder = MdnsAddressLookup::builder().service_name(&name);
            match builder.build(local_id) {
                Ok(mdns) => {
                    let events = mdns.subscribe().await;
                    service.set(Some(mdns));
                    let alone = async { while reachable.next().await == Some(true) {} };
                    tokio::select! {
                        () = meet(events, &introducer) => {}
                        () = alone => {}
                    }
                    service.set(None);
                }
                Err(error) if !std::mem::replace(&mut warned, true) => {
                    tracing::warn!(%error, "multicast DNS is not available");
                }
                Err(_) => {}
            }
        }
    });
}

/// Checks for a multicast route without sending packets. A host can have an address but no route.
fn has_route() -> bool {
    let is_routable = |from: SocketAddr, to: SocketAddr| {
        let socket = UdpSocket::bind(from);
        socket.and_then(|socket| socket.connect(to)).is_ok()
    };
    let [v4, v6] = [
        (SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), GROUP_V4),
        (SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)), GROUP_V6),
    ];
    // mDNS sends its queries over IPv4 if it can, so check the IPv6 route only without IPv4.
    match UdpSocket::bind(v4.0) {
        Ok(_) => is_routable(v4.0, v4.1),
        Err(_) => is_routable(v6.0, v6.1),
    }
}

/// Contacts each reported peer until it is in the catalog or disappears.
async fn meet(mut events: impl Stream<Item = DiscoveryEvent> + Unpin, introducer: &Introducer) {
    let mut reported: BTreeMap<PeerId, EndpointAddr> = BTreeMap::new();
    let mut retry = tokio::time::interval(RETRY_INTERVAL);
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(DiscoveryEvent::Discovered { endpoint_info, .. }) => {
                    let address = endpoint_info.into_endpoint_addr();
                    introducer.found(address.clone(), FoundBy::Multicast);
                    if reported.len() < MAX_PEERS || reported.contains_key(&address.id) {
                        reported.insert(address.id, address);
                    }
                }
                Some(DiscoveryEvent::Expired { endpoint_id }) => {
                    reported.remove(&endpoint_id);
                }
                Some(_) => {}
                None => return,
            },
            _ = retry.tick() => {
                // Only a limited number of peers can be contacted at once. Start at a random peer,
                // so that unresponsive peers cannot always use up that limit.
                if let Some(first) = reported.keys().nth(random_below(reported.len().max(1))).copied() {
                    let rest = reported.range((Bound::Included(first), Bound::Unbounded));
                    for (_, address) in rest.chain(reported.range(..first)) {
                        introducer.found(address.clone(), FoundBy::Multicast);
                    }
                }
            }
        }
    }
}

/// An address lookup service that delegates to mDNS while mDNS is running.
#[derive(Clone, Debug, Default)]
struct Service(Arc<Mutex<Served>>);

#[derive(Debug, Default)]
struct Served {
    mdns: Option<MdnsAddressLookup>,
    published: Option<EndpointData>,
}

impl Service {
    fn set(&self, mdns: Option<MdnsAddressLookup>) {
        let mut served = self.0.lock();
        if let (Some(mdns), Some(data)) = (&mdns, &served.published) {
            mdns.publish(data);
        }
        served.mdns = mdns;
    }
}

impl AddressLookup for Service {
    fn publish(&self, data: &EndpointData) {
        let mut served = self.0.lock();
        served.published = Some(data.clone());
        if let Some(mdns) = &served.mdns {
            mdns.publish(data);
        }
    }

    fn resolve(&self, peer: PeerId) -> Option<BoxStream<'static, Result<Item, Error>>> {
        self.0.lock().mdns.as_ref()?.resolve(peer)
    }
}

/// Delays the end of startup discovery until mDNS peers have had time to respond. The wait ends
/// early once the catalog has a peer that has run long enough to know the other local peers.
fn await_responses(introducer: &Introducer) -> impl Future<Output = ()> + Send + 'static {
    let step = introducer.settling.begin();
    let mut catalog = introducer.state.watch();
    async move {
        let knows_others = |catalog: &Catalog| {
            let mut peers = catalog.signed_peers();
            peers.any(|peer| peer.uptime() >= settling::TIMEOUT)
        };
        // A timeout or a shutdown also ends the wait.
        let _ = tokio::time::timeout(RESPONSE_TIMEOUT, catalog.wait_for(knows_others)).await;
        drop(step);
    }
}

/// Derives the DNS-SD service name, which is limited to 15 characters (RFC 6335, section 5.1).
fn service_name(network: &Digest) -> String {
    format!("mosaik{}", &network.to_string()[..8])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_names_fit_and_differ_by_network() {
        let name = service_name(&Digest::from("net"));
        assert!(name.len() <= 15 && name.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        assert_ne!(name, service_name(&Digest::from("other")));
    }
}
