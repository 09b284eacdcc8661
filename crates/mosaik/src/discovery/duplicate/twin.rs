//! Two processes with one key that run at the same time: which of them was there first?
//!
//! A data directory that was copied holds the node's key, and on another machine nothing keeps the
//! copy from starting. If it took part at once, it would get what is meant for the original, and
//! take its place in their groups. So a node that goes on from a data directory says nothing and
//! believes nothing, until the first peer that it meets has told it whom it takes for this node
//! ([`Greeting::WhoAmI`]). If that is another process, the node calls it. Nobody else could answer:
//! the transport authenticates the key. The two tell each other how long they have been running,
//! which no clock that was set can falsify, and the later one stays out until the first has ended.
//! The original notices nothing but the call.
//!
//! A node cannot connect to its own id, so the call is made under a key of its own. It needs a direct
//! way, or a relay, from one process to the other. Where there is none, the two learn of each other
//! from their entries (see [`life`](super::life)), after the later one has taken part.

use {
    crate::{
        discovery::{io::wire::Greeting, state::State},
        peer::{Life, signature::Statement, version::PeerEntryVersion},
        transport::{
            handshake,
            links::{LinkUse, Links, Others, Protocol},
            tasks::Tasks,
        },
        util::{NetworkId, PeerId},
    },
    bytes::Bytes,
    iroh::{
        Endpoint, EndpointAddr, RelayConfig, RelayMap, RelayMode, RelayUrl, SecretKey, Signature,
        endpoint::{BindError, PortmapperConfig, presets},
    },
    mosaik_primitives::{Digest, codec},
    serde::{Deserialize, Serialize},
    std::{net::SocketAddr, sync::Arc, time::Duration},
    tokio::sync::mpsc,
};

/// The longest a process may say of itself, bytes.
const MAX_BYTES: usize = 4 << 10;
/// How long a process that is there may take to answer.
const CALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Calls without an answer after which nobody is there: of a process that never answered, ...
const ATTEMPTS: u32 = 2;
/// ... and of one that did.
const ATTEMPTS_AGAIN: u32 = 3;
/// How often the first process is asked whether it is still there.
const AGAIN: Duration = Duration::from_secs(1);
/// How long closing the endpoint of a call may take.
const HANG_UP: Duration = Duration::from_secs(1);
/// Label of the keying material that a claim is signed with (RFC 5705, §4).
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL mosaik discovery";

/// What a process says of itself to another with the same key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::discovery) struct Twin {
    pub(in crate::discovery) life: Life,
    pub(in crate::discovery) address: EndpointAddr,
    /// For how long it has been running, by a clock that is never set.
    uptime_ms: u64,
}

/// A [`Twin`] with the caller's proof that it has the key. The proof is good on one connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::discovery) struct Call {
    twin: Twin,
    proof: Signature,
}

