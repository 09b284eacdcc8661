//! [`Network`]: the handle to a running node.

use {
    super::{
        builder::{NetworkBuilder, NetworkConfig},
        error::Error,
        local::LocalNode,
        metrics,
        relay::{self, RelayTokenError},
        status::NetworkStatus,
        store,
    },
    crate::{
        discovery::Discovery,
        functions::Functions,
        groups::Groups,
        streams::Streams,
        transport::{
            self,
            address_book::Listing,
            endpoint,
            links::{Links, Others},
            relay::Relays,
            tasks::Tasks,
            waking,
        },
        util::{NetworkId, late},
    },
    core::time::Duration,
    iroh::RelayMode,
    std::{
        net::SocketAddr,
        path::{Path, PathBuf},
        sync::{
            Arc,
            mpsc::{self, RecvTimeoutError},
        },
    },
    tokio::runtime::{Handle, RuntimeFlavor},
};

/// How long a drop waits for the network to close.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long closing waits for the transport to tell peers that their connections have ended.
const HANG_UP: Duration = Duration::from_secs(3);

/// A running node in a network.
///
/// [`Network::close`] leaves the network and resolves when all of its tasks have ended and its
/// sockets are closed. Dropping the handle closes the network too. At the end of `main`, and
/// anywhere else outside a spawned task, the drop blocks until that is done, so a program can send
/// items and return without losing them. This usually takes some milliseconds, and at most 5
/// seconds. `close` waits longer if a slow consumer is still taking its items. Inside a spawned
/// task, the drop returns at once and the network closes in the background.
///
/// On a single-threaded runtime (`#[tokio::main(flavor = "current_thread")]`, and `#[tokio::test]`)
/// the drop does not wait, because the network's tasks could not run meanwhile, and the runtime
/// ends with `main`. There, call `network.close().await` before you return; otherwise items that
/// are not delivered yet are lost.
#[derive(Debug)]
pub struct Network {
    local: LocalNode,
    discovery: Discovery,
    streams: Streams,
    functions: Functions,
    groups: Groups,
    set_aside: Option<PathBuf>,
    /// Taken by whoever closes.
    running: Option<Arc<Running>>,
}

/// What has to be ended.
#[derive(Debug)]
struct Running {
    /// Where its tasks run.
    runtime: Handle,
    links: Links,
    relays: Relays,
    tasks: Tasks,
    discovery: Discovery,
    streams: Streams,
    functions: Functions,
    groups: Groups,
    _listing: Listing,
}

impl Network {
    /// A builder for the given network.
    pub fn builder(network_id: impl Into<NetworkId>) -> NetworkBuilder {
        NetworkBuilder::default().with_network_id(network_id)
    }

    /// Starts a network with default settings. See [`NetworkBuilder::build`].
    pub async fn new(network_id: impl Into<NetworkId>) -> Result<Self, Error> {
        Self::builder(network_id).build().await
    }

