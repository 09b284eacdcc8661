//! [`Links`]: the connection table and its API.

use {
    super::{
        accept::{Incoming, Server},
        admission::Admits,
        conn::{Conn, LinkUse},
        dial::Dials,
        each::{Hold, Watchers},
        error::LinkError,
        guests::{AlpnServer, Guests, Others},
        header::{Answer, Header, Protocol, VERSION, read_body},
        incompatible::Incompatible,
        liveness,
        meter::Meter,
        proof::Prover,
        share::Shares,
        substream::{RecvStream, Routes, SendStream},
        window::ReceiveWindow,
    },
    crate::{
        transport::{ALPN, PeerPath, close, keys::Keyring, tasks::Tasks},
        util::{NetworkId, PeerId, Quota, impl_debug, inspection::Probes, label},
    },
    bytes::{BufMut, Bytes, BytesMut},
    core::{
        future::Future,
        net::{IpAddr, SocketAddr},
        time::Duration,
    },
    iroh::{
        Endpoint, EndpointAddr, RelayMap,
        endpoint::{ConnectionError, VarInt, WriteError},
    },
    mosaik_primitives::{Digest, Limits},
    parking_lot::{Mutex, MutexGuard, RwLock},
    std::{
        collections::{HashMap, HashSet},
        sync::{Arc, OnceLock},
    },
    tokio::sync::{broadcast, watch},
};

/// Capacity of the event channel. A receiver that falls further behind loses events, and
/// must call [`Links::connected`] to get the current state.
const EVENTS_BACKLOG: usize = 1024;

/// The first byte of a datagram, which selects its handler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub(crate) enum DatagramKind {
    /// Elicits a QUIC acknowledgement. The receiver ignores the datagram itself.
    Ping = 0,
    /// Discovery's probes and their answers. Nodes of different wire versions ignore each other's.
    Discovery = VERSION,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkEvent {
    /// The first connection with the peer was made, and the peer has given the proof that this node demands.
    Up(PeerId),
    /// The last connection with the peer was closed by either side.
    Closed(PeerId),
    /// The peer fell silent: its process or the path to it is gone.
    Lost(PeerId),
    /// An unused connection has missed a keep-alive packet. It stays open.
    Silent(PeerId),
}

/// A sub-stream that the peer accepted.
#[derive(Debug)]
pub struct Opened {
    /// The payload that the peer sent when accepting.
    pub reply: Bytes,
    pub send: SendStream,
    pub recv: RecvStream,
    /// Keeps the link open while the sub-stream is in use.
    pub link: LinkUse,
}

type DatagramServer = Arc<dyn Fn(PeerId, Bytes) + Send + Sync>;

#[derive(Default)]
pub(super) struct Table {
    pub(super) links: HashMap<PeerId, Vec<Arc<Conn>>>,
    /// The peers in `links` that have given the proof that this node demands.
    up: HashSet<PeerId>,
    pub(super) guests: Guests,
    shares: Shares,
    was_connected: bool,
}

impl Table {
    /// Returns the number of connections, including incoming ones with other ALPNs, such as gossip.
    pub(super) fn total(&self) -> usize {
        self.links.values().map(Vec::len).sum::<usize>() + self.guests.total()
    }
}

pub(super) struct Inner {
    local_id: PeerId,
    /// Set to `None` on close. Otherwise a producer or consumer that outlives the network would
    /// keep the endpoint, and with it the socket, open.
    endpoint: RwLock<Option<Endpoint>>,
    /// The addresses to which the endpoint is bound.
    bound: Arc<[IpAddr]>,
    pub(super) network_id: NetworkId,
    pub(super) limits: Limits,
    pub(super) tasks: Tasks,
    pub(super) table: Mutex<Table>,
    pub(super) substreams: Arc<Quota<1>>,
    pub(super) dials: Dials,
    pub(super) prover: Prover,
    pub(super) incompatible: Incompatible,
    servers: RwLock<HashMap<Protocol, Server>>,
    pub(super) admits: OnceLock<Admits>,
    pub(super) alpns: RwLock<HashMap<Vec<u8>, Arc<AlpnServer>>>,
    datagrams: RwLock<HashMap<u8, DatagramServer>>,
    events: broadcast::Sender<LinkEvent>,
    /// Incremented when connectivity may have returned.
    connectivity: watch::Sender<u64>,
    relays: RelayMap,
    pub(super) others: Others,
    pub(super) watchers: Watchers,
    pub(super) meter: Meter,
    probes: Probes,
}

