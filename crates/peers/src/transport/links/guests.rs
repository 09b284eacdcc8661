//! Guests: incoming connections with another ALPN, such as gossip.
//!
//! Their protocol owns them. This module makes their peers prove a key, counts them against the
//! link limits and closes those that never send anything. Outgoing connections are not counted.

use {
    super::{
        proof::Prover,
        table::{Links, close},
    },
    crate::{
        transport::{
            ALPN,
            close::{HandshakeTimeout, Reason, TooManyConnections, UnexpectedClose},
        },
        util::PeerId,
    },
    core::time::Duration,
    futures::future::BoxFuture,
    iroh::endpoint::{
        AfterHandshakeOutcome, ApplicationClose, Connection, EndpointHooks, WeakConnectionHandle,
    },
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
};

pub(crate) struct AlpnServer {
    /// Takes ownership of an incoming connection.
    pub(crate) take: Box<dyn Fn(Connection) -> BoxFuture<'static, ()> + Send + Sync>,
    /// Returns whether the protocol is talking to this peer on any connection. If so, a
    /// connection on which the peer has sent nothing is left open, because when both sides dial
    /// at once, one of the two connections may legitimately go unused.
    pub(crate) knows: Box<dyn Fn(&PeerId) -> bool + Send + Sync>,
}

/// All incoming and outgoing connections that use another ALPN than mosaik's, such as gossip.
///
/// They are tracked in order to close stale ones, which keep iroh from trying new paths to a peer.
/// The default value neither proves nor demands a key.
#[derive(Clone, Debug, Default)]
pub struct Others {
    connections: Arc<Mutex<HashMap<PeerId, Vec<WeakConnectionHandle>>>>,
    /// The prover, and the timeout for a peer's proof.
    prover: Option<(Prover, Duration)>,
}

impl Others {
    pub fn new(prover: Prover, max_wait: Duration) -> Self {
        Self {
            connections: Arc::default(),
            prover: Some((prover, max_wait)),
        }
    }

    pub(super) fn prover(&self) -> Option<&Prover> {
        self.prover.as_ref().map(|(prover, _)| prover)
    }

    /// Exchanges the proofs on `connection`. An error is the reason to close it.
    async fn prove(&self, connection: &Connection) -> Result<(), Reason> {
        let Some((prover, max_wait)) = &self.prover else {
            return Ok(());
        };
        let proven = tokio::time::timeout(*max_wait, prover.exchange(connection)).await;
        proven.unwrap_or(Err(HandshakeTimeout::REASON))
    }

    pub(super) fn end_all(&self, reason: Reason) {
        let all = std::mem::take(&mut *self.connections.lock());
        for connection in all
            .values()
            .flatten()
            .filter_map(WeakConnectionHandle::upgrade)
        {
            close(&connection, reason);
        }
    }

    /// Closes all tracked connections to `peer`, after it has stopped responding.
    pub(super) fn end(&self, peer: &PeerId) {
        let all = self.connections.lock().remove(peer).unwrap_or_default();
        for connection in all.iter().filter_map(WeakConnectionHandle::upgrade) {
            close(&connection, UnexpectedClose::REASON);
        }
    }
}

impl EndpointHooks for Others {
    async fn after_handshake(&self, connection: &Connection) -> AfterHandshakeOutcome {
        if connection.alpn() == ALPN {
            return AfterHandshakeOutcome::accept();
        }
        {
            let is_open = |other: &WeakConnectionHandle| {
                let other = other.upgrade();
                other.is_some_and(|other| other.close_reason().is_none())
            };
            let mut all = self.connections.lock();
            all.retain(|_, others| {
                others.retain(is_open);
                !others.is_empty()
            });
            let others = all.entry(connection.remote_id()).or_default();
            others.push(connection.weak_handle());
        }
        // Check outgoing connections here, because gossip dials peers that it has only heard of. An
        // incoming connection is checked once it is counted.
        if connection.side().is_client()
            && let Err(reason) = self.prove(connection).await
        {
            let close = ApplicationClose::from(reason);
            return AfterHandshakeOutcome::Reject {
                error_code: close.error_code,
                reason: close.reason.into(),
            };
        }
        AfterHandshakeOutcome::accept()
    }
}

/// The number of guest connections per peer.
#[derive(Debug, Default)]
pub(super) struct Guests(HashMap<PeerId, usize>);

impl Guests {
    pub(super) fn total(&self) -> usize {
        self.0.values().sum()
    }
}

/// A guest connection's permit, released on drop.
struct GuestPermit {
    links: Links,
    peer: PeerId,
}

impl Drop for GuestPermit {
    fn drop(&mut self) {
        let mut table = self.links.0.table.lock();
        let Some(held) = table.guests.0.get_mut(&self.peer) else {
            return;
        };
        *held -= 1;
        if *held == 0 {
            table.guests.0.remove(&self.peer);
        }
    }
}

impl Links {
    /// Returns the open connections, incoming and outgoing, of a protocol other than mosaik's.
    pub(crate) fn connections_of(&self, alpn: &[u8]) -> Vec<Connection> {
        let all = self.0.others.connections.lock();
        let all = all
            .values()
            .flatten()
            .filter_map(WeakConnectionHandle::upgrade);
        all.filter(|connection| connection.alpn() == alpn && connection.close_reason().is_none())
            .collect()
    }

    /// Passes a connection to its protocol and counts it while open. Closes it if over a limit.
    pub(super) async fn host(&self, connection: Connection, server: &AlpnServer) {
        let peer = connection.remote_id();
        let Some(_permit) = self.guest_permit(peer) else {
            self.0.meter.refused.count("too-many-connections");
            close(&connection, TooManyConnections::REASON);
            return;
        };
        self.0.meter.opened.increment(1);
        // A strong handle would keep the connection open after its protocol drops it.
        let weak = connection.weak_handle();
        let closed = weak.closed();
        tokio::pin!(closed);
        if !self.keys().demands_proof() {
            // The peer may still demand this node's proof.
            let (others, connection) = (self.0.others.clone(), connection.clone());
            self.0.tasks.spawn(async move {
                // This node admits the peer whatever the outcome.
                let _ = others.prove(&connection).await;
            });
        } else if let Err(reason) = self.0.others.prove(&connection).await {
            let is_silent = reason == HandshakeTimeout::REASON;
            self.0
                .meter
                .refused
                .count(if is_silent { "silent" } else { "other-key" });
            return close(&connection, reason);
        }
        (server.take)(connection).await;
        let max_wait = self.0.limits.handshake_timeout;
        if tokio::time::timeout(max_wait, &mut closed).await.is_err() {
            if !(server.knows)(&peer) {
                self.close_if_silent(&weak);
            }
            closed.await;
        }
    }

    fn guest_permit(&self, peer: PeerId) -> Option<GuestPermit> {
        let limits = &self.0.limits;
        let mut table = self.0.table.lock();
        let held = table.guests.0.get(&peer).copied().unwrap_or(0);
        if table.total() >= limits.connections || held >= limits.connections_per_peer {
            return None;
        }
        table.guests.0.insert(peer, held + 1);
        drop(table);
        Some(GuestPermit {
            links: self.clone(),
            peer,
        })
    }

    /// Closes a guest connection that has sent no stream data.
    fn close_if_silent(&self, guest: &WeakConnectionHandle) {
        if let Some(connection) = guest.upgrade()
            && connection.stats().frame_rx.stream == 0
        {
            self.0.meter.refused.count("silent");
            close(&connection, HandshakeTimeout::REASON);
        }
    }
}