    pub(super) async fn start(config: NetworkConfig) -> Result<Self, Error> {
        let discovery_config = config.discovery.clone().build()?;
        let streams_config = config.streams.clone().build()?;
        let functions_config = config.functions.clone().build()?;
        let groups_config = config.groups.clone().build()?;
        let departure_window = discovery_config.graceful_departure_window;
        // The recorder comes before all that is counted.
        #[cfg(feature = "prometheus")]
        let exporter = match config.prometheus_addr {
            Some(address) => {
                let bound = super::prometheus::Exporter::bind(address, &config.network_id).await;
                Some(bound.map_err(Error::Prometheus)?)
            }
            None => None,
        };
        late::describe_with("network", metrics::describe);

        let opened = match config.data_dir.clone() {
            Some(directory) => {
                Some(store::open(directory, config.damaged_data, config.network_id).await?)
            }
            None => None,
        };
        let (preset, resumes) = (config.preset, opened.is_some());
        let (mode, others) = (relay::mode(&config), Others::default());
        let relays = Relays::new(&mode);
        let gate = relays.gate().await;
        let settings = endpoint::Settings {
            secret_key: &config.secret_key,
            preset,
            addresses: &config.addresses,
            limits: &config.limits,
            relay_roots: &config.relay_roots,
            mode: &mode,
            relays: &relays,
            gate: gate.as_ref(),
            others: &others,
        };
        let endpoint = endpoint::bind::<Error>(&settings).await?;
        let listing = Listing::new(endpoint.addr());
        let tasks = Tasks::default();
        let links = Links::start(
            endpoint.clone(),
            others,
            relays.used().clone(),
            config.network_id,
            config.limits.clone(),
            &tasks,
        );
        tasks.spawn(waking::watch(links.clone()));
        if mode != RelayMode::Disabled {
            tasks.spawn(transport::relay::watch(links.clone(), relays.clone(), gate));
        }
        let validators = config.discovery.validators();
        let dht = config.discovery.dht(config.data_dir.clone());
        let starting = Discovery::start(&links, discovery_config, validators, preset, resumes, dht);
        let discovery = match starting.await {
            Ok(discovery) => discovery,
            Err(error) => {
                tasks.cancel();
                endpoint.close().await;
                relays.close().await;
                tasks.wait().await;
                return Err(error.into());
            }
        };
        #[cfg(feature = "prometheus")]
        if let Some(exporter) = exporter {
            exporter.serve(&tasks);
        }
        let streams = Streams::start(&links, &discovery, streams_config);
        let functions = Functions::start(&links, &discovery, functions_config);
        let store = opened.as_ref().map(|opened| opened.store.clone());
        let groups = Groups::start(
            &links,
            &discovery,
            groups_config,
            departure_window,
            store,
            config.data_dir.as_deref(),
        );
        let set_aside = opened.as_ref().and_then(|opened| opened.set_aside.clone());
        super::control::start(&links, &groups, opened);
        let running = Running {
            runtime: Handle::current(),
            links,
            relays,
            tasks,
            discovery: discovery.clone(),
            streams: streams.clone(),
            functions: functions.clone(),
            groups: groups.clone(),
            _listing: listing,
        };
        Ok(Self {
            local: LocalNode::new(endpoint, config.network_id),
            discovery,
            streams,
            functions,
            groups,
            set_aside,
            running: Some(Arc::new(running)),
        })
    }

    /// The network's id.
    pub const fn network_id(&self) -> &NetworkId {
        self.local.network_id()
    }

    /// This node.
    pub const fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Resolves when the node can be used, which is the case as soon as the network has started.
    pub async fn online(&self) {
        self.local.online().await;
    }

    /// Resolves when the node knows a relay or an address outside loopback at which it can be
    /// reached. See [`LocalNode::reachable`].
    pub async fn reachable(&self) {
        self.local.reachable().await;
    }

    /// How the node reaches its peers now, and how others reach it: directly or through a relay, in what
    /// time, and why not directly.
    pub fn status(&self) -> NetworkStatus {
        match &self.running {
            Some(running) => NetworkStatus::of(&running.links, &running.relays, &self.discovery),
            None => NetworkStatus::default(),
        }
    }

    /// Replaces what the node shows to its relays, see
    /// [`with_relay_token`](NetworkBuilder::with_relay_token): for a program that runs longer than a ticket is
    /// good. Give the new one before the old one ends, and connections go on.
    ///
    /// Resolves when the relays have answered. One that cannot be reached is shown the token when it can. If
    /// some refuse it, the others have it all the same, and the error names one that does.
    pub async fn set_relay_token(&self, token: &str) -> Result<(), RelayTokenError> {
        match &self.running {
            Some(running) => {
                let token = relay::token(token).map_err(RelayTokenError::Invalid)?;
                Ok(running.relays.show(&running.links, &token).await?)
            }
            None => Err(RelayTokenError::NoRelays),
        }
    }

    /// Discovery: which other nodes there are.
    pub const fn discovery(&self) -> &Discovery {
        &self.discovery
    }

    /// Streams: typed data between nodes.
    pub const fn streams(&self) -> &Streams {
        &self.streams
    }

    /// Functions: calls that other nodes answer.
    pub const fn functions(&self) -> &Functions {
        &self.functions
    }