/// The links of one network. Cheap to clone.
#[derive(Clone)]
pub struct Links(pub(super) Arc<Inner>);

impl_debug! { Links { local_id: .local_id(), .. } }

impl Links {
    /// Takes ownership of the endpoint and starts accepting connections.
    pub fn start(
        endpoint: Endpoint,
        others: Others,
        relays: RelayMap,
        network_id: NetworkId,
        limits: Limits,
        tasks: &Tasks,
    ) -> Self {
        let prover = others.prover().cloned().unwrap_or_else(|| Prover {
            keys: Keyring::default(),
            network: network_id,
            local: endpoint.id(),
        });
        let links = Self(Arc::new(Inner {
            local_id: endpoint.id(),
            bound: endpoint
                .bound_sockets()
                .iter()
                .map(SocketAddr::ip)
                .collect(),
            endpoint: RwLock::new(Some(endpoint)),
            network_id,
            substreams: Quota::new([limits.substreams_per_peer as usize], [usize::MAX]),
            limits,
            tasks: tasks.clone(),
            table: Mutex::default(),
            dials: Dials::default(),
            prover,
            incompatible: Incompatible::default(),
            servers: RwLock::default(),
            admits: OnceLock::new(),
            alpns: RwLock::default(),
            datagrams: RwLock::default(),
            events: broadcast::channel(EVENTS_BACKLOG).0,
            connectivity: watch::Sender::new(0),
            relays,
            others,
            watchers: Watchers::default(),
            meter: Meter::new(&[label("network", &network_id)]),
            probes: Probes::default(),
        }));
        links.serve_for(&links.0, Protocol::Proof, |inner, incoming| {
            Self(inner).answer_proof(incoming)
        });
        tasks.spawn(links.clone().follow_keys());
        tasks.spawn(links.clone().accept_loop());
        tasks.spawn(liveness::watch(links.clone()));
        links
    }

    pub fn local_id(&self) -> PeerId {
        self.0.local_id
    }

    pub fn network_id(&self) -> &NetworkId {
        &self.0.network_id
    }

    /// Returns the iroh endpoint, or `None` after closing. Callers should not store the endpoint,
    /// because that would keep the socket open.
    pub fn endpoint(&self) -> Option<Endpoint> {
        self.0.endpoint.read().clone()
    }

    pub(crate) fn relays(&self) -> &RelayMap {
        &self.0.relays
    }

    /// Notifies retry loops that connectivity may have returned: after system sleep, an address
    /// change, or a new connection when there was none.
    pub fn connectivity(&self) -> watch::Receiver<u64> {
        self.0.connectivity.subscribe()
    }

    /// Resolves when [`connectivity`](Self::connectivity) changes or `peer` connects.
    pub async fn may_be_reachable(&self, peer: &PeerId) {
        let (mut connectivity, mut events) = (self.connectivity(), self.events());
        loop {
            tokio::select! {
                // Neither channel can close, because `self` owns both senders.
                _ = connectivity.changed() => return,
                event = events.recv() => if event == Ok(LinkEvent::Up(*peer)) {
                    return;
                },
            }
        }
    }

    /// Closes every connection and returns the endpoint, which the caller must close.
    pub fn close(&self) -> Option<Endpoint> {
        let mut table = self.0.table.lock();
        table.up.clear();
        let all = std::mem::take(&mut table.links);
        drop(table);
        for conn in all.values().flatten() {
            close(&conn.connection, close::GracefulShutdown::REASON);
        }
        self.0.alpns.write().clear();
        self.0.endpoint.write().take()
    }

    pub fn limits(&self) -> &Limits {
        &self.0.limits
    }

    /// Returns the node's probes. The links hold them because every layer has the links.
    pub fn probes(&self) -> &Probes {
        &self.0.probes
    }

    pub fn tasks(&self) -> &Tasks {
        &self.0.tasks
    }

