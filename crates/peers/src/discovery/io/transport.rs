//! [`Transport`]: carries the catalog's messages and probes over the links.
//!
//! Incoming messages go to the driver through a bounded queue. Each outgoing message uses one
//! sub-stream or datagram, and send failures are reported to the driver.

use {
    super::{
        buffer::{Buffer, Reservation},
        wire::{Datagram, Greeting},
    },
    crate::{
        discovery::{
            Error, Obstacle,
            authority::node_key,
            duplicate::check::{Call, ProcessInfo},
            gate,
            state::State,
        },
        peer::{PeerInfo, SignedPeerEntry},
        transport::{
            close::{
                DifferentVersion, GracefulShutdown, InvalidAlpn, NotAllowed, ProtocolViolation,
                TooManyConnections,
            },
            links::{
                DatagramKind, Incoming, LinkError, LinkUse, Links, Mismatch, Opened, Protocol,
                RecvStream,
            },
        },
        util::PeerId,
    },
    bytes::{Bytes, BytesMut},
    iroh::{EndpointAddr, endpoint::VarInt},
    mosaik_primitives::{Digest, codec},
    mosaik_protocol::catalog::Input,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        convert::Infallible,
        sync::{Arc, Weak},
        time::Duration,
    },
    tokio::{
        sync::{mpsc, oneshot},
        time::Instant,
    },
};

/// Capacity of the driver's input queue. Excess messages are dropped, and their senders retry.
const INBOX_CAPACITY: usize = 1_024;
/// How long the connection to a peer stays in use after a probe that is not answered.
const LINK_LINGER: Duration = Duration::from_secs(10);
/// Time limit for a whole sub-stream exchange, including a long message's body.
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many times to try to obtain an unknown peer's catalog entry in order to check its tickets.
const IDENTIFY_ATTEMPTS: usize = 4;
const CHUNK_BYTES: usize = 64 << 10;
/// Stream reset code for a long message that was not accepted.
const REJECTED: VarInt = VarInt::from_u32(1);

/// Resolves when the peer has queued a message for its driver, or the message is lost.
pub(super) type Delivery = oneshot::Receiver<Infallible>;

/// An input for the discovery task, with the memory quota that it occupies while it is queued.
#[derive(Debug)]
pub(in crate::discovery) struct Arrived {
    pub(in crate::discovery) input: Input,
    pub(in crate::discovery) reservation: Option<Reservation>,
}

/// Sends and receives discovery messages over links. Cheap to clone.
#[derive(Clone)]
pub(in crate::discovery) struct Transport(Arc<Inner>);

#[derive(Clone)]
pub(in crate::discovery) struct WeakTransport(Weak<Inner>);

impl WeakTransport {
    pub(in crate::discovery) fn upgrade(&self) -> Option<Transport> {
        self.0.upgrade().map(Transport)
    }
}

struct Inner {
    links: Links,
    state: Arc<State>,
    inbox: mpsc::Sender<Arrived>,
    incoming: Buffer,
    outgoing: Buffer,
    /// Keeps connections in use until a probe is answered, so that dead ones are closed.
    held: Mutex<HashMap<PeerId, (LinkUse, Instant)>>,
}

impl Transport {
    /// Starts serving the discovery protocol. The returned receiver yields incoming messages.
    pub(in crate::discovery) fn start(
        links: &Links,
        state: Arc<State>,
    ) -> (Self, mpsc::Receiver<Arrived>) {
        let (inbox, arrivals) = mpsc::channel(INBOX_CAPACITY);
        let max = state.max_message_bytes;
        let transport = Self(Arc::new(Inner {
            links: links.clone(),
            state,
            inbox,
            incoming: Buffer::new(max),
            outgoing: Buffer::new(max),
            held: Mutex::default(),
        }));
        links.serve_for(
            &transport.0,
            Protocol::Discovery,
            |inner, incoming| async move {
                // A request that times out is dropped.
                let _ = tokio::time::timeout(EXCHANGE_TIMEOUT, Self(inner).serve(incoming)).await;
            },
        );
        // The links own this handler, so a strong reference would form a cycle.
        let server = Arc::downgrade(&transport.0);
        links.serve_datagrams(DatagramKind::Discovery, move |peer, bytes| {
            if let Some(server) = server.upgrade() {
                Self(server).datagram(peer, &bytes);
            }
        });
        (transport, arrivals)
    }

