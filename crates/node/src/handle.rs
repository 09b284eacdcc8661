//! [`Network`]: the handle to a running node.

use {
    super::{
        builder::{NetworkBuilder, NetworkConfig},
        cluster::{self, Keeper},
        derived::Inherited,
        error::Error,
        inspect::{self, Report, Subject},
        local::LocalNode,
        relay::{self, RelayTokenError},
        status::NetworkStatus,
        store,
        subsystems::Subsystems,
    },
    core::{any::Any, time::Duration},
    iroh::RelayMode,
    mosaik_groups::Groups,
    mosaik_messaging::{channels::Channels, functions::Functions, streams::Streams},
    mosaik_peers::{
        credentials::{self, Holder, guest::Guest},
        discovery::Discovery,
        transport::{
            self, Audience,
            address_book::Listing,
            closer::Closer,
            endpoint,
            links::{Links, Others, Prover},
            outbound::Outbound,
            relay::Relays,
            tasks::Tasks,
            waking,
        },
        util::{NetworkId, inspection::Probe},
    },
    mosaik_storage::Sealed,
    std::{
        net::SocketAddr,
        path::{Path, PathBuf},
        sync::{
            Arc, OnceLock,
            mpsc::{self, RecvTimeoutError},
        },
        time::Instant,
    },
    tokio::runtime::{Handle, RuntimeFlavor},
};

const DROP_TIMEOUT: Duration = Duration::from_secs(5);
/// How long closing waits for iroh to notify peers.
const ENDPOINT_CLOSE_TIMEOUT: Duration = Duration::from_secs(3);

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
/// ends with `main`. There, call `network.close().await` before you return; otherwise items and
/// answers that are not delivered yet are lost.
///
/// # Cancel safety
/// `online` and `reachable` are cancel safe. A cancelled `new` stops what it has started, and a
/// cancelled `close` goes on, both in the background. A cancelled `set_relay_token` may have
/// reached only some relays, so repeat it.
#[derive(Debug)]
pub struct Network {
    local: LocalNode,
    discovery: Discovery,
    streams: Streams,
    functions: Functions,
    groups: Groups,
    channels: Channels,
    data_dir: Option<PathBuf>,
    /// The state that all collections share. Its type is erased, because it belongs to a higher
    /// layer.
    #[doc(hidden)]
    pub collections: OnceLock<Arc<dyn Any + Send + Sync>>,
    /// The state that all handles of topics share.
    #[doc(hidden)]
    pub topics: OnceLock<Arc<dyn Any + Send + Sync>>,
    #[doc(hidden)]
    pub keepers: Option<Arc<cluster::Registrar>>,
    #[doc(hidden)]
    pub locator: Arc<cluster::Locator>,
    set_aside: Option<PathBuf>,
    inherited: Arc<Inherited>,
    /// The running subsystems, or `None` once `close` or `drop` has begun to shut them down.
    running: Option<Arc<Running>>,
}

/// The subsystems to shut down when the network closes.
#[derive(Debug)]
struct Running {
    runtime: Handle,
    links: Links,
    tasks: Tasks,
    subsystems: Arc<Subsystems>,
    _inspection: Option<inspect::remote::Served>,
    keeper: Option<Arc<Keeper>>,
    closer: Closer,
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
        let network = Subject::of(config.network_id);
        let departure_window = discovery_config.graceful_departure_window;
        // Install the recorder before any metric is registered.
        #[cfg(feature = "prometheus")]
        let exporter = match config.prometheus_addr {
            Some(address) => {
                let bound = super::prometheus::Exporter::bind(address, &config.network_id).await;
                Some(bound.map_err(Error::Prometheus)?)
            }
            None => None,
        };
        super::inspect::gauges::describe();