    /// Serves every sub-stream of `protocol` with `server`; each call runs as its own task.
    pub fn serve<F, Fut>(&self, protocol: Protocol, server: F)
    where
        F: Fn(Incoming) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let server: Server = Arc::new(move |incoming| Box::pin(server(incoming)));
        self.0.servers.write().insert(protocol, server);
    }

    /// Like [`Links::serve`], but passes `owner` to `server`, and serves only while `owner` lives.
    pub fn serve_for<T, F, Fut>(&self, owner: &Arc<T>, protocol: Protocol, server: F)
    where
        T: Send + Sync + 'static,
        F: Fn(Arc<T>, Incoming) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        // The owner holds the links, which hold the server, so a strong reference would form a cycle.
        let owner = Arc::downgrade(owner);
        let server: Server = Arc::new(move |incoming| match owner.upgrade() {
            Some(owner) => Box::pin(server(owner, incoming)),
            None => Box::pin(async {}),
        });
        self.0.servers.write().insert(protocol, server);
    }

    pub(super) fn server(&self, protocol: Protocol) -> Option<Server> {
        self.0.servers.read().get(&protocol).cloned()
    }

    /// Hands connections of another ALPN, which mosaik does not multiplex, to a server.
    pub(crate) fn serve_alpn(&self, alpn: &[u8], server: AlpnServer) {
        let server = Arc::new(server);
        let mut alpns = self.0.alpns.write();
        alpns.insert(alpn.to_vec(), server);
        let mut all: Vec<_> = alpns.keys().cloned().collect();
        all.push(ALPN.to_vec());
        if let Some(endpoint) = self.endpoint() {
            endpoint.set_alpns(all);
        }
    }

    /// Calls `server` for every datagram of `kind`. It must not block.
    pub(crate) fn serve_datagrams(
        &self,
        kind: DatagramKind,
        server: impl Fn(PeerId, Bytes) + Send + Sync + 'static,
    ) {
        self.0
            .datagrams
            .write()
            .insert(kind as u8, Arc::new(server));
    }

    pub(super) fn datagram(&self, peer: PeerId, mut datagram: Bytes) {
        if datagram.is_empty() {
            return;
        }
        let kind = datagram.split_to(1)[0];
        let server = self.0.datagrams.read().get(&kind).cloned();
        if let Some(server) = server {
            server(peer, datagram);
        }
    }

    /// Sends an unreliable datagram. Returns `false` if there is no link or it is too large.
    pub(crate) fn send_datagram(&self, peer: &PeerId, kind: DatagramKind, payload: &[u8]) -> bool {
        let Some(conn) = self.best(peer) else {
            return false;
        };
        let mut datagram = BytesMut::with_capacity(1 + payload.len());
        datagram.put_u8(kind as u8);
        datagram.put_slice(payload);
        conn.connection.send_datagram(datagram.freeze()).is_ok()
    }

    pub(crate) fn events(&self) -> broadcast::Receiver<LinkEvent> {
        self.0.events.subscribe()
    }

    pub fn connected(&self) -> Vec<PeerId> {
        self.0.table.lock().up.iter().copied().collect()
    }

    /// Returns a guard that keeps an existing link open and monitored.
    pub(crate) fn hold(&self, peer: &PeerId) -> Option<LinkUse> {
        self.best(peer).map(LinkUse::new)
    }

    /// Returns iroh's round-trip time estimate for a connected peer.
    pub fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        let (path, rtt) = self.path(peer)?;
        (path != PeerPath::Unknown).then_some(rtt)
    }

    /// Returns the current path to a linked peer and its round-trip time.
    pub fn path(&self, peer: &PeerId) -> Option<(PeerPath, Duration)> {
        Some(self.best(peer)?.path())
    }

    /// Wakes all retry loops and pings all linked peers.
    pub(crate) fn try_again(&self) {
        for conn in self.connections() {
            liveness::send_ping(&conn);
        }
        self.0.connectivity.send_modify(|count| *count += 1);
    }

    /// Opens a sub-stream to `peer`, dialling it if there is no link.
    ///
    /// Resolves when the peer accepts. [`Limits::handshake_timeout`] applies separately to dialling
    /// and to waiting for the answer.
    pub async fn open(
        &self,
        peer: impl Into<EndpointAddr>,
        protocol: Protocol,
        resource: Digest,
        greeting: Bytes,
    ) -> Result<Opened, LinkError> {
        self.check_greeting(&greeting)?;
        let addr = peer.into();
        let header = self.header_for(protocol, resource, greeting);
        if let Some(link) = self.hold(&addr.id) {
            match self.open_on(link, &header).await {
                // The connection closed before the peer answered, e.g. on idle timeout. Dial again.
                Err(OpenError::ConnectionEnded(_)) => {}
                Err(OpenError::Failed(error)) => return Err(error),
                Ok(opened) => return Ok(opened),
            }
        }
        let link = self.dial(addr).await?;
        self.open_on(link, &header)
            .await
            .map_err(|error| match error {
                OpenError::ConnectionEnded(error) | OpenError::Failed(error) => error,
            })
    }

    pub(super) fn check_greeting(&self, greeting: &Bytes) -> Result<(), LinkError> {
        let (len, max) = (greeting.len(), self.0.limits.greeting_bytes);
        (len <= max).ok_or(LinkError::GreetingTooLarge { len, max })
    }

    pub(super) fn header_for(
        &self,
        protocol: Protocol,
        resource: Digest,
        greeting: Bytes,
    ) -> Header {
        Header {
            protocol,
            network: self.0.network_id,
            resource,
            greeting,
        }
    }

    pub(super) async fn open_on(
        &self,
        link: LinkUse,
        header: &Header,
    ) -> Result<Opened, OpenError> {
        if !self.await_proof(link.conn()).await {
            return Err(ended(&link));
        }
        let admitted = self.admit(&link, header.protocol).await;
        admitted.map_err(|reason| OpenError::Failed(LinkError::refused(reason)))?;
        self.send_header(link.with_window(), header).await
    }

    /// Opens a sub-stream without asking whether the peer is admitted.
    pub(super) async fn send_header(
        &self,
        link: LinkUse,
        header: &Header,
    ) -> Result<Opened, OpenError> {
        let limits = &self.0.limits;
        let exchange = async {
            let (mut send, mut recv) = link.conn().open_substream().await?;
            match send.write_chunk(header.encode()).await {
                // `Stopped` means that the peer refused. Go on to read the reason from its answer.
                Ok(()) | Err(WriteError::Stopped(_)) => {}
                Err(_) => return Err(ended(&link)),
            }
            // Replies have their own size limit, since one may hold a whole discovery entry.
            match read_body(&mut recv, 1 + limits.reply_bytes).await {
                Ok(body) => Ok((send, recv, body)),
                Err(error) => Err(error.reset().map_or_else(
                    || ended(&link),
                    |reason| OpenError::Failed(LinkError::refused(reason)),
                )),
            }
        };
        let (send, recv, body) = tokio::time::timeout(limits.handshake_timeout, exchange)
            .await
            .map_err(|_| OpenError::Failed(LinkError::Timeout))??;
        match Answer::decode(&body) {
            Some(Answer::Accepted(reply)) => Ok(Opened {
                reply,
                send,
                recv,
                link,
            }),
            Some(Answer::Refused(reason)) => {
                link.conn().note_refusal(reason);
                Err(OpenError::Failed(LinkError::refused(reason)))
            }
            None => Err(OpenError::Failed(LinkError::Malformed)),
        }
    }

    /// The connection that new sub-streams to `peer` use.
    pub(super) fn best(&self, peer: &PeerId) -> Option<Arc<Conn>> {
        let table = self.0.table.lock();
        let conns = table.links.get(peer)?.iter();
        let mut open = conns.filter(|conn| conn.is_open() && !conn.is_held());
        let local = self.local_id();
        let first = open.next()?;
        Some(Arc::clone(
            open.find(|conn| conn.is_preferred(local))
                .filter(|_| !first.is_preferred(local))
                .unwrap_or(first),
        ))
    }

    /// Adds a connection to the table. If a limit is reached, closes it and returns `None`.
    pub(super) fn add(
        &self,
        connection: iroh::endpoint::Connection,
        dialled: bool,
    ) -> Option<Arc<Conn>> {
        let peer = connection.remote_id();
        let limits = &self.0.limits;
        let mut table = self.0.table.lock();
        let held = table.links.get(&peer).map_or(0, Vec::len);
        if table.total() >= limits.connections || held >= limits.connections_per_peer {
            drop(table);
            self.0.meter.refused.count("too-many-connections");
            close(&connection, close::TooManyConnections::REASON);
            return None;
        }
        let share = table.shares.of(peer);
        let window = ReceiveWindow::new(connection.clone(), limits.substream_window_bytes);
        let routes = Routes::new(
            connection.clone(),
            Arc::clone(&window),
            Arc::clone(&self.0.bound),
            self.0.meter.sockets.clone(),
            limits,
            &self.0.tasks,
        );
        let conn = Conn::new(connection, dialled, share, window, routes);
        // If the peer is already connected, the additional connection starts out paused: it serves
        // only attestation requests until the `Hold` is dropped.
        let hold = (held > 0).then(|| Hold::new(Arc::clone(&conn)));
        let conns = table.links.entry(conn.peer()).or_default();
        conns.push(Arc::clone(&conn));
        if self.has_proof(&conn) && table.up.insert(peer) {
            self.announce(LinkEvent::Up(peer), &table);
        }
        drop(table);
        self.0.watchers.notify(&conn.peer(), hold.as_ref());
        self.0.meter.opened.increment(1);
        Some(conn)
    }

    /// Marks `conn` as proven. Retry loops are woken only now, because otherwise two nodes that
    /// refuse each other would redial without pause.
    pub(super) fn establish(&self, conn: &Conn) {
        let (peer, mut table) = (conn.peer(), self.0.table.lock());
        if !table.links.contains_key(&peer) {
            return;
        }
        let is_first = !table.links.values().flatten().any(|any| any.is_proven());
        let is_back = is_first && std::mem::replace(&mut table.was_connected, true);
        if table.up.insert(peer) {
            self.announce(LinkEvent::Up(peer), &table);
        }
        // Fails only if the peer has proven a key before.
        let _ = conn.proven.set(());
        drop(table);
        if is_back {
            self.0.connectivity.send_modify(|count| *count += 1);
        }
    }

    pub(super) fn remove(&self, conn: &Arc<Conn>, error: &ConnectionError) {
        self.0.meter.bytes(conn);
        let mut table = self.0.table.lock();
        let Some(conns) = table.links.get_mut(&conn.peer()) else {
            return;
        };
        conns.retain(|other| !Arc::ptr_eq(other, conn));
        if !conns.is_empty() {
            return;
        }
        table.links.remove(&conn.peer());
        if !table.up.remove(&conn.peer()) {
            return;
        }
        let lost =
            conn.is_lost() || matches!(error, ConnectionError::TimedOut | ConnectionError::Reset);
        let event = if lost {
            self.0.others.end(&conn.peer());
            LinkEvent::Lost(conn.peer())
        } else {
            LinkEvent::Closed(conn.peer())
        };
        self.announce(event, &table);
    }

    /// Sends an event. Takes the table's lock guard as proof that the lock is held, so that
    /// events are sent in the same order as the changes that they describe.
    pub(super) fn announce(&self, event: LinkEvent, _changed: &MutexGuard<'_, Table>) {
        // Sending fails only if nobody is subscribed. Later subscribers read the table instead.
        let _ = self.0.events.send(event);
    }

    pub(super) fn connections(&self) -> Vec<Arc<Conn>> {
        let table = self.0.table.lock();
        table.links.values().flatten().cloned().collect()
    }

    /// Returns whether there is another connection to the same peer that this node dialled, or
    /// on which the peer has sent a valid sub-stream header.
    pub(super) fn is_active_elsewhere(&self, conn: &Arc<Conn>) -> bool {
        let table = self.0.table.lock();
        let others = table.links.get(&conn.peer()).into_iter().flatten();
        others
            .filter(|other| !Arc::ptr_eq(other, conn))
            .any(|other| other.is_greeted())
    }

    pub(super) fn connections_with(&self, peer: &PeerId) -> usize {
        let table = self.0.table.lock();
        table.links.get(peer).map_or(0, Vec::len)
    }
}

/// Why a sub-stream could not be opened on a given link.
pub(super) enum OpenError {
    /// The connection ended; the peer has not accepted the sub-stream.
    ConnectionEnded(LinkError),
    Failed(LinkError),
}

impl From<ConnectionError> for OpenError {
    fn from(error: ConnectionError) -> Self {
        Self::ConnectionEnded(error.into())
    }
}

/// Returns the error for a sub-stream that ended without an answer: the connection's close reason,
/// or `Malformed` if the connection is still open.
fn ended(link: &LinkUse) -> OpenError {
    match link.connection().close_reason() {
        Some(_) if let Some(reason) = link.conn().foreign() => {
            OpenError::Failed(LinkError::refused(reason))
        }
        Some(error) => OpenError::from(error),
        None => OpenError::Failed(LinkError::Malformed),
    }
}

pub(super) fn close(connection: &iroh::endpoint::Connection, reason: close::Reason) {
    connection.close(VarInt::from_u32(reason.code), reason.text.as_bytes());
}