    pub(in crate::discovery) fn downgrade(&self) -> WeakTransport {
        WeakTransport(Arc::downgrade(&self.0))
    }

    pub(in crate::discovery) fn links(&self) -> &Links {
        &self.0.links
    }

    /// Queues an input for the driver that reports the outcome of an outgoing message. Drops
    /// the input if the queue is full.
    fn arrived(&self, input: Input) {
        self.queue(input, None);
    }

    /// Reports that `peer` has answered, so that the peer is told if it is marked down.
    pub(in crate::discovery) fn heard(&self, peer: PeerId) {
        self.received(peer, 0, Input::Heard(node_key(&peer)));
    }

    pub(super) fn received(&self, peer: PeerId, bytes: usize, input: Input) {
        match self.0.incoming.take(peer, bytes) {
            Some(reservation) => self.queue(input, Some(reservation)),
            None => self.0.state.metrics.overloaded(),
        }
    }

    fn queue(&self, input: Input, reservation: Option<Reservation>) {
        if self
            .0
            .inbox
            .try_send(Arrived { input, reservation })
            .is_err()
        {
            self.0.state.metrics.overloaded();
        }
    }

    async fn serve(&self, incoming: Incoming) {
        let peer = incoming.peer;
        let greeting = Greeting::decode(&incoming.greeting);
        let is_message = matches!(
            greeting,
            Some(Greeting::Message(_) | Greeting::LongMessage { .. })
        );
        // Skip the check for a peer that was just admitted. A short command's last messages arrive
        // after its departure, when asking for its entry would only delay its exit.
        if is_message && !self.0.state.gate.has_just_admitted(&peer) && !self.admits(peer).await {
            return incoming.refuse(NotAllowed).await;
        }
        match greeting {
            Some(Greeting::Message(bytes)) => {
                let Some(reservation) = self.0.incoming.take(peer, bytes.len()) else {
                    self.0.state.metrics.overloaded();
                    return incoming.refuse(TooManyConnections).await;
                };
                let input = Input::Message {
                    from: node_key(&peer),
                    bytes,
                };
                self.queue(input, Some(reservation));
                // The acknowledgement is best effort.
                let _ = incoming.accept(Bytes::new()).await;
            }
            Some(Greeting::LongMessage { len }) => self.serve_long(incoming, len as usize).await,
            Some(Greeting::Probe) => {
                // Here and below, replying fails only if the requester is gone.
                let _ = incoming.accept(Bytes::new()).await;
            }
            // After leaving the network, do not hand out our entry, or peers would add us again.
            Some(Greeting::WhoAreYou) if self.0.state.has_left() => {
                incoming.refuse(GracefulShutdown).await;
            }
            Some(Greeting::WhoAreYou) => {
                // Reply only if no older process is running with this node's key.
                if self.0.state.await_start_order().await.is_ok() {
                    let _ = incoming.accept(self.0.state.me().encode()).await;
                }
            }
            Some(Greeting::Duplicate(call)) => self.serve_duplicate(incoming, &call).await,
            Some(Greeting::WhoAmI { digest }) => {
                let catalog = self.0.state.snapshot();
                let known = catalog.get_signed(&peer).map(SignedPeerEntry::encode);
                let other = known.filter(|entry| Digest::hash(entry) != digest);
                let _ = incoming.accept(other.unwrap_or_default()).await;
            }
            None => {
                self.0.state.metrics.violation();
                incoming.refuse(ProtocolViolation).await;
            }
        }
    }