        let opened = match config.data_dir.clone() {
            Some(directory) => {
                Some(store::open(directory, config.damaged_data, config.network_id).await?)
            }
            None => None,
        };
        let stored = cluster::Copies::load(&config.keepers, opened.as_ref()).await?;
        let (preset, resumes) = (config.preset, opened.is_some());
        let (keys, follower) = config.admission.clone().keyring(config.network_id).await;
        let prover = Prover {
            keys,
            network: config.network_id,
            local: config.secret_key.public(),
        };
        let others = Others::new(prover, config.limits.handshake_timeout);
        let mode = relay::mode(&config);
        let outbound = Outbound::new(preset, &config.relay_roots).for_relays(&mode);
        let relays = Relays::new(&mode, outbound.clone());
        let gate = relays.gate().await;
        let settings = endpoint::Settings {
            secret_key: &config.secret_key,
            preset,
            addresses: &config.addresses,
            port: config.port,
            external: &config.external,
            limits: &config.limits,
            mode: &mode,
            relays: &relays,
            gate: gate.as_ref(),
            others: &others,
        };
        let endpoint = endpoint::bind::<Error>(&settings).await?;
        let closer = Closer::new(endpoint.clone());
        let listing = Listing::new(endpoint.addr());
        let tasks = Tasks::default();
        // The caller may drop this future before there is a `Network` to stop the tasks.
        let unowned = tasks.cancel_on_drop();
        #[cfg(feature = "tdx")]
        {
            use mosaik_peers::attestation::tdx::host::Host;
            let store = config.guard.as_ref().and_then(|guard| guard.store.as_ref());
            let of_zone = store.map(|store| store.inner().directory());
            let data_dir = config.data_dir.as_deref().or(of_zone);
            Host::register(config.network_id, preset, data_dir, &tasks);
        }
        let links = Links::start(
            endpoint.clone(),
            others,
            relays.used().clone(),
            config.network_id,
            config.limits.clone(),
            &tasks,
        );
        tasks.spawn(waking::watch(links.clone()));
        if let Some(follower) = follower {
            tasks.spawn(follower);
        }
        if mode != RelayMode::Disabled {
            tasks.spawn(transport::relay::watch(links.clone(), relays.clone(), gate));
        }
        let validators = &[config.discovery.validators(), &config.validators.0].concat();
        let dht = config.discovery.dht(config.data_dir.clone());
        let credentials = config
            .credentials
            .clone()
            .map(|file| (file.access.ticket(&endpoint.id()), file));
        let mut tickets = config.tickets.clone();
        tickets.extend(credentials.as_ref().map(|((ticket, _), _)| ticket.clone()));
        let starting = Discovery::start(
            &links,
            (discovery_config, &config.seeds),
            (validators, &tickets),
            config.reach(),
            resumes,
            dht,
            outbound,
        );
        let discovery = match starting.await {
            Ok(discovery) => discovery,
            Err(error) => {
                tasks.cancel();
                closer.close().await;
                relays.close().await;
                tasks.wait().await;
                return Err(error.into());
            }
        };
        let informed = config
            .credentials
            .iter()
            .map(|file| file.access.validator(credentials::Required::Informed));
        let rules: Vec<_> = config
            .validators
            .0
            .iter()
            .cloned()
            .chain(informed)
            .collect();
        discovery.restrict_links(&rules);
        if let Some((ticket, file)) = credentials {
            file.start(&discovery, ticket);
        }
        for file in config.ticket_files.iter().cloned() {
            tasks.spawn(file.follow(discovery.clone()));
        }
        #[cfg(feature = "prometheus")]
        if let Some(exporter) = exporter {
            exporter.serve(&tasks);
        }
        let guarded = config.guard.as_ref().and_then(|guard| guard.store.as_ref());
        let stores = opened.iter().map(|opened| &opened.store);
        for store in stores.chain(guarded.map(Sealed::inner)).collect::<Vec<_>>() {
            super::format::raise(store, &discovery).await?;
        }
        let streams = Streams::start(&links, &discovery, streams_config);
        let functions = Functions::start(&links, &discovery, functions_config);
        let channels = Channels::start(&links, &discovery);
        let plain = opened
            .as_ref()
            .map(|opened| Sealed::new(opened.store.clone(), None));
        let guard = config.guard.clone();
        let (store, warden) =
            guard.map_or((plain, None), |guard| (guard.store, Some(guard.warden)));
        let groups = Groups::start(
            &links,
            &discovery,
            groups_config,
            departure_window,
            store,
            warden,
        );
        let set_aside = opened.as_ref().and_then(|opened| opened.set_aside.clone());
        discovery.links().probes().set_name(&config.name);
        let subsystems = Arc::new(Subsystems {
            name: config.name.clone(),
            network,
            started: Instant::now(),
            relays,
            discovery: discovery.clone(),
            streams: streams.clone(),
            functions: functions.clone(),
            groups: groups.clone(),
        });
        tasks.spawn(inspect::gauges::export(Arc::clone(&subsystems)));
        let locator = Arc::new(cluster::Locator::new(&config.keepers, &subsystems));
        let (keeper, client) = cluster::start(&config.keepers, &subsystems, &locator, stored);
        super::control::start(&subsystems, inspect::report, opened, keeper.clone());
        unowned.disarm();
        let running = Running {
            runtime: Handle::current(),
            links,
            tasks,
            _inspection: inspect::remote::serve(&subsystems, &config.inspectors.0),
            subsystems,
            keeper,
            closer,
            _listing: listing,
        };
        Ok(Self {
            local: LocalNode::new(endpoint, config.network_id),
            discovery,
            streams,
            functions,
            groups,
            channels,
            data_dir: config.data_dir.clone().filter(|_| config.guard.is_none()),
            collections: OnceLock::new(),
            topics: OnceLock::new(),
            keepers: client,
            locator,
            set_aside,
            inherited: Arc::new(Inherited::of(&config)),
            running: Some(Arc::new(running)),
        })
    }

    pub(super) fn inherited(&self) -> &Inherited {
        &self.inherited
    }

    /// Returns whom this node admits.
    pub fn audience(&self) -> Audience {
        self.discovery.audience()
    }

    /// The network's id.
    pub const fn network_id(&self) -> &NetworkId {
        self.local.network_id()
    }

    /// Returns the local node's identity and endpoint.
    pub const fn local(&self) -> &LocalNode {
        &self.local
    }

    /// Resolves immediately, because a started node is always online.
    pub async fn online(&self) {
        self.local.online().await;
    }

    /// Resolves when the node knows a relay or an address outside loopback at which it can be
    /// reached. See [`LocalNode::reachable`].
    pub async fn reachable(&self) {
        self.local.reachable().await;
    }

    /// Resolves when this network has been closed or dropped. The future does not keep it alive.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        self.functions().closed()
    }

    /// Returns the node's addresses and relay, and the path and round-trip time to each peer.
    pub fn status(&self) -> NetworkStatus {
        let running = self.running.as_ref();
        running.map_or_default(|running| NetworkStatus::of(&running.subsystems))
    }

    /// Returns what this node is doing, and its problems. See [`inspect`].
    pub fn inspect(&self) -> Report {
        let running = self.running.as_ref();
        running.map_or_default(|running| inspect::report(&running.subsystems))
    }

    /// Replaces the [relay token](NetworkBuilder::with_relay_token). Connections are not
    /// interrupted if you call this before the old token expires.
    ///
    /// Resolves when the relays have responded. Unreachable relays get the token later. If some
    /// relays reject it, the others still use it, and the error names one that rejected it.
    pub async fn set_relay_token(&self, token: &str) -> Result<(), RelayTokenError> {
        let running = self.running.as_ref().ok_or(RelayTokenError::NoRelays)?;
        let token = relay::token(token).map_err(RelayTokenError::Invalid)?;
        let relays = &running.subsystems.relays;
        relays.show(&running.links, &token).await?;
        self.inherited.set_relay_token(token);
        Ok(())
    }

    /// Returns the discovery subsystem, which tracks the other nodes.
    pub const fn discovery(&self) -> &Discovery {
        &self.discovery
    }

    /// Returns the streams subsystem, which sends typed data between nodes.
    pub const fn streams(&self) -> &Streams {
        &self.streams
    }

    /// Returns the functions subsystem, which makes and serves remote calls.
    pub const fn functions(&self) -> &Functions {
        &self.functions
    }

    /// Returns the groups subsystem, which replicates state.
    pub const fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Returns the node's channels, for protocols that choose their own peers.
    pub const fn channels(&self) -> &Channels {
        &self.channels
    }

    /// Returns the node's [data directory](NetworkBuilder::with_data_dir). A zone's network has
    /// none, because files written there would not be encrypted.
    pub fn data_dir(&self) -> Option<&Path> {
        self.data_dir.as_deref()
    }

    /// Returns the directory to which a damaged store was moved at startup, if that happened. See
    /// [`DamagedData::SetAside`](super::DamagedData::SetAside).
    pub fn set_aside(&self) -> Option<&Path> {
        self.set_aside.as_deref()
    }

    /// Leaves the network. To do so on SIGTERM, SIGINT and SIGHUP, wait for
    /// [`shutdown_signal`](crate::shutdown_signal) first.
    ///
    /// A server first hands its votes over.
    /// Handlers refuse new calls, and running calls get 3 s to finish before they are cancelled
    /// (use [`Handler::drain`](mosaik_messaging::functions::Handler::drain) to wait longer). Then consumers
    /// stop. Producers, even dropped ones, deliver their accepted items to every consumer that
    /// makes progress at least every 5 s. Meanwhile the node leaves its groups, announces its
    /// departure, and waits up to 5 s for callers to receive their answers. Then it closes every
    /// link. Resolves when all tasks have ended and all sockets are closed. Handles that outlive
    /// the network return errors.
    ///
    /// If the future is dropped, for example by a timeout, closing continues in the background.
    #[mosaik_macros::precompiled]
    pub async fn close(mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        // Drop this handle's endpoint first, or the socket would stay open.
        drop(self);
        let runtime = running.runtime.clone();
        let closing = async move {
            if let Some(keeper) = &running.keeper {
                keeper.hand_over().await;
            }
            running.close().await
        };
        match runtime.spawn(closing).await {
            Ok(sockets) => wait_until_released(&sockets).await,
            Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
            // The network's runtime has shut down, which has ended its tasks.
            Err(_) => {}
        }
    }
}

