//! [`Gossip`]: broadcasts to the whole network, on iroh-gossip.
//!
//! A task relays commands from the driver and forwards received messages without inspecting them.
//! Catalog syncs repair any loss.

use {
    super::transport::Transport,
    crate::{
        discovery::{authority::node_key, state::State},
        transport::{
            close::{NotAllowed, Success},
            links::{AlpnServer, Links, header::VERSION},
        },
        util::{Backoff, PeerId},
    },
    bytes::Bytes,
    futures::StreamExt,
    iroh::{Endpoint, endpoint::ApplicationClose},
    iroh_gossip::{
        TopicId,
        api::{Event, GossipReceiver, GossipSender},
        net::Gossip as Layer,
        proto::{HyparviewConfig, PlumtreeConfig},
    },
    mosaik_protocol::catalog::Input,
    parking_lot::Mutex,
    std::{collections::HashSet, sync::Arc, time::Duration},
    tokio::sync::{mpsc, oneshot},
};

/// Upper bound on iroh-gossip's framing overhead per message.
const FRAMING_BYTES: usize = 1_024;
const QUEUE_CAPACITY: usize = 256;
/// How often old messages and unused connections are freed.
const EVICT_INTERVAL: Duration = Duration::from_secs(10);
/// How often standby peers are exchanged, which takes a new connection.
const SHUFFLE_INTERVAL: Duration = Duration::from_mins(5);
/// How long a standby peer has to answer. With the default of 0.5 s, a busy node dials all of them.
const NEIGHBOR_TIMEOUT: Duration = Duration::from_secs(5);
/// The layer is restarted after this many neighbours have left. iroh-gossip 0.101 never frees the
/// addresses and send queues of some departed peers, about 1 kB on average.
const MAX_DEPARTURES: usize = 4_096;
/// How long the neighbours have to notice that the layer has stopped. In iroh-gossip 0.101, a peer
/// that accepts the new connection before it notices ignores all joins on it, until
/// [`Task::close_unused`] closes it.
const RESTART_DELAY: Duration = Duration::from_millis(500);

#[derive(Clone, Copy, Debug)]
pub(in crate::discovery) enum Neighbor {
    Up(PeerId),
    Down(PeerId),
}

#[derive(Debug)]
enum Command {
    Broadcast(Bytes),
    Join(Vec<PeerId>),
    Acknowledge(oneshot::Sender<()>),
    /// Restarts the gossip layer to disconnect a peer that is no longer admitted.
    Evict,
    #[cfg(test)]
    Lag,
    /// Simulates all but one of [`MAX_DEPARTURES`].
    #[cfg(test)]
    Age,
}

enum End {
    /// The subscription missed messages, possibly including neighbour changes.
    Lagged,
    Subscription,
    /// A peer must be evicted, which requires closing all gossip connections.
    Eviction,
    /// The layer has reached [`MAX_DEPARTURES`].
    Departures,
    /// The network is shutting down.
    Discovery,
}

#[derive(Clone)]
pub(in crate::discovery) struct Gossip {
    /// The running iroh-gossip instance, replaced on each restart.
    layer: Arc<Mutex<Layer>>,
    commands: mpsc::Sender<Command>,
    state: Arc<State>,
    #[cfg(test)]
    active_view: ActiveView,
}

pub(in crate::discovery) struct Task {
    layer: Layer,
    shared_layer: Arc<Mutex<Layer>>,
    topic: TopicId,
    commands: mpsc::Receiver<Command>,
    neighbors: mpsc::Sender<Neighbor>,
    active_view: ActiveView,
    transport: Transport,
    /// Neighbours that have left since the layer started.
    departures: usize,
}

/// The peers that this node gossips with directly. iroh-gossip limits their number.
type ActiveView = Arc<Mutex<HashSet<PeerId>>>;

/// Passes incoming connections to the gossip layer.
fn server(layer: &Layer, active_view: &ActiveView, transport: &Transport) -> AlpnServer {
    let (layer, active_view) = (layer.clone(), Arc::clone(active_view));
    let transport = transport.downgrade();
    AlpnServer {
        take: Box::new(move |connection| {
            let (layer, transport) = (layer.clone(), transport.upgrade());
            Box::pin(async move {
                let Some(transport) = transport else { return };
                if !transport.admits(connection.remote_id()).await {
                    let reason = ApplicationClose::from(NotAllowed);
                    return connection.close(reason.error_code, &reason.reason);
                }
                drop(transport);
                // Fails only if the gossip layer has already shut down.
                let _ = layer.handle_connection(connection).await;
            })
        }),
        knows: Box::new(move |peer| active_view.lock().contains(peer)),
    }
}