    /// Answers another process that claims to have this node's key. That process connects under
    /// a temporary key, because it cannot dial its own id.
    async fn serve_duplicate(&self, incoming: Incoming, call: &[u8]) {
        let mine = self.0.state.process_info();
        let reply = mine.as_ref().map_or_default(ProcessInfo::encode);
        let Some((_, _, link)) = incoming.accept(reply).await else {
            return;
        };
        let links = &self.0.links;
        let (network, me) = (links.network_id(), links.local_id());
        let Some(theirs) = Call::verify(call, &link, network, &me) else {
            return self.0.state.metrics.violation();
        };
        let Some(mine) = mine.filter(|mine| mine.life != theirs.life) else {
            return;
        };
        if self.0.state.met_duplicate(&mine, &theirs) {
            // The other process with our key started first. Poll it to notice when it exits.
            self.0.state.call(theirs.address);
        }
    }

    async fn serve_long(&self, incoming: Incoming, len: usize) {
        if len > self.0.state.max_message_bytes {
            self.0.state.metrics.violation();
            return incoming.refuse(ProtocolViolation).await;
        }
        let peer = incoming.peer;
        let Some(mut reservation) = self.0.incoming.take(peer, 0) else {
            self.0.state.metrics.overloaded();
            return incoming.refuse(TooManyConnections).await;
        };
        let Some((mut send, mut recv, _link)) = incoming.accept(Bytes::new()).await else {
            return;
        };
        let Some(bytes) = self.read_exactly(&mut recv, len, &mut reservation).await else {
            // Reset the stream, so that the sender does not assume that its message was delivered.
            // The reset fails only if the sender is gone.
            let _ = send.reset(REJECTED);
            return;
        };
        let from = node_key(&peer);
        self.queue(Input::Message { from, bytes }, Some(reservation));
        // Acknowledge the message. Fails if the sender is gone.
        let _ = send.finish();
    }

    /// Reads a stream of exactly `len` bytes, charging the quota as they arrive. Returns `None` on
    /// any failure.
    async fn read_exactly(
        &self,
        recv: &mut RecvStream,
        len: usize,
        reservation: &mut Reservation,
    ) -> Option<Bytes> {
        let mut bytes = BytesMut::new();
        while let Some(chunk) = recv.read_chunk(CHUNK_BYTES).await.ok()? {
            let read = bytes.len() + chunk.len();
            if read > len {
                return None;
            }
            if !reservation.grow_to(read) {
                self.0.state.metrics.overloaded();
                return None;
            }
            bytes.extend_from_slice(&chunk);
        }
        (bytes.len() == len).then(|| bytes.freeze())
    }

    fn datagram(&self, peer: PeerId, bytes: &[u8]) {
        match Datagram::decode(bytes) {
            Some(Datagram::Probe(nonce)) => {
                // A connection that carries probes must not be closed as unused.
                drop(self.0.links.hold(&peer));
                let answer = Datagram::Answer(nonce).encode();
                // Reply with an unreliable datagram. If it is lost, the peer probes again.
                self.0
                    .links
                    .send_datagram(&peer, DatagramKind::Discovery, &answer);
            }
            Some(Datagram::Answer(nonce)) => {
                self.0.held.lock().remove(&peer);
                let input = Input::ProbeAck {
                    peer: node_key(&peer),
                    nonce,
                };
                self.received(peer, 0, input);
            }
            None => self.0.state.metrics.violation(),
        }
    }

    /// Sends a message in the background.
    pub(in crate::discovery) fn send(&self, peer: PeerId, bytes: Bytes) {
        drop(self.send_after(peer, bytes, Vec::new()));
    }

    /// Sends a message in the background, once the `earlier` deliveries have ended.
    pub(super) fn send_after(
        &self,
        peer: PeerId,
        bytes: Bytes,
        earlier: Vec<Delivery>,
    ) -> Delivery {
        let (running, delivery) = oneshot::channel();
        let Some(reservation) = self.0.outgoing.take(peer, bytes.len()) else {
            self.0.state.metrics.overloaded();
            return delivery;
        };
        let transport = self.clone();
        self.0.links.tasks().spawn(async move {
            futures::future::join_all(earlier).await;
            if let Err(error) = transport.deliver(peer, bytes).await {
                debug!(peer = %peer.fmt_short(), %error, "message not delivered");
                transport.arrived(Input::Unreachable(node_key(&peer)));
            }
            drop((reservation, running));
        });
        delivery
    }

    pub(in crate::discovery) fn talks_to(&self, peer: &PeerId) -> bool {
        self.0.state.talks_to(peer)
    }