#[doc(hidden)]
impl Network {
    pub fn keeper(&self) -> Option<&Arc<Keeper>> {
        self.running.as_ref()?.keeper.as_ref()
    }

    /// Returns the preset with which the node runs.
    pub fn preset(&self) -> mosaik_peers::transport::Preset {
        self.inherited.preset
    }

    /// Lets `source` add to every report, until the returned value is dropped. For `mosaik-bft`,
    /// whose groups the library does not know.
    pub fn extend_reports(
        &self,
        source: impl Fn(&mut Report) + Send + Sync + 'static,
    ) -> Arc<dyn Any + Send + Sync> {
        struct Source<F>(F);

        impl<F: Fn(&mut Report) + Send + Sync> Probe for Source<F> {
            fn report(&self, report: &mut Report) {
                self.0(report);
            }
        }

        let source = Arc::new(Source(source));
        self.discovery.links().probes().add(&source);
        source
    }

    /// Returns a handle whose callers, topics and client handles have
    /// the rights of a bearer token and of `tickets`, and none of this node's. Use nothing else of
    /// it. It does not keep the node running.
    pub fn acting_for(
        &self,
        token: Option<&str>,
        tickets: &[&str],
    ) -> Result<Self, credentials::Error> {
        let guest = Guest::new(token, tickets, self.network_id(), &self.local.id())?;
        let functions = self.functions.acting_for(guest);
        Ok(Self {
            local: self.local.clone(),
            discovery: self.discovery.clone(),
            streams: self.streams.clone(),
            locator: Arc::new(self.locator.calling_with(&functions)),
            functions,
            groups: self.groups.clone(),
            channels: self.channels.clone(),
            data_dir: None,
            collections: OnceLock::new(),
            topics: OnceLock::new(),
            keepers: None,
            set_aside: None,
            inherited: Arc::clone(&self.inherited),
            running: None,
        })
    }