/// Starts a gossip layer and routes new connections to it.
fn serve(
    links: &Links,
    endpoint: &Endpoint,
    active_view: &ActiveView,
    transport: &Transport,
) -> Layer {
    let broadcast = PlumtreeConfig {
        cache_evict_interval: EVICT_INTERVAL,
        ..PlumtreeConfig::default()
    };
    let membership = HyparviewConfig {
        shuffle_interval: SHUFFLE_INTERVAL,
        neighbor_request_timeout: NEIGHBOR_TIMEOUT,
        ..HyparviewConfig::default()
    };
    let layer = Layer::builder()
        .membership_config(membership)
        .broadcast_config(broadcast)
        .max_message_size(links.limits().gossip_bytes + FRAMING_BYTES)
        .spawn(endpoint.clone());
    links.serve_alpn(iroh_gossip::ALPN, server(&layer, active_view, transport));
    layer
}

impl Gossip {
    /// Starts the gossip layer and joins the network's topic.
    pub(in crate::discovery) fn start(
        links: &Links,
        endpoint: &Endpoint,
        transport: &Transport,
        state: Arc<State>,
    ) -> (Self, mpsc::Receiver<Neighbor>) {
        let active_view = ActiveView::default();
        let layer = serve(links, endpoint, &active_view, transport);
        let shared_layer = Arc::new(Mutex::new(layer.clone()));
        let (commands, receiver) = mpsc::channel(QUEUE_CAPACITY);
        let (neighbors, changes) = mpsc::channel(QUEUE_CAPACITY);
        let task = Task {
            layer,
            shared_layer: Arc::clone(&shared_layer),
            // Nodes of different wire versions must not exchange entries.
            topic: TopicId::from_bytes(*links.network_id().derive([VERSION]).as_bytes()),
            commands: receiver,
            neighbors,
            active_view: Arc::clone(&active_view),
            transport: transport.clone(),
            departures: 0,
        };
        links.tasks().spawn(task.run());
        (
            Self {
                layer: shared_layer,
                commands,
                state,
                #[cfg(test)]
                active_view,
            },
            changes,
        )
    }

    /// Queues a broadcast, or drops it if the queue is full.
    pub(in crate::discovery) fn broadcast(&self, bytes: Bytes) {
        self.command(Command::Broadcast(bytes));
    }

    /// Asks peers to become neighbours.
    pub(in crate::discovery) fn join(&self, mut peers: Vec<PeerId>) {
        peers.retain(|peer| self.state.talks_to(peer));
        if !peers.is_empty() {
            self.command(Command::Join(peers));
        }
    }

    /// Restarts gossip so that it forgets peers that are no longer admitted. Call this even if
    /// such a peer is not a current neighbour, because iroh-gossip also remembers standby peers
    /// and dials them without an admission check.
    pub(in crate::discovery) fn evict(&self) {
        self.command(Command::Evict);
    }

    /// Simulates a subscription that lags and misses the departure of the neighbour `unnoticed`.
    #[cfg(test)]
    pub(in crate::discovery) fn lag(&self, unnoticed: PeerId) {
        self.active_view.lock().insert(unnoticed);
        self.command(Command::Lag);
    }

    #[cfg(test)]
    pub(in crate::discovery) fn neighbors(&self) -> HashSet<PeerId> {
        self.active_view.lock().clone()
    }

    /// Signals `done` once all earlier broadcasts have reached the gossip layer.
    pub(in crate::discovery) fn acknowledge(&self, done: oneshot::Sender<()>) {
        self.command(Command::Acknowledge(done));
    }

    fn command(&self, command: Command) {
        if self.commands.try_send(command).is_err() {
            self.state.metrics.overloaded();
        }
    }

    /// Disconnects from the neighbours and stops the layer.
    pub(in crate::discovery) async fn shutdown(&self) {
        let layer = self.layer.lock().clone();
        // Fails only if the layer has already stopped.
        let _ = layer.shutdown().await;
    }
}

