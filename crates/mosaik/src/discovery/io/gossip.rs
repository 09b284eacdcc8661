//! [`Gossip`]: broadcasts to the whole network, on iroh-gossip.
//!
//! Its task takes broadcasts and peers to join from the driver and hands on what arrives. It
//! decides nothing about content; what it loses, comparisons repair.

use {
    super::transport::Transport,
    crate::{
        discovery::{authority::node_key, state::State},
        transport::{
            close::NotAllowed,
            links::{AlpnServer, Links},
        },
        util::PeerId,
    },
    backon::{BackoffBuilder, ExponentialBuilder},
    bytes::Bytes,
    futures::StreamExt,
    iroh::{Endpoint, endpoint::ApplicationClose},
    iroh_gossip::{
        TopicId,
        api::{Event, GossipReceiver, GossipSender},
        net::Gossip as Layer,
    },
    mosaik_protocol::catalog::Input,
    parking_lot::Mutex,
    std::{collections::HashSet, sync::Arc, time::Duration},
    tokio::sync::{mpsc, oneshot},
};

/// What gossip's own framing adds to a message at most, bytes.
const FRAMING_BYTES: usize = 1_024;
/// Commands that wait for the gossip layer.
const COMMANDS: usize = 256;

/// News of the gossip overlay.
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
    /// A neighbour takes part no more.
    Part,
    /// As if the layer had said that messages were missed.
    #[cfg(test)]
    Lag,
}

/// Why a subscription is served no more.
enum End {
    /// It has missed messages, and perhaps who is a neighbour.
    Lagged,
    /// The layer ended it.
    Subscription,
    /// A neighbour has to go, which only the end of the layer's connections brings about.
    Parting,
    /// The network closes.
    Discovery,
}

/// The handle to the gossip layer.
#[derive(Clone)]
pub(in crate::discovery) struct Gossip {
    /// The present one.
    layer: Arc<Mutex<Layer>>,
    commands: mpsc::Sender<Command>,
    state: Arc<State>,
    #[cfg(test)]
    talking: Talking,
}

/// The task's side.
pub(in crate::discovery) struct Task {
    layer: Layer,
    shared_layer: Arc<Mutex<Layer>>,
    topic: TopicId,
    bootstrap: Vec<PeerId>,
    commands: mpsc::Receiver<Command>,
    neighbors: mpsc::Sender<Neighbor>,
    talking: Talking,
    transport: Transport,
}

/// The present neighbours; as many as the overlay's active view holds at most.
type Talking = Arc<Mutex<HashSet<PeerId>>>;

/// Hands the layer its connections.
fn server(layer: &Layer, talking: &Talking, transport: &Transport) -> AlpnServer {
    let (layer, talking) = (layer.clone(), Arc::clone(talking));
    let transport = transport.downgrade();
    AlpnServer {
        take: Box::new(move |connection| {
            let (layer, transport) = (layer.clone(), transport.upgrade());
            Box::pin(async move {
                let Some(transport) = transport else { return };
                if !transport.lets_in(connection.remote_id()).await {
                    let reason = ApplicationClose::from(NotAllowed);
                    return connection.close(reason.error_code, &reason.reason);
                }
                drop(transport);
                // Fails only when the layer has been shut down, with the network.
                let _ = layer.handle_connection(connection).await;
            })
        }),
        knows: Box::new(move |peer| talking.lock().contains(peer)),
    }
}

/// Starts a layer that takes its connections from now on.
fn serve(links: &Links, endpoint: &Endpoint, talking: &Talking, transport: &Transport) -> Layer {
    let layer = Layer::builder()
        .max_message_size(links.limits().gossip_bytes + FRAMING_BYTES)
        .spawn(endpoint.clone());
    links.serve_alpn(iroh_gossip::ALPN, server(&layer, talking, transport));
    layer
}

impl Gossip {
    /// Starts the gossip layer and joins the network's topic through `bootstrap`.
    pub(in crate::discovery) fn start(
        links: &Links,
        endpoint: &Endpoint,
        transport: &Transport,
        state: Arc<State>,
        bootstrap: Vec<PeerId>,
    ) -> (Self, mpsc::Receiver<Neighbor>) {
        let talking = Talking::default();
        let layer = serve(links, endpoint, &talking, transport);
        let shared_layer = Arc::new(Mutex::new(layer.clone()));
        let (commands, receiver) = mpsc::channel(COMMANDS);
        let (neighbors, news) = mpsc::channel(COMMANDS);
        let task = Task {
            layer,
            shared_layer: Arc::clone(&shared_layer),
            topic: TopicId::from_bytes(*links.network_id().as_bytes()),
            bootstrap,
            commands: receiver,
            neighbors,
            talking: Arc::clone(&talking),
            transport: transport.clone(),
        };
        links.tasks().spawn(task.run());
        (
            Self {
                layer: shared_layer,
                commands,
                state,
                #[cfg(test)]
                talking,
            },
            news,
        )
    }