    /// Returns whether a peer is admitted to discovery.
    pub(in crate::discovery) async fn admits(&self, peer: PeerId) -> bool {
        self.0.state.gate.is_open() || self.admitted_entry(peer).await.is_some()
    }

    /// Returns a peer's entry if it is admitted to discovery. An unknown peer is first asked for
    /// its entry, which is added to the catalog if valid.
    pub(in crate::discovery) async fn admitted_entry(&self, peer: PeerId) -> Option<PeerInfo> {
        let state = &self.0.state;
        for _ in 0..IDENTIFY_ATTEMPTS {
            let known = state.info(&peer);
            if let Some(known) = known.filter(|known| known.as_signed().is_some()) {
                return state.gate.admit(&known).await.is_ok().then_some(known);
            }
            if !state.gate.may_ask(peer) {
                // Another task is asking already, or has just done so in vain.
                let mut catalog = state.watch();
                drop(
                    tokio::time::timeout(
                        gate::REQUEST_INTERVAL,
                        catalog.wait_for(|catalog| catalog.get_signed(&peer).is_some()),
                    )
                    .await,
                );
                continue;
            }
            let entry = self.who_are_you(peer).await.ok()?;
            let info = PeerInfo::signed(Arc::new(entry.clone()), None);
            state.gate.admit(&info).await.ok()?;
            state.feed(entry);
            return Some(info);
        }
        None
    }

    async fn deliver(&self, peer: PeerId, message: Bytes) -> Result<(), LinkError> {
        if !self.admits(peer).await {
            return Err(LinkError::refused(NotAllowed::REASON));
        }
        let links = &self.0.links;
        if Greeting::OVERHEAD + message.len() <= links.limits().greeting_bytes {
            return self.open(peer, Greeting::Message(message)).await.map(drop);
        }
        let len = message.len() as u32;
        let mut opened = self.open(peer, Greeting::LongMessage { len }).await?;
        let body = async {
            opened.send.write_chunk(message).await.ok()?;
            opened.send.finish().ok()?;
            // Wait for the peer to finish its side, which acknowledges the whole message.
            let answer = opened.recv.read_chunk(1).await.ok()?;
            answer.is_none().then_some(())
        };
        match tokio::time::timeout(EXCHANGE_TIMEOUT, body).await {
            Ok(Some(())) => Ok(()),
            Ok(None) => Err(LinkError::Lost(
                "the peer did not accept the message".into(),
            )),
            Err(_) => Err(LinkError::Timeout),
        }
    }

    /// Probes a peer, connecting first if there is no link.
    pub(in crate::discovery) fn probe(&self, peer: PeerId, nonce: u64) {
        let datagram = Datagram::Probe(nonce).encode();
        self.hold(peer);
        if self
            .0
            .links
            .send_datagram(&peer, DatagramKind::Discovery, &datagram)
        {
            return;
        }
        let Some(reservation) = self.0.outgoing.take(peer, 0) else {
            return;
        };
        let transport = self.clone();
        self.0.links.tasks().spawn(async move {
            let input = match transport.open(peer, Greeting::Probe).await {
                // Report the peer as alive, but record no round-trip time, because this exchange
                // included connection setup.
                Ok(_) => Input::Heard(node_key(&peer)),
                Err(_) => Input::Unreachable(node_key(&peer)),
            };
            transport.arrived(input);
            drop(reservation);
        });
    }

    fn hold(&self, peer: PeerId) {
        let now = Instant::now();
        let mut held = self.0.held.lock();
        held.retain(|_, (_, last)| now.duration_since(*last) < LINK_LINGER);
        match held.get_mut(&peer) {
            Some((link, last)) if link.connection().close_reason().is_none() => *last = now,
            _ => {
                if let Some(link) = self.0.links.hold(&peer) {
                    held.insert(peer, (link, now));
                }
            }
        }
    }

    /// Releases the links to peers that are no longer probed.
    pub(in crate::discovery) fn release_links(&self) {
        let now = Instant::now();
        self.0
            .held
            .lock()
            .retain(|_, (_, last)| now.duration_since(*last) < LINK_LINGER);
    }