impl Task {
    async fn run(mut self) {
        let mut backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));
        // Keep a lagged subscription alive until its replacement exists, because iroh-gossip leaves
        // a topic when its last subscription is dropped.
        let mut lagged: Option<GossipSender> = None;
        let mut rejoin = Vec::new();
        loop {
            let peers = rejoin
                .drain(..)
                .filter(|peer| self.transport.talks_to(peer));
            match self.layer.subscribe(self.topic, peers.collect()).await {
                Ok(topic) => {
                    drop(lagged.take());
                    backoff.reset();
                    self.forget_neighbors().await;
                    let (sender, receiver) = topic.split();
                    match self.run_topic(&sender, receiver).await {
                        End::Lagged => {
                            debug!("gossip lagged; relying on catalog sync");
                            lagged = Some(sender);
                            continue;
                        }
                        End::Subscription => {}
                        end @ (End::Eviction | End::Departures) => {
                            if matches!(end, End::Departures) {
                                // This node may be the only connection between its neighbours.
                                rejoin.extend(self.active_view.lock().iter().copied());
                            }
                            drop(sender);
                            if !self.restart().await {
                                return;
                            }
                            continue;
                        }
                        End::Discovery => return,
                    }
                }
                Err(error) => warn!(%error, "gossip topic refused"),
            }
            tokio::time::sleep(backoff.next_jittered()).await;
        }
    }

    /// Restarts the layer, closing its connections. Returns `false` if the network has closed.
    async fn restart(&mut self) -> bool {
        // Fails only if the layer has already stopped.
        let _ = self.layer.shutdown().await;
        if !self.active_view.lock().is_empty() {
            // The driver sends its broadcasts directly meanwhile.
            self.forget_neighbors().await;
            tokio::time::sleep(RESTART_DELAY).await;
        }
        let links = self.transport.links();
        let Some(endpoint) = links.endpoint() else {
            return false;
        };
        self.layer = serve(links, &endpoint, &self.active_view, &self.transport);
        *self.shared_layer.lock() = self.layer.clone();
        self.departures = 0;
        true
    }

    /// Reports all neighbours as down. The new subscription reports those that are still connected.
    async fn forget_neighbors(&self) {
        let before = std::mem::take(&mut *self.active_view.lock());
        for peer in before {
            self.notify(Neighbor::Down(peer)).await;
        }
    }

    async fn run_topic(&mut self, sender: &GossipSender, mut receiver: GossipReceiver) -> End {
        let (mut sweeps, mut unused) = (tokio::time::interval(EVICT_INTERVAL), HashSet::new());
        let mut stranded = HashSet::new();
        sweeps.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        while self.departures < MAX_DEPARTURES {
            tokio::select! {
                _ = sweeps.tick() => {
                    unused = self.close_unused(&unused);
                    let before = std::mem::replace(&mut stranded, self.stranded());
                    let peers: Vec<_> = stranded.intersection(&before).copied().collect();
                    if !peers.is_empty() && sender.join_peers(peers).await.is_err() {
                        return End::Subscription;
                    }
                }
                command = self.commands.recv() => {
                    let sent = match command {
                        Some(Command::Broadcast(bytes)) => sender.broadcast(bytes).await,
                        Some(Command::Join(peers)) => sender.join_peers(peers).await,
                        Some(Command::Acknowledge(done)) => {
                            // The caller may have stopped waiting.
                            let _ = done.send(());
                            continue;
                        }
                        Some(Command::Evict) => return End::Eviction,
                        #[cfg(test)]
                        Some(Command::Lag) => return End::Lagged,
                        #[cfg(test)]
                        Some(Command::Age) => {
                            self.departures = MAX_DEPARTURES - 1;
                            continue;
                        }
                        None => return End::Discovery,
                    };
                    if sent.is_err() {
                        return End::Subscription;
                    }
                }
                event = receiver.next() => match event {
                    Some(Ok(Event::Lagged)) => return End::Lagged,
                    Some(Ok(event)) => self.arrived(event).await,
                    Some(Err(_)) | None => return End::Subscription,
                }
            }
        }
        End::Departures
    }

    /// Closes the connections that lead to no neighbour and were already `unused` at the last
    /// sweep. Returns those that are newly unused. iroh-gossip 0.101 never closes any, and each
    /// costs keep-alive packets.
    fn close_unused(&self, unused: &HashSet<usize>) -> HashSet<usize> {
        let mut connections = self.transport.links().connections_of(iroh_gossip::ALPN);
        connections.retain(|connection| !self.active_view.lock().contains(&connection.remote_id()));
        let reason = ApplicationClose::from(Success);
        for connection in
            connections.extract_if(.., |connection| unused.contains(&connection.stable_id()))
        {
            connection.close(reason.error_code, &reason.reason);
        }
        connections
            .iter()
            .map(iroh::endpoint::Connection::stable_id)
            .collect()
    }

    /// Returns the neighbours that have no connection. iroh-gossip 0.101 misses the end of a
    /// connection on which it has stopped sending, and then keeps a neighbour from which nothing
    /// arrives. Joining that neighbour again restores or removes it.
    fn stranded(&self) -> HashSet<PeerId> {
        let mut neighbors = self.active_view.lock().clone();
        for connection in self.transport.links().connections_of(iroh_gossip::ALPN) {
            neighbors.remove(&connection.remote_id());
        }
        neighbors
    }

    async fn arrived(&mut self, event: Event) {
        let neighbor = match event {
            Event::Received(message) => {
                let (from, bytes) = (message.delivered_from, message.content);
                if !self.transport.talks_to(&from) {
                    return;
                }
                let len = bytes.len();
                let input = Input::Gossip {
                    from: node_key(&from),
                    bytes,
                };
                return self.transport.received(from, len, input);
            }
            Event::NeighborUp(peer) => {
                self.active_view.lock().insert(peer);
                Neighbor::Up(peer)
            }
            Event::NeighborDown(peer) => {
                self.active_view.lock().remove(&peer);
                self.departures += 1;
                Neighbor::Down(peer)
            }
            // Handled in `run_topic`.
            Event::Lagged => return,
        };
        self.notify(neighbor).await;
    }

    async fn notify(&self, change: Neighbor) {
        // Fails only if the driver has stopped during shutdown.
        let _ = self.neighbors.send(change).await;
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::discovery::tests::{Node, close, fresh, node, node_with_peer},
        iroh::SecretKey,
        mosaik_primitives::Digest,
        testkit::seconds,
    };

    async fn flush(gossip: &Gossip) {
        let (done, flushed) = oneshot::channel();
        gossip.acknowledge(done);
        flushed.await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn only_neighbours_stay_connected() {
        let (id, mut nodes) = (Digest::random(), Vec::new());
        for at in 0..10 {
            nodes.push(Node::builder(id).start().await);
            nodes[at].discovery().dial(nodes[0].addr()).await;
        }
        let connected_and_neighbors = |node: &Node| {
            let connections = node.discovery().links().connections_of(iroh_gossip::ALPN);
            let peers: HashSet<_> = connections
                .iter()
                .map(<iroh::endpoint::Connection>::remote_id)
                .collect();
            (peers, node.discovery().gossip().neighbors())
        };
        let is_tidy = |node: &Node| {
            let (connected, neighbors) = connected_and_neighbors(node);
            !connected.is_empty() && connected == neighbors
        };
        let tidy = async {
            while !nodes.iter().all(is_tidy) {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        };
        let outcome = tokio::time::timeout(testkit::seconds(120), tidy).await;
        let untidy = nodes.iter().filter(|node| !is_tidy(node));
        let untidy: Vec<_> = untidy.map(connected_and_neighbors).collect();
        assert!(
            outcome.is_ok(),
            "connected peers and neighbours: {untidy:#?}"
        );
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn the_layer_is_replaced_after_many_departures_and_keeps_its_neighbours() {
        let id = Digest::random();

        let (hub, staying, leaving) = tokio::join!(node(id), node(id), node(id));
        let gossip = hub.discovery().gossip();
        let pause = || tokio::time::sleep(Duration::from_millis(5));
        let replaced = tokio::time::timeout(testkit::seconds(20), async {
            for node in [&staying, &leaving] {
                node.discovery().dial(hub.addr()).await;
            }
            while gossip.neighbors().len() < 2 {
                pause().await;
            }
            let old = gossip.layer.lock().clone();
            gossip.command(Command::Age);
            flush(gossip).await;
            leaving.close().await;
            while Arc::ptr_eq(old.metrics(), gossip.layer.lock().metrics()) {
                pause().await;
            }
            // Commands resume once the old layer's neighbours are forgotten.
            flush(gossip).await;
            while gossip.neighbors() != [staying.id()].into()
                || staying.discovery().gossip().neighbors() != [hub.id()].into()
            {
                pause().await;
            }
        });
        Box::pin(replaced).await.expect("they are neighbours again");
    }

    // Guarantees: D1
    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn timed_lagged_gossip_subscription_is_replaced_with_current_neighbours() {
        let id = fresh();
        let first = node(id).await;
        let second = node_with_peer(id, &first).await;
        let gossip = first.discovery().gossip();
        let neighbors = |wanted: PeerId| async move {
            while gossip.neighbors() != [wanted].into() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        let there = second.id();
        let met = tokio::time::timeout(seconds(10), neighbors(there));
        met.await.expect("they are neighbours");

        gossip.lag(SecretKey::generate().public());
        let again = tokio::time::timeout(seconds(10), neighbors(there));
        again.await.expect("the departed neighbour is removed");
        close([first, second]).await;
    }
}