    /// Returns the holder of the token that this handle [acts for](Self::acting_for), or why the
    /// token is no longer valid. Returns `None` if the node has no credentials.
    pub fn guest_holder(&self) -> Option<Result<Holder, String>> {
        let guest = self.functions.guest()?;
        Some(self.discovery.access()?.holder_of_guest(&guest.entry))
    }
}

impl Running {
    /// Shuts everything down and returns the addresses that iroh is about to release.
    async fn close(&self) -> Vec<SocketAddr> {
        let node = &self.subsystems;
        // Calls finish first, because they may use streams and groups.
        node.functions.close().await;
        // Deliver the remaining stream items while we announce our departure. The two can overlap
        // because the announcement does not end existing subscriptions. It does stop consumers from
        // finding this node, so first wait until the expected consumers have subscribed.
        let drain = node.streams.close();
        let leave = async {
            node.streams.opened().await;
            self.tasks.finish_cleanups().await;
            node.groups.close().await;
            node.discovery.leave().await;
            // This comes last because calls keep arriving until callers know of the departure, and
            // a caller that misses the refusal cannot tell that its call did not run.
            node.functions.delivered().await;
        };
        tokio::join!(drain, leave);
        node.discovery.close().await;
        let endpoint = self.links.close();
        self.tasks.cancel();
        self.tasks.wait().await;
        let Some(endpoint) = endpoint else {
            return Vec::new();
        };
        let sockets = endpoint.bound_sockets();
        if tokio::time::timeout(ENDPOINT_CLOSE_TIMEOUT, self.closer.close())
            .await
            .is_err()
        {
            warn!("some peers did not acknowledge that their connection was closed");
        }
        node.relays.close().await;
        sockets
    }