    /// Groups: state that several nodes agree on.
    pub const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Where the damaged store was moved, if starting this network has set one aside. See
    /// [`DamagedData::SetAside`](super::DamagedData::SetAside).
    pub fn set_aside(&self) -> Option<&Path> {
        self.set_aside.as_deref()
    }

    /// Leaves the network. To do so on SIGTERM, SIGINT and SIGHUP, wait for
    /// [`shutdown_signal`](crate::shutdown_signal) first.
    ///
    /// Consumers end at once, and so do calls that handlers are answering
    /// ([`Handler::drain`](crate::functions::Handler::drain) lets them end first). Producers, including those that were dropped before, deliver the
    /// items they accepted to every consumer that takes something at least every 5 s. Meanwhile the
    /// node leaves its groups and announces its departure. Then it closes every link. Resolves when
    /// all tasks of the network have ended and its sockets are closed. Handles that outlive the
    /// network return errors that say so.
    pub async fn close(mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        // What this handle holds of the transport goes first, or its socket would stay.
        drop(self);
        let sockets = running.close().await;
        released(&sockets).await;
    }
}

impl Running {
    /// Ends everything; answers which sockets the transport is about to let go.
    async fn close(&self) -> Vec<SocketAddr> {
        // Others learn of the departure while subscribers that are slow still take what they
        // are owed: no subscription ends because its producer has left the catalog. Those who have
        // yet to come for the first items find it there.
        self.functions.close();
        let drain = self.streams.close();
        let leave = async {
            self.streams.opened().await;
            self.groups.close().await;
            self.discovery.leave().await;
        };
        tokio::join!(drain, leave);
        self.discovery.close().await;
        let endpoint = self.links.close();
        self.tasks.cancel();
        self.tasks.wait().await;
        let Some(endpoint) = endpoint else {
            return Vec::new();
        };
        let sockets = endpoint.bound_sockets();
        if tokio::time::timeout(HANG_UP, endpoint.close())
            .await
            .is_err()
        {
            tracing::warn!("some peers did not acknowledge that their connection was closed");
        }
        self.relays.close().await;
        sockets
    }

    /// Whether the thread that this is called on may wait for the network's tasks.
    fn can_be_waited_for(&self) -> bool {
        // A task that stands still would keep others from its worker's queue; outside of tasks, a
        // runtime with threads of its own goes on.
        self.runtime.runtime_flavor() == RuntimeFlavor::MultiThread
            && tokio::task::try_id().is_none()
    }
}

/// Resolves when the sockets are closed.
///
/// The transport closes them in a task of its own that it does not let one wait for; that the
/// addresses can be bound again is what tells. Gives up after half a second: another process may
/// have taken them.
async fn released(sockets: &[SocketAddr]) {
    const LOOK: Duration = Duration::from_millis(1);
    const GIVE_UP: Duration = Duration::from_millis(500);
    let free = |socket: &SocketAddr| std::net::UdpSocket::bind(socket).is_ok();
    let all_free = async {
        while !sockets.iter().all(free) {
            tokio::time::sleep(LOOK).await;
        }
    };
    if tokio::time::timeout(GIVE_UP, all_free).await.is_err() {
        tracing::debug!(?sockets, "sockets are still bound");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        let streams = running.streams.clone();
        let waits = running.can_be_waited_for();
        let one_thread = running.runtime.runtime_flavor() == RuntimeFlavor::CurrentThread;
        let runtime = running.runtime.clone();
        let (done, closed) = mpsc::sync_channel::<()>(1);
        runtime.spawn(async move {
            running.close().await;
            drop(done);
        });
        // The channel ends with the sender, also where the runtime has ended and takes no task.
        let late = waits && closed.recv_timeout(PATIENCE) == Err(RecvTimeoutError::Timeout);
        let (consumers, items) = streams.backlog();
        if (late || one_thread) && items > 0 {
            tracing::warn!(
                consumers,
                items,
                "the network was dropped before its consumers had everything; items that are not \
                 delivered when the program ends are lost. `network.close().await` waits for them"
            );
        }
    }
}
