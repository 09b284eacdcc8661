//! Finding first peers on the local network by multicast DNS.
//!
//! The service name is derived from the network's id, so that only nodes of one network answer
//! each other. Multicast is best effort. It runs only while this machine has a reachable address,
//! since otherwise a query would fail and be logged every second.
//!
//! The records have the format of iroh's mDNS lookup. That lookup is not used, because it never
//! queries over IPv6 and cannot slow down.

use {
    super::{introduce::Introducer, settling},
    crate::{
        discovery::{Catalog, FoundBy},
        transport::links::Links,
        util::PeerId,
    },
    futures::StreamExt,
    iroh::{EndpointAddr, Watcher},
    mosaik_primitives::Digest,
    std::{
        collections::{BTreeSet, HashSet},
        net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket},
        time::Duration,
    },
    swarm_discovery::{Discoverer, DropGuard, IpClass, Peer, SpawnError},
    tokio::{runtime::Handle, sync::mpsc, time::MissedTickBehavior},
};

/// The multicast groups for queries (RFC 6762, section 3).
const GROUP_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(224, 0, 0, 251)), 5353);
const GROUP_V6: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 0xfb);
/// How long to wait for responses after startup. The first query is sent after 0.7 to 1.4 s.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_800);
/// A peer that keeps answering is contacted at most once in this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of peers that are contacted per `RETRY_INTERVAL`. The rest are found by catalog
/// sync.
const MAX_PEERS: usize = 256;
/// The time between the queries of idle nodes. They still answer a newcomer's query at once.
const IDLE_CADENCE: Duration = Duration::from_secs(16);
/// The answers per second among idle nodes: two for each query, as among other nodes.
const IDLE_RESPONSE_RATE: f32 = 0.125;
/// The most interfaces that are used. Each takes a socket, and a host of containers can have
/// thousands.
const MAX_INTERFACES: usize = 32;
/// A DNS query without questions, which nobody answers.
const EMPTY_QUERY: [u8; 12] = [0; 12];
const RELAY_ATTRIBUTE: &str = "relay";

/// The settings of a responder, which is replaced when they change.
#[derive(PartialEq)]
struct Responder {
    address: EndpointAddr,
    reach: Reach,
    is_idle: bool,
}

/// Where a responder sends and listens.
#[derive(Clone, PartialEq)]
struct Reach {
    families: IpClass,
    /// The interfaces to send on. Empty if the routing table's choice is the only one.
    interfaces: Vec<Ipv4Addr>,
}

/// Announces this node on the local network and contacts the peers found there.
pub(in crate::discovery) fn start(links: &Links, introducer: &Introducer) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let (mut address, mut addresses) = (endpoint.addr(), endpoint.watch_addr().stream());
    links.tasks().spawn(await_responses(introducer));
    let (introducer, name) = (introducer.clone(), service_name(links.network_id()));
    links.tasks().spawn(async move {
        let (sender, mut answers) = mpsc::channel::<EndpointAddr>(MAX_PEERS);
        let (mut settings, mut running, mut warned) = (None, None, false);
        let (mut reach, mut tried) = (None::<Reach>, HashSet::new());
        let mut ticks = tokio::time::interval(RETRY_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                Some(peer) = answers.recv() => {
                    if peer.id != address.id && tried.len() < MAX_PEERS && tried.insert(peer.id) {
                        // A known peer may have moved.
                        introducer.hints.put(peer.clone());
                        introducer.found(peer, FoundBy::Multicast);
                    }
                    continue;
                }
                Some(new) = addresses.next() => (address, reach) = (new, None),
                _ = ticks.tick() => tried.clear(),
            }
            reach = reach.or_else(|| Reach::of(&address));
            let wanted = reach.clone().map(|reach| Responder {
                address: address.clone(),
                reach,
                is_idle: introducer.state.is_idle(),
            });
            if wanted == settings {
                continue;
            }
            drop(running.take());
            settings = wanted;
            match settings
                .as_ref()
                .map(|responder| responder.spawn(&name, sender.clone()))
                .transpose()
            {
                Ok(None) => {}
                Ok(responder) => {
                    running = responder;
                    introducer.state.attempts.vouched.note_arrival();
                }
                Err(error) if !std::mem::replace(&mut warned, true) => {
                    warn!(%error, "multicast DNS is not available");
                }
                Err(_) => {}
            }
        }
    });
}

