//! Decides which of two running processes with the same key started first.
//!
//! A copied data directory contains the node's key, and nothing stops the copy from starting on
//! another machine. It would receive the original's messages and replace it in its groups. A node
//! that resumes from a data directory therefore stays suspended until a peer reports the entry that
//! it holds for this key ([`Greeting::WhoAmI`]). If the entry belongs to another process, the node
//! connects to that process, whose key iroh authenticates. The two compare monotonic uptimes, and
//! the later one stays suspended until the earlier one exits. The original is not disturbed.
//!
//! A node cannot dial its own id, so it connects with a temporary key. This needs a direct path or
//! a relay. Without either, the two detect each other from their entries (see
//! [`super::incarnations`]), but only after the later one has joined.

use {
    crate::{
        discovery::{io::wire::Greeting, state::State},
        peer::{Life, signature::Statement},
        transport::{
            closer::Closer,
            links::{LinkUse, Links, Others, Protocol, Prover},
            outbound::Outbound,
            tasks::Tasks,
        },
        util::{NetworkId, PeerId},
    },
    bytes::Bytes,
    iroh::{
        Endpoint, EndpointAddr, RelayConfig, RelayMap, RelayMode, RelayUrl, SecretKey, Signature,
        endpoint::{BindError, PortmapperConfig},
    },
    mosaik_primitives::{Digest, codec},
    serde::{Deserialize, Serialize},
    std::{net::SocketAddr, sync::Arc, time::Duration},
    tokio::sync::mpsc,
};

/// Maximum encoded size of a process description.
const MAX_BYTES: usize = 4 << 10;
const CALL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// A process that has never replied is assumed to have exited after this many attempts to reach it.
const MAX_ATTEMPTS: u32 = 2;
/// A process that has replied before is assumed to have exited after this many unanswered attempts.
const MAX_ATTEMPTS_AFTER_REPLY: u32 = 3;
/// How often to check whether an earlier process with this node's key is still running.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// TLS exporter label for the secret that binds a proof to its connection (RFC 5705, §4).
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL mosaik discovery";

/// What two processes with the same key tell each other to decide which of them started first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::discovery) struct ProcessInfo {
    pub(in crate::discovery) life: Life,
    pub(in crate::discovery) address: EndpointAddr,
    /// How long the process has been running, measured with a monotonic clock.
    uptime_ms: u64,
}

/// A [`ProcessInfo`] with a signature that proves that its sender has this node's key. The
/// signature is valid only on the connection for which it was made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::discovery) struct Call {
    twin: ProcessInfo,
    proof: Signature,
}

impl ProcessInfo {
    pub(in crate::discovery) fn new(life: Life, address: EndpointAddr, uptime: Duration) -> Self {
        Self {
            life,
            address,
            uptime_ms: u64::try_from(uptime.as_millis()).unwrap_or(u64::MAX),
        }
    }

    /// Returns whether `self` started before `other`. Both processes compute the same order.
    pub(in crate::discovery) fn was_before(&self, other: &Self) -> bool {
        let rank = |twin: &Self| (u64::MAX - twin.uptime_ms, twin.life);
        rank(self) < rank(other)
    }

    pub(in crate::discovery) fn encode(&self) -> Bytes {
        codec::try_serialize(self).expect("encoding in memory cannot fail")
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
    fn new(twin: ProcessInfo, link: &LinkUse, secret: &SecretKey, network: &NetworkId) -> Self {
        let digest = twin.digest(link);
        let proof = Statement::Duplicate.sign(secret, network, &digest);
        Self { twin, proof }
    }

    /// Decodes a `Call`, and returns its `ProcessInfo` if the sender proves it has this node's key.
    pub(in crate::discovery) fn verify(
        bytes: &[u8],
        link: &LinkUse,
        network: &NetworkId,
        me: &PeerId,
    ) -> Option<ProcessInfo> {
        let Self { twin, proof } = codec::decode_bounded(bytes, MAX_BYTES).ok()?;
        let digest = twin.digest(link);
        let proven = Statement::Duplicate.verify(&proof, network, me, &digest);
        (proven && twin.address.id == *me).then_some(twin)
    }
}

/// The task that contacts other processes that seem to be using this node's key.
pub(in crate::discovery) struct Caller {
    pub(in crate::discovery) links: Links,
    pub(in crate::discovery) state: Arc<State>,
    pub(in crate::discovery) wanted: mpsc::Receiver<EndpointAddr>,
    pub(in crate::discovery) outbound: Outbound,
}

impl Caller {
    pub(in crate::discovery) async fn run(mut self) {
        while let Some(address) = self.wanted.recv().await {
            let Some(main) = self.links.endpoint() else {
                return;
            };
            let bound = bind(&main, &address, self.links.relays(), &self.outbound).await;
            let secret = main.secret_key().clone();
            drop(main);
            match bound {
                Ok(endpoint) => {
                    let temp = TempEndpoint::open(&self.links, endpoint);
                    self.wait_for_exit(&temp, &address, &secret).await;
                }
                Err(error) => {
                    debug!(%error, "cannot bind an endpoint to contact a duplicate");
                }
            }
            // Let this node join the network only when the queue is empty, that is, when no other
            // process that may have its key remains to be checked.
            if self.wanted.is_empty() && !self.state.has_left() {
                self.state.mark_started_first();
            }
        }
    }