    /// Asks `peer` for the catalog entry that describes `peer` itself.
    pub(in crate::discovery) async fn who_are_you(
        &self,
        peer: impl Into<EndpointAddr>,
    ) -> Result<SignedPeerEntry, Error> {
        let address = peer.into();
        let peer = address.id;
        let opened = self.open(address, Greeting::WhoAreYou).await;
        let opened = opened.map_err(|error| Error::Link(self.check_release(peer, error)))?;
        let max = self.0.links.limits().entry_bytes;
        let entry: SignedPeerEntry =
            codec::decode_bounded(&opened.reply, max).map_err(|_| Error::InvalidSignature)?;
        if *entry.id() != peer {
            return Err(Error::PeerIdChanged(peer, *entry.id()));
        }
        let local_network = *self.0.links.network_id();
        if *entry.network_id() != local_network {
            let remote_network = *entry.network_id();
            return Err(Error::DifferentNetwork {
                local_network,
                remote_network,
            });
        }
        Ok(entry)
    }

    /// Records `peer` as a node of another release, if `error`, its answer to `WhoAreYou`, shows that.
    fn check_release(&self, peer: PeerId, error: LinkError) -> LinkError {
        let links = &self.0.links;
        let is_later = match error.refusal() {
            // Wire version 1 has no code for another version. A peer of this version would have
            // accepted the request.
            Some(ProtocolViolation::REASON | InvalidAlpn::REASON) => false,
            // If the peer sent its handshake first, this node has closed the connection and already
            // recorded the peer's version.
            Some(DifferentVersion::REASON) => {
                let known = links.incompatible_peers(links.limits().handshake_timeout);
                known
                    .iter()
                    .all(|other| other.peer != peer || other.mismatch != Mismatch::EarlierRelease)
            }
            _ => return error,
        };
        links.refuse_peer(peer, Mismatch::of_release(is_later));
        LinkError::refused(DifferentVersion::REASON)
    }

    /// Asks a peer, in the background, for its copy of this node's catalog entry. The reply reaches
    /// this process even if the peer sends all other traffic to another process with the same key.
    pub(in crate::discovery) fn who_am_i(&self, peer: impl Into<EndpointAddr>) {
        let transport = self.clone();
        let address = peer.into();
        let peer = address.id;
        self.0.links.tasks().spawn(async move {
            let digest = Digest::hash(&transport.0.state.snapshot().local().encode());
            match transport.open(address, Greeting::WhoAmI { digest }).await {
                Ok(opened) if transport.0.state.is_suspended() => {
                    let max = transport.0.links.limits().entry_bytes;
                    let entry = codec::decode_bounded::<SignedPeerEntry>(&opened.reply, max);
                    let local = transport.0.links.local_id();
                    let entry = entry.ok().filter(|entry| *entry.id() == local);
                    transport.0.state.on_own_entry_reply(entry.as_ref());
                }
                Ok(opened) if !opened.reply.is_empty() => {
                    transport.received(peer, opened.reply.len(), Input::Feed(opened.reply));
                }
                Ok(_) => {}
                Err(error) => {
                    debug!(peer = %peer.fmt_short(), %error, "duplicate identity check failed");
                }
            }
        });
    }

    async fn open(
        &self,
        peer: impl Into<EndpointAddr>,
        greeting: Greeting,
    ) -> Result<Opened, LinkError> {
        let address = peer.into();
        let peer = address.id;
        let resource = Digest::zero();
        let links = &self.0.links;
        links
            .open(address, Protocol::Discovery, resource, greeting.encode())
            .await
            .inspect_err(|error| {
                // A node that has left no longer shows its entry, so even a valid ticket is refused.
                if error.refusal() == Some(NotAllowed::REASON) && !self.0.state.has_left() {
                    let refused = Some(Obstacle::TicketRefusedThere);
                    self.0.state.attempts.ended(&peer, refused);
                }
            })
    }

    /// Resolves when no outgoing messages are pending.
    pub(in crate::discovery) async fn flushed(&self) {
        self.0.outgoing.emptied().await;
    }

    pub(in crate::discovery) fn close(&self) {
        self.0.held.lock().clear();
    }
}