impl Twin {
    pub(in crate::discovery) fn new(life: Life, address: EndpointAddr, uptime: Duration) -> Self {
        Self {
            life,
            address,
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Which of two was there first is the same on both sides: each compares what was said.
    pub(in crate::discovery) fn was_before(&self, other: &Self) -> bool {
        let rank = |twin: &Self| (u64::MAX - twin.uptime_ms, twin.life);
        rank(self) < rank(other)
    }

    pub(in crate::discovery) fn encode(&self) -> Bytes {
        codec::try_serialize(self).expect("it always encodes")
    }

    fn digest(&self, link: &LinkUse) -> Digest {
        let mut secret = [0; Digest::LEN];
        link.connection()
            .export_keying_material(&mut secret, EXPORTER_LABEL, b"twin")
            .expect("a 32-byte export of an established session cannot fail");
        Digest::from_parts(&[&secret[..], &self.encode()[..]])
    }
}

impl Call {
    fn new(twin: Twin, link: &LinkUse, secret: &SecretKey, network: &NetworkId) -> Self {
        let digest = twin.digest(link);
        let proof = Statement::Twin.sign(secret, network, PeerEntryVersion::NONE, &digest);
        Self { twin, proof }
    }

    /// The caller, if it has the key of `me`.
    pub(in crate::discovery) fn verify(
        bytes: &[u8],
        link: &LinkUse,
        network: &NetworkId,
        me: &PeerId,
    ) -> Option<Twin> {
        let Self { twin, proof } = codec::decode_bounded(bytes, MAX_BYTES).ok()?;
        let digest = twin.digest(link);
        let version = PeerEntryVersion::NONE;
        let proven = Statement::Twin.verify(&proof, network, me, version, &digest);
        (proven && twin.address.id == *me).then_some(twin)
    }
}

/// The task that calls other processes with this node's key.
pub(in crate::discovery) struct Caller {
    pub(in crate::discovery) links: Links,
    pub(in crate::discovery) state: Arc<State>,
    pub(in crate::discovery) wanted: mpsc::Receiver<EndpointAddr>,
}

impl Caller {
    pub(in crate::discovery) async fn run(mut self) {
        while let Some(address) = self.wanted.recv().await {
            let Some(main) = self.links.endpoint() else {
                return;
            };
            let bound = bind(&main, &address, self.links.relays()).await;
            let secret = main.secret_key().clone();
            drop(main);
            match bound {
                Ok(endpoint) => {
                    let line = Line::open(&self.links, endpoint);
                    self.stay_out(&line, &address, &secret).await;
                }
                Err(error) => tracing::debug!(%error, "cannot call"),
            }
            // Another that is still to be called may be the first.
            if self.wanted.is_empty() {
                self.state.comes_first();
            }
        }
    }

    /// Resolves when there is no other process that was there first, or not any more.
    async fn stay_out(&self, line: &Line, address: &EndpointAddr, secret: &SecretKey) {
        let (mut silent, mut attempts) = (0, ATTEMPTS);
        while silent < attempts {
            let Some(mine) = self.state.as_twin() else {
                return;
            };
            let asked = line.ask(address, mine.clone(), secret);
            let answer = tokio::time::timeout(CALL_TIMEOUT, asked).await;
            match answer.ok().flatten() {
                Some(theirs) if theirs.life == mine.life => return,
                Some(theirs) if self.state.met_twin(&mine, &theirs) => {
                    (silent, attempts) = (0, ATTEMPTS_AGAIN);
                    tokio::time::sleep(AGAIN).await;
                }
                Some(_) => return,
                None => silent += 1,
            }
        }
    }
}

/// An endpoint with a key of its own, for as long as another process is called.
struct Line {
    links: Links,
    tasks: Tasks,
    /// The network's, which end with it.
    main: Tasks,
}

impl Line {
    fn open(main: &Links, endpoint: Endpoint) -> Self {
        let tasks = Tasks::default();
        let (limits, relays) = (main.limits().clone(), main.relays().clone());
        Self {
            links: Links::start(
                endpoint,
                Others::default(),
                relays,
                *main.network_id(),
                limits,
                &tasks,
            ),
            tasks,
            main: main.tasks().clone(),
        }
    }

    async fn ask(&self, address: &EndpointAddr, mine: Twin, secret: &SecretKey) -> Option<Twin> {
        let open = |greeting: Greeting| {
            let (address, greeting) = (address.clone(), greeting.encode());
            self.links
                .open(address, Protocol::Discovery, Digest::zero(), greeting)
        };
        // The proof is bound to a connection, so that has to be there first.
        let there = open(Greeting::Probe).await.ok()?;
        let call = Call::new(mine, &there.link, secret, self.links.network_id());
        let call = codec::try_serialize(&call).expect("it always encodes");
        let answer = open(Greeting::Twin(call)).await.ok()?;
        codec::decode_bounded(&answer.reply, MAX_BYTES).ok()
    }
}

impl Drop for Line {
    fn drop(&mut self) {
        let endpoint = self.links.close();
        self.tasks.cancel();
        // Also where the network closes, which waits for it.
        self.main.spawn_to_end(async move {
            if let Some(endpoint) = endpoint {
                // The peer may be gone, and then nobody acknowledges that the connection is closed.
                let _ = tokio::time::timeout(HANG_UP, endpoint.close()).await;
            }
        });
    }
}

/// Binds where the node is bound, to other ports.
async fn bind(main: &Endpoint, to: &EndpointAddr, known: &RelayMap) -> Result<Endpoint, BindError> {
    // Those that this node uses itself are shown the same.
    let config = |url: &RelayUrl| match known.get(url) {
        Some(config) => RelayConfig::clone(&config),
        None => url.clone().into(),
    };
    let relays: Vec<_> = to.relay_urls().map(config).collect();
    let relays = if relays.is_empty() {
        RelayMode::Disabled
    } else {
        RelayMode::Custom(relays.into_iter().collect())
    };
    let mut builder = Endpoint::builder(presets::Minimal)
        .crypto_provider(handshake::crypto())
        .relay_mode(relays)
        .portmapper_config(PortmapperConfig::Disabled)
        .clear_ip_transports();
    for socket in main.bound_sockets() {
        let address = SocketAddr::new(socket.ip(), 0);
        builder = builder
            .bind_addr(address)
            .expect("an address that is bound is valid");
    }
    builder.bind().await
}

/// Whether another process may be running at an address, where this node is at `own`.
///
/// On Linux the store keeps two copies of it from running on one machine, so a node that was killed
/// and starts again, at another port perhaps, has nobody to call.
pub(in crate::discovery) fn leads_elsewhere(address: &EndpointAddr, own: &EndpointAddr) -> bool {
    let is_here = |socket: &SocketAddr| {
        own.ip_addrs().any(|here| {
            here.ip() == socket.ip() && (cfg!(target_os = "linux") || here.port() == socket.port())
        })
    };
    let mut sockets = address.ip_addrs().peekable();
    let only_relays = sockets.peek().is_none() && address.relay_urls().next().is_some();
    only_relays || !sockets.all(is_here)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_processes_the_one_that_has_run_longer_is_first_on_both_sides() {
        let address = || EndpointAddr::new(SecretKey::from_bytes(&[1; 32]).public());
        let twin = |life, ms| Twin::new(life, address(), Duration::from_millis(ms));
        let (one, other) = (Life::begin(), Life::begin());
        for (a, b) in [(5_000, 4_000), (5_000, 5_000), (0, u64::MAX)] {
            let (a, b) = (twin(one, a), twin(other, b));
            assert_ne!(a.was_before(&b), b.was_before(&a));
        }
        assert!(twin(one, 5_000).was_before(&twin(other, 4_000)));
    }

    #[test]
    fn a_node_that_started_again_where_it_was_is_not_called() {
        let own = EndpointAddr::new(SecretKey::from_bytes(&[1; 32]).public())
            .with_ip_addr(([127, 0, 0, 1], 7).into())
            .with_ip_addr(([10, 0, 0, 1], 7).into());
        let before = EndpointAddr::new(own.id).with_ip_addr(([10, 0, 0, 1], 7).into());
        assert!(!leads_elsewhere(&before, &own));
        let relay = "https://relay.example".parse().unwrap();
        assert!(leads_elsewhere(
            &EndpointAddr::new(own.id).with_relay_url(relay),
            &own
        ));
        assert!(leads_elsewhere(
            &before.with_ip_addr(([10, 0, 0, 2], 7).into()),
            &own
        ));
    }
}
