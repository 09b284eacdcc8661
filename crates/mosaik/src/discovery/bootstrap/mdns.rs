//! Finding first peers on the local network by multicast DNS.
//!
//! The service name is derived from the network's id, so that only nodes of one network answer
//! each other. Multicast is best effort: where it is not allowed, the other ways remain. It runs
//! while this machine has an address that others can reach: without one every question would fail,
//! and be reported, once a second.
//!
//! A peer is named once, when it appears. So those who could not be met then are kept, and tried
//! again for as long as they are there.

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

/// Where questions are sent (RFC 6762, section 3).
const GROUP_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)), 5353);
const GROUP_V6: SocketAddr = SocketAddr::new(
    IpAddr::V6(Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb)),
    5353,
);
/// Within this time of a node's start its neighbours are asked, and answer: the first question
/// goes out after 0.7 to 1.4 s.
const ANSWERS: Duration = Duration::from_millis(1_800);
/// Between two looks at who is there and not known.
const RETRY: Duration = Duration::from_secs(2);
/// Neighbours remembered. Whoever is met knows the others.
const NEIGHBORS: usize = 1_024;

/// Announces this node on the local network and meets those who do the same.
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
    links.tasks().spawn(answers(introducer));
    let introducer = introducer.clone();
    let (local_id, name) = (links.local_id(), service_name(links.network_id()));
    links.tasks().spawn(async move {
        let mut warned = false;
        // Ends with the endpoint.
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

/// Whether multicast DNS leads anywhere: a machine may have addresses and no route for it. Nothing is
/// sent to find out.
fn has_route() -> bool {
    let leads = |from: SocketAddr, to: SocketAddr| {
        let socket = UdpSocket::bind(from);
        socket.and_then(|socket| socket.connect(to)).is_ok()
    };
    let [v4, v6] = [
        (SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), GROUP_V4),
        (SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)), GROUP_V6),
    ];
    // Where there is a socket for IPv4, the questions go out on that.
    match UdpSocket::bind(v4.0) {
        Ok(_) => leads(v4.0, v4.1),
        Err(_) => leads(v6.0, v6.1),
    }
}

/// Meets whoever appears, as long as it is there and not known.
async fn meet(mut events: impl Stream<Item = DiscoveryEvent> + Unpin, introducer: &Introducer) {
    let mut there: BTreeMap<PeerId, EndpointAddr> = BTreeMap::new();
    let mut retry = tokio::time::interval(RETRY);
    loop {
        tokio::select! {
            event = events.next() => match event {
                Some(DiscoveryEvent::Discovered { endpoint_info, .. }) => {
                    let address = endpoint_info.into_endpoint_addr();
                    introducer.found(address.clone(), FoundBy::Multicast);
                    if there.len() < NEIGHBORS || there.contains_key(&address.id) {
                        there.insert(address.id, address);
                    }
                }
                Some(DiscoveryEvent::Expired { endpoint_id }) => {
                    there.remove(&endpoint_id);
                }
                Some(_) => {}
                None => return,
            },
            _ = retry.tick() => {
                // From another on each time: those who do not answer would take all the room.
                if let Some(first) = there.keys().nth(random_below(there.len().max(1))).copied() {
                    let rest = there.range((Bound::Included(first), Bound::Unbounded));
                    for (_, address) in rest.chain(there.range(..first)) {
                        introducer.found(address.clone(), FoundBy::Multicast);
                    }
                }
            }
        }
    }
}

/// What the endpoint publishes its addresses to, and asks for those of others: multicast DNS, while
/// it runs.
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

/// Has the node count as settling until neighbours have had time to answer, or somebody is known
/// who was there for long enough to know them.
fn answers(introducer: &Introducer) -> impl Future<Output = ()> + Send + 'static {
    let step = introducer.settling.begin();
    let mut catalog = introducer.state.watch();
    async move {
        let knows_others = |catalog: &Catalog| {
            let mut peers = catalog.signed_peers();
            peers.any(|peer| peer.uptime() >= settling::WITHIN)
        };
        // Nobody may answer, and the catalog ends with the network.
        let _ = tokio::time::timeout(ANSWERS, catalog.wait_for(knows_others)).await;
        drop(step);
    }
}

/// A DNS-SD service name has at most 15 characters (RFC 6335, section 5.1).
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