impl Responder {
    fn spawn(
        &self,
        service: &str,
        answers: mpsc::Sender<EndpointAddr>,
    ) -> Result<DropGuard, Box<SpawnError>> {
        let id = data_encoding::BASE32_NOPAD
            .encode(self.address.id.as_bytes())
            .to_ascii_lowercase();
        let mut discoverer = Discoverer::new_interactive(service.to_owned(), id)
            .with_ip_class(self.reach.families)
            .with_multicast_interfaces_v4(self.reach.interfaces.clone())
            .with_callback(move |id, peer| {
                if let Some(address) = address_of(id, peer) {
                    // If the queue is full, the peer answers again later.
                    let _ = answers.try_send(address);
                }
            });
        if self.is_idle {
            discoverer = discoverer
                .with_cadence(IDLE_CADENCE)
                .with_response_rate(IDLE_RESPONSE_RATE);
        }
        for address in self.address.ip_addrs() {
            discoverer = discoverer.with_addrs(address.port(), [address.ip()]);
        }
        let running = discoverer.spawn(&Handle::current())?;
        if let Some(relay) = self.address.relay_urls().next()
            && let Err(error) =
                running.set_txt_attribute(RELAY_ATTRIBUTE.to_owned(), Some(relay.to_string()))
        {
            warn!(%error, "multicast DNS cannot announce this node's relay");
        }
        Ok(running)
    }
}

fn address_of(id: &str, peer: &Peer) -> Option<EndpointAddr> {
    let id: PeerId = id.parse().ok().filter(|_| !peer.is_expiry())?;
    let sockets = peer.addrs().iter().copied().map(SocketAddr::from);
    let address = sockets.fold(EndpointAddr::new(id), EndpointAddr::with_ip_addr);
    let relay = peer
        .txt_attribute(RELAY_ATTRIBUTE)
        .flatten()
        .and_then(|url| url.parse().ok());
    Some(
        relay
            .into_iter()
            .fold(address, EndpointAddr::with_relay_url),
    )
}

impl Reach {
    fn of(own: &EndpointAddr) -> Option<Self> {
        let outside = || own.ip_addrs().filter(|address| !address.ip().is_loopback());
        outside().next()?;
        let routed = routed_interface();
        let others: BTreeSet<_> = outside()
            .filter_map(ipv4)
            .filter(|ip| Some(*ip) != routed)
            .collect();
        let others = others.into_iter().filter(|ip| can_send(*ip, GROUP_V4));
        let mut interfaces: Vec<_> = others.take(MAX_INTERFACES - 1).collect();
        let families = if !interfaces.is_empty() {
            interfaces.extend(routed.filter(|ip| can_send(*ip, GROUP_V4)));
            // With a list of interfaces, queries also go out over IPv6, and each failure is logged.
            if can_send(Ipv6Addr::UNSPECIFIED, (GROUP_V6, GROUP_V4.port()).into()) {
                IpClass::Auto
            } else {
                IpClass::V4Only
            }
        } else if routed.is_some() {
            // This queries over IPv4, and answers over both families.
            IpClass::Auto
        } else {
            let joined = UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0))
                .and_then(|socket| socket.join_multicast_v6(&GROUP_V6, 0));
            (outside().any(SocketAddr::is_ipv6) && joined.is_ok()).then_some(IpClass::V6Only)?
        };
        Some(Self {
            families,
            interfaces,
        })
    }
}

const fn ipv4(address: &SocketAddr) -> Option<Ipv4Addr> {
    match address {
        SocketAddr::V4(address) => Some(*address.ip()),
        SocketAddr::V6(_) => None,
    }
}

/// Returns the address of the interface with the route for multicast. A host can have an address but no route.
fn routed_interface() -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect(GROUP_V4).ok()?;
    ipv4(&socket.local_addr().ok()?)
}

/// Returns whether a multicast packet can be sent from `from`. This rules out external addresses,
/// and tunnels that refuse multicast only when it is sent.
fn can_send(from: impl Into<IpAddr>, group: SocketAddr) -> bool {
    UdpSocket::bind(SocketAddr::new(from.into(), 0))
        .and_then(|socket| socket.send_to(&EMPTY_QUERY, group))
        .is_ok()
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