    /// Broadcasts, unless too many broadcasts wait already.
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

    /// Makes the overlay forget a peer that has lost its admission. This is needed even if the peer
    /// is no neighbour: the overlay also keeps spare peers, and dials them without asking the gate.
    pub(in crate::discovery) fn part(&self) {
        self.command(Command::Part);
    }

    /// Has the subscription lag, `unnoticed` having been a neighbour that went meanwhile.
    #[cfg(test)]
    pub(in crate::discovery) fn lag(&self, unnoticed: PeerId) {
        self.talking.lock().insert(unnoticed);
        self.command(Command::Lag);
    }

    /// The present neighbours.
    #[cfg(test)]
    pub(in crate::discovery) fn neighbors(&self) -> HashSet<PeerId> {
        self.talking.lock().clone()
    }

    /// Tells when the layer has every broadcast made so far.
    pub(in crate::discovery) fn acknowledge(&self, done: oneshot::Sender<()>) {
        self.command(Command::Acknowledge(done));
    }

    fn command(&self, command: Command) {
        if self.commands.try_send(command).is_err() {
            self.state.metrics.overloaded();
        }
    }

    /// Takes leave of the neighbours and ends the layer.
    pub(in crate::discovery) async fn shutdown(&self) {
        let layer = self.layer.lock().clone();
        // Fails only when it has ended before.
        let _ = layer.shutdown().await;
    }
}

impl Task {
    async fn run(mut self) {
        let patient = ExponentialBuilder::new()
            .with_min_delay(Duration::from_millis(100))
            .with_max_delay(Duration::from_secs(10))
            .without_max_times()
            .with_jitter();
        let mut delays = patient.build();
        // The layer leaves the topic when nobody holds a subscription: one that lagged is kept
        // until the next has taken its place.
        let mut lagged: Option<GossipSender> = None;
        loop {
            let subscribed = self.layer.subscribe(self.topic, self.bootstrap.clone());
            match subscribed.await {
                Ok(topic) => {
                    drop(lagged.take());
                    delays = patient.build();
                    self.forget_neighbors().await;
                    let (sender, receiver) = topic.split();
                    match self.run_topic(&sender, receiver).await {
                        End::Lagged => {
                            tracing::debug!("gossip messages were missed; comparisons bring them");
                            lagged = Some(sender);
                            continue;
                        }
                        End::Subscription => {}
                        End::Parting => {
                            drop(sender);
                            if !self.start_over().await {
                                return;
                            }
                            continue;
                        }
                        End::Discovery => return,
                    }
                }
                Err(error) => tracing::warn!(%error, "gossip topic refused"),
            }
            if let Some(delay) = delays.next() {
                tokio::time::sleep(delay).await;
            }
        }
    }

    /// Ends all of the layer's connections, and begins with others. Whether there is a network to do so.
    async fn start_over(&mut self) -> bool {
        // Fails only when it has ended before.
        let _ = self.layer.shutdown().await;
        let links = self.transport.links();
        let Some(endpoint) = links.endpoint() else {
            return false;
        };
        self.layer = serve(links, &endpoint, &self.talking, &self.transport);
        *self.shared_layer.lock() = self.layer.clone();
        true
    }

    /// A new subscription is told of every neighbour that there is; of those who went unnoticed
    /// nobody tells.
    async fn forget_neighbors(&self) {
        let before = std::mem::take(&mut *self.talking.lock());
        for peer in before {
            self.tell(Neighbor::Down(peer)).await;
        }
    }

    async fn run_topic(&mut self, sender: &GossipSender, mut receiver: GossipReceiver) -> End {
        loop {
            tokio::select! {
                command = self.commands.recv() => {
                    let sent = match command {
                        Some(Command::Broadcast(bytes)) => sender.broadcast(bytes).await,
                        Some(Command::Join(peers)) => sender.join_peers(peers).await,
                        Some(Command::Acknowledge(done)) => {
                            // Whoever asked may have stopped waiting.
                            let _ = done.send(());
                            continue;
                        }
                        Some(Command::Part) => return End::Parting,
                        #[cfg(test)]
                        Some(Command::Lag) => return End::Lagged,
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
    }

    async fn arrived(&self, event: Event) {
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
                self.talking.lock().insert(peer);
                Neighbor::Up(peer)
            }
            Event::NeighborDown(peer) => {
                self.talking.lock().remove(&peer);
                Neighbor::Down(peer)
            }
            // Ends the subscription.
            Event::Lagged => return,
        };
        self.tell(neighbor).await;
    }

    async fn tell(&self, news: Neighbor) {
        // Fails only when the driver has ended, with the network.
        let _ = self.neighbors.send(news).await;
    }
}