    /// Waits until the process at `address`, which started earlier with the same key, has exited.
    async fn wait_for_exit(&self, temp: &TempEndpoint, address: &EndpointAddr, secret: &SecretKey) {
        let (mut silent, mut attempts) = (0, MAX_ATTEMPTS);
        while silent < attempts {
            let Some(mine) = self.state.process_info() else {
                return;
            };
            let asked = temp.ask(address, mine.clone(), secret);
            let answer = tokio::time::timeout(CALL_TIMEOUT, asked).await;
            match answer.ok().flatten() {
                Some(theirs) if theirs.life == mine.life => return,
                Some(theirs) if self.state.met_duplicate(&mine, &theirs) => {
                    (silent, attempts) = (0, MAX_ATTEMPTS_AFTER_REPLY);
                    tokio::time::sleep(POLL_INTERVAL).await;
                }
                Some(_) => return,
                None => silent += 1,
            }
        }
    }
}

/// A temporary endpoint with its own key, for dialling another process that has this node's key.
struct TempEndpoint {
    links: Links,
    tasks: Tasks,
    _closer: Closer,
}

impl TempEndpoint {
    fn open(main: &Links, endpoint: Endpoint) -> Self {
        let tasks = Tasks::default();
        let (limits, relays) = (main.limits().clone(), main.relays().clone());
        let prover = Prover {
            keys: main.keys().clone(),
            network: *main.network_id(),
            local: endpoint.id(),
        };
        Self {
            _closer: Closer::new(endpoint.clone()),
            links: Links::start(
                endpoint,
                Others::new(prover, limits.handshake_timeout),
                relays,
                *main.network_id(),
                limits,
                &tasks,
            ),
            tasks,
        }
    }

    async fn ask(
        &self,
        address: &EndpointAddr,
        mine: ProcessInfo,
        secret: &SecretKey,
    ) -> Option<ProcessInfo> {
        let open = |greeting: Greeting| {
            let (address, greeting) = (address.clone(), greeting.encode());
            self.links
                .open(address, Protocol::Discovery, Digest::zero(), greeting)
        };
        // Connect before building the request, because its proof that we have the node's key is
        // bound to a specific connection.
        let probe = open(Greeting::Probe).await.ok()?;
        let call = Call::new(mine, &probe.link, secret, self.links.network_id());
        let call = codec::try_serialize(&call).expect("encoding in memory cannot fail");
        let answer = open(Greeting::Duplicate(call)).await.ok()?;
        codec::decode_bounded(&answer.reply, MAX_BYTES).ok()
    }
}

impl Drop for TempEndpoint {
    fn drop(&mut self) {
        self.links.close();
        self.tasks.cancel();
    }
}

/// Binds a temporary endpoint for dialling `to`. It uses the IP addresses of `main` with new ports.
async fn bind(
    main: &Endpoint,
    to: &EndpointAddr,
    known: &RelayMap,
    outbound: &Outbound,
) -> Result<Endpoint, BindError> {
    let config = |url: &RelayUrl| match known.get(url) {
        Some(config) => RelayConfig::clone(&config),
        None => url.clone().into(),
    };
    // iroh takes one proxy for all relays, so use one relay. A node advertises only its home relay.
    // The node's gate cannot be used: it would count a refusal of the temporary key as the node's.
    let (relays, proxy) = match to
        .relay_urls()
        .find_map(|url| Some((url, outbound.proxies().route(url).ok()?)))
    {
        Some((url, proxy)) => (RelayMode::Custom(config(url).into()), proxy),
        None => (RelayMode::Disabled, None),
    };
    let mut builder = outbound
        .for_relays(&relays)
        .endpoint()
        .relay_mode(relays)
        .portmapper_config(PortmapperConfig::Disabled)
        .clear_ip_transports();
    if let Some(proxy) = proxy {
        builder = builder.proxy_url(proxy.url().into());
    }
    for socket in main.bound_sockets() {
        let address = SocketAddr::new(socket.ip(), 0);
        builder = builder
            .bind_addr(address)
            .expect("an address that is bound is valid");
    }
    builder.bind().await
}

/// Returns whether another process with this node's key could be running at `address`.
/// `own` is this node's current address.
///
/// On Linux, the store prevents two copies of a node from running on one machine. An
/// address with a local IP but another port must therefore be this node's own, from before
/// a restart.
pub(in crate::discovery) fn may_be_duplicate(address: &EndpointAddr, own: &EndpointAddr) -> bool {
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
    fn both_duplicates_agree_that_the_older_process_is_first() {
        let address = || EndpointAddr::new(SecretKey::from_bytes(&[1; 32]).public());
        let twin = |life, ms| ProcessInfo::new(life, address(), Duration::from_millis(ms));
        let (one, other) = (Life::begin(), Life::begin());
        for (a, b) in [(5_000, 4_000), (5_000, 5_000), (0, u64::MAX)] {
            let (a, b) = (twin(one, a), twin(other, b));
            assert_ne!(a.was_before(&b), b.was_before(&a));
        }
        assert!(twin(one, 5_000).was_before(&twin(other, 4_000)));
    }

    #[test]
    fn restart_at_the_same_address_is_not_a_duplicate() {
        let own = EndpointAddr::new(SecretKey::from_bytes(&[1; 32]).public())
            .with_ip_addr(([127, 0, 0, 1], 7).into())
            .with_ip_addr(([10, 0, 0, 1], 7).into());
        let before = EndpointAddr::new(own.id).with_ip_addr(([10, 0, 0, 1], 7).into());
        assert!(!may_be_duplicate(&before, &own));
        let relay = "https://relay.example".parse().unwrap();
        assert!(may_be_duplicate(
            &EndpointAddr::new(own.id).with_relay_url(relay),
            &own
        ));
        assert!(may_be_duplicate(
            &before.with_ip_addr(([10, 0, 0, 2], 7).into()),
            &own
        ));
    }
}