    /// Returns whether the current thread may block on the network's tasks.
    fn can_be_waited_for(&self) -> bool {
        // Blocking inside a task would stall the other tasks queued on its worker.
        self.runtime.runtime_flavor() == RuntimeFlavor::MultiThread
            && tokio::task::try_id().is_none()
    }
}

/// Resolves when the sockets are closed.
///
/// iroh closes them in a task that cannot be awaited, so this function keeps trying to bind
/// their addresses. It gives up after half a second, in case another process has bound one.
async fn wait_until_released(sockets: &[SocketAddr]) {
    const POLL_INTERVAL: Duration = Duration::from_millis(1);
    const RELEASE_TIMEOUT: Duration = Duration::from_millis(500);
    let free = |socket: &SocketAddr| std::net::UdpSocket::bind(socket).is_ok();
    let all_free = async {
        while !sockets.iter().all(free) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    if tokio::time::timeout(RELEASE_TIMEOUT, all_free)
        .await
        .is_err()
    {
        debug!(?sockets, "sockets are still bound");
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        let Some(running) = self.running.take() else {
            return;
        };
        let streams = running.subsystems.streams.clone();
        let functions = running.subsystems.functions.clone();
        let waits = running.can_be_waited_for();
        let one_thread = running.runtime.runtime_flavor() == RuntimeFlavor::CurrentThread;
        let runtime = running.runtime.clone();
        let (done, closed) = mpsc::sync_channel::<()>(1);
        runtime.spawn(async move {
            running.close().await;
            drop(done);
        });
        // The task signals completion by dropping `done`. That also happens if runtime shutdown
        // cancels the task, so this wait ends in either case.
        let late = waits && closed.recv_timeout(DROP_TIMEOUT) == Err(RecvTimeoutError::Timeout);
        let (consumers, items) = streams.backlog();
        if (late || one_thread) && items > 0 {
            warn!(
                consumers,
                items,
                "the network was dropped before its consumers had everything; items that are not \
                 delivered when the program ends are lost. `network.close().await` waits for them"
            );
        }
        let calls = functions.unanswered();
        if (late || one_thread) && calls > 0 {
            warn!(
                calls,
                "the network was dropped before its callers had their answers; answers that are \
                 not delivered when the program ends are lost. `network.close().await` waits for them"
            );
        }
    }
}
