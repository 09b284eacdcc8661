//! Exchanges proofs of the nodes' [keys](crate::transport::keys) on each new connection, in one round trip.
//!
//! The dialler sends its offer at once, and the acceptor answers with its own. A node that demands a proof neither
//! opens nor serves anything else until then. A link carries the offers on a sub-stream, whose header names the network
//! and the wire version. A gossip connection carries them on its only bidirectional QUIC stream.

use {
    super::{
        accept::Incoming,
        conn::{Conn, LinkUse},
        error::LinkError,
        header::Protocol,
        incompatible::Mismatch,
        table::{Links, OpenError, close},
    },
    crate::{
        transport::{
            close::{HandshakeTimeout, InvalidAlpn, ProtocolViolation, Reason, Success},
            keys::{Keyring, MAX_OFFER_BYTES, Malformed, Proofs},
        },
        util::{NetworkId, PeerId},
    },
    iroh::endpoint::Connection,
    mosaik_primitives::Digest,
    std::sync::Arc,
};

/// Makes and checks the proofs of one node.
#[derive(Clone, Debug)]
pub struct Prover {
    pub keys: Keyring,
    pub network: NetworkId,
    pub local: PeerId,
}

impl Prover {
    async fn proofs(&self, peer: &PeerId) -> Proofs {
        self.keys.proofs(&self.network, &self.local, peer).await
    }

    /// Exchanges the offers on a connection with another ALPN. An error is the reason why the
    /// connection must not be used.
    pub(super) async fn exchange(&self, connection: &Connection) -> Result<(), Reason> {
        let mut proofs = self.proofs(&connection.remote_id()).await;
        let exchange = async {
            let verdict;
            if connection.side().is_client() {
                let (mut send, mut recv) = connection.open_bi().await.ok()?;
                send.write_chunk(proofs.offer()).await.ok()?;
                send.finish().ok()?;
                if !self.keys.demands_proof() {
                    return Some(None);
                }
                verdict = proofs.validate(&recv.read_to_end(MAX_OFFER_BYTES).await.ok()?);
            } else {
                let (mut send, mut recv) = connection.accept_bi().await.ok()?;
                verdict = proofs.validate(&recv.read_to_end(MAX_OFFER_BYTES).await.ok()?);
                // A dialler that demands nothing has stopped reading.
                let _ = send.write_chunk(proofs.offer()).await;
            }
            verdict.ok()
        };
        match exchange.await {
            Some(None) => Ok(()),
            Some(Some(mismatch)) => Err(mismatch.reason()),
            None => Err(ProtocolViolation::REASON),
        }
    }
}

impl Links {
    pub(crate) fn keys(&self) -> &Keyring {
        &self.0.prover.keys
    }

    /// Sends this node's offer on `conn`, and closes the connection unless the answer admits the peer.
    pub(super) async fn prove(self, conn: Arc<Conn>) {
        let peer = conn.peer();
        let mut proofs = self.0.prover.proofs(&peer).await;
        let header = self.header_for(Protocol::Proof, Digest::zero(), proofs.offer());
        let link = LinkUse::new(Arc::clone(&conn));
        let failure = match self.send_header(link, &header).await {
            Ok(opened) => match proofs.validate(&opened.reply) {
                Ok(None) => return self.accept_proof(&conn),
                Ok(Some(mismatch)) => return self.refuse_peer(peer, mismatch),
                Err(Malformed) => LinkError::Malformed,
            },
            Err(OpenError::ConnectionEnded(_)) => return,
            Err(OpenError::Failed(error)) => error,
        };
        if !self.keys().demands_proof() {
            return;
        }
        debug!(peer = %peer.fmt_short(), %failure, "no proof of a key");
        match failure.refusal() {
            // Wire version 1 has no code for another version.
            Some(ProtocolViolation::REASON | InvalidAlpn::REASON) => {
                self.refuse_peer(peer, Mismatch::EarlierRelease);
            }
            _ => close(&conn.connection, HandshakeTimeout::REASON),
        }
    }

    /// Answers the peer's offer.
    pub(super) async fn answer_proof(self, incoming: Incoming) {
        let (peer, conn) = (incoming.peer, Arc::clone(incoming.link().conn()));
        let mut proofs = self.0.prover.proofs(&peer).await;
        let mismatch = match proofs.validate(&incoming.greeting) {
            Ok(mismatch) => mismatch,
            Err(Malformed) => return close(&conn.connection, ProtocolViolation::REASON),
        };
        let Some(mismatch) = mismatch else {
            self.accept_proof(&conn);
            // Fails only if the peer is gone.
            let _ = incoming.accept(proofs.offer()).await;
            return;
        };
        self.0.meter.refused.count("other-key");
        self.record_mismatch(peer, mismatch);
        // The peer learns the cause from the answer, and then closes the connection. Closing first would discard the answer.
        let answered = incoming.accept(proofs.offer()).await;
        if conn.is_proven() && self.keys().demands_proof() || answered.is_none() {
            return conn.note_refusal(mismatch.reason());
        }
        let closed = conn.connection.closed();
        if tokio::time::timeout(self.limits().handshake_timeout, closed)
            .await
            .is_err()
        {
            conn.note_refusal(mismatch.reason());
        }
    }

    fn accept_proof(&self, conn: &Conn) {
        self.forget_mismatch(&conn.peer());
        self.establish(conn);
    }

    /// Returns whether the peer on `conn` has given the proof that this node demands, if any.
    pub(super) fn has_proof(&self, conn: &Conn) -> bool {
        conn.is_proven() || !self.keys().demands_proof()
    }

    /// Waits until [`has_proof`](Self::has_proof) holds. Returns `false` if the connection closes first, as it does
    /// after the handshake timeout.
    pub(super) async fn await_proof(&self, conn: &Conn) -> bool {
        self.has_proof(conn)
            || tokio::select! {
                biased;
                () = conn.proven.wait() => true,
                _ = conn.connection.closed() => false,
            }
    }

    /// Whenever a network key is removed, makes all peers prove that they hold one of the remaining
    /// keys.
    pub(super) async fn follow_keys(self) {
        let Some(mut keys) = self.keys().shared() else {
            return;
        };
        let mut before = Arc::clone(&keys.borrow_and_update());
        while keys.changed().await.is_ok() {
            let now = Arc::clone(&keys.borrow_and_update());
            if before.iter().any(|key| !now.contains(key)) {
                for conn in self.connections() {
                    self.0.tasks.spawn(self.clone().prove(conn));
                }
                // Gossip connects again by itself, with new proofs.
                self.0.others.end_all(Success::REASON);
            }
            before = now;
        }
    }
}
