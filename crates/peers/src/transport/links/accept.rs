//! Accepts connections and sub-streams, checking limits before spending resources on them.

use {
    super::{
        addressee,
        ask::Ended,
        conn::{Conn, LinkUse},
        header::{
            Answer, Header, HeaderError, Protocol, ReadBodyError, ReadHeaderError, VERSION,
            read_exact,
        },
        incompatible::Mismatch,
        pipe::Writer,
        reader::Reader,
        substream::{RecvStream, SendStream},
        table::{Links, close},
    },
    crate::{
        transport::{
            ALPN,
            close::{
                DifferentNetwork, HandshakeTimeout, InvalidAlpn, ProtocolViolation, Reason,
                Success, TooManyConnections,
            },
            identify,
            keys::MAX_OFFER_BYTES,
        },
        util::PeerId,
    },
    bytes::{Buf, Bytes},
    core::time::Duration,
    futures::{FutureExt, future::BoxFuture},
    iroh::endpoint::{Connection, VarInt},
    mosaik_primitives::Digest,
    std::sync::Arc,
    tokio::{
        sync::{OwnedSemaphorePermit, Semaphore},
        time::timeout,
    },
};

pub(super) type Server = Arc<dyn Fn(Incoming) -> BoxFuture<'static, ()> + Send + Sync>;

/// A peer's request to open a sub-stream. Dropping it refuses the request without a reason code.
#[derive(Debug)]
pub struct Incoming {
    pub peer: PeerId,
    pub resource: Digest,
    pub greeting: Bytes,
    send: SendStream,
    recv: RecvStream,
    link: LinkUse,
    /// Timeout for delivering the answer.
    max_wait: Duration,
    /// Counts against the peer's quota of unanswered sub-streams.
    _permit: OwnedSemaphorePermit,
}

impl Incoming {
    pub fn is_connected(&self) -> bool {
        self.link.conn().is_open()
    }

    pub const fn link(&self) -> &LinkUse {
        &self.link
    }

    /// Accepts with a reply of at most `Limits::reply_bytes`. Returns `None` if the write fails or
    /// times out.
    pub async fn accept(mut self, reply: Bytes) -> Option<(SendStream, RecvStream, LinkUse)> {
        let answer = Answer::Accepted(reply).encode();
        match timeout(self.max_wait, self.send.write_chunk(answer)).await {
            Ok(Ok(())) => Some((self.send, self.recv, self.link.with_window())),
            Ok(Err(_)) => None,
            Err(_) => {
                reset_unread(&mut Writer::Remote(self.send));
                None
            }
        }
    }

    /// Stops counting the sub-stream against the peer's quota of unanswered requests. Call this
    /// before long-running work, and start the response with the output of [`accepted`].
    pub fn begin(self) -> Begun {
        Begun {
            send: Writer::Remote(self.send),
            recv: Reader::new(self.recv),
            link: Some(self.link),
            max_wait: self.max_wait,
            requests: 1,
        }
    }

    /// Refuses the sub-stream and waits, with a timeout, for the peer to receive the reason.
    pub async fn refuse(self, reason: impl Into<Reason>) {
        let Self {
            greeting,
            send,
            recv,
            link,
            max_wait,
            _permit: permit,
            ..
        } = self;
        // Release the permit and discard incoming data before waiting.
        drop((greeting, permit, recv));
        refuse(&mut Writer::Remote(send), reason.into(), max_wait).await;
        drop(link);
    }
}

/// How long the server waits for the next request on a sub-stream. Clients stop reusing an
/// idle sub-stream sooner than this.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// An incoming sub-stream whose request is being processed and has not been answered yet.
#[derive(Debug)]
pub struct Begun {
    pub send: Writer,
    pub recv: Reader,
    /// Keeps the connection from being closed as idle while the request is being served. `None` if
    /// the request comes from this node.
    link: Option<LinkUse>,
    max_wait: Duration,
    /// Number of requests started on this sub-stream.
    requests: u32,
}

impl Begun {
    /// Returns the server's end of a sub-stream from this node to itself.
    pub(super) const fn local(send: Writer, recv: Reader, max_wait: Duration) -> Self {
        Self {
            send,
            recv,
            link: None,
            max_wait,
            requests: 1,
        }
    }

    pub fn is_connected(&self) -> bool {
        self.link.as_ref().is_none_or(|link| link.conn().is_open())
    }

    /// Reads the next request's greeting (at most `max` bytes). Returns `None` on close or timeout.
    ///
    /// Not cancel safe: after dropping the future, only [`Begun::finish`] may follow.
    pub async fn next(&mut self, max: usize) -> Option<Bytes> {
        let len = match timeout(IDLE_TIMEOUT, self.recv.take(4)).await {
            Ok(Ok(len)) => len.as_ref().get_u32() as usize,
            Ok(Err(_)) => return None,
            Err(_) => {
                self.reset_idle();
                return None;
            }
        };
        if len > max {
            refuse(&mut self.send, ProtocolViolation::REASON, self.max_wait).await;
            return None;
        }
        let greeting = timeout(self.max_wait, self.recv.take(len)).await;
        let Ok(Ok(greeting)) = greeting else {
            self.reset_idle();
            return None;
        };
        self.requests = self.requests.saturating_add(1);
        Some(greeting)
    }

    /// Refuses the next request in advance, and resolves when the peer has received all responses
    /// or has stopped reading. Unlike [`Begun::refuse`], this has no timeout and never resets the
    /// sub-stream, which would discard a response that is still being delivered.
    pub async fn finish(mut self, reason: Reason) {
        drop(self.recv);
        deliver_refusal(&mut self.send, reason).await;
    }

    /// Resets an idle sub-stream. The reset code carries the number of requests started, so that
    /// the peer can tell whether a request that it has just sent was started.
    fn reset_idle(&mut self) {
        let unused = Ended::new(Success::REASON, self.requests);
        self.send.reset(unused.to_code());
    }

    /// Refuses the request like [`Incoming::refuse`]. Call this only before writing a response.
    pub async fn refuse(mut self, reason: impl Into<Reason>) {
        drop(self.recv);
        refuse(&mut self.send, reason.into(), self.max_wait).await;
    }
}

/// Encodes the frame that accepts a request. After [`Incoming::begin`], the response must
/// start with this frame.
pub fn accepted(reply: Bytes) -> Bytes {
    Answer::Accepted(reply).encode()
}

/// Sends a refusal and waits up to `max_wait` for the peer to receive it.
async fn refuse(send: &mut Writer, reason: Reason, max_wait: Duration) {
    let delivered = deliver_refusal(send, reason);
    if timeout(max_wait, delivered).await.is_err() {
        reset_unread(send);
    }
}

async fn deliver_refusal(send: &mut Writer, reason: Reason) {
    let refusal = Answer::Refused(reason).encode();
    if send.write_all(&mut [refusal]).await.is_ok() {
        send.finish().await;
    }
}

/// Resets a sub-stream whose peer does not read the answer.
fn reset_unread(send: &mut Writer) {
    send.reset(VarInt::from_u32(HandshakeTimeout::REASON.code));
}

/// Why a sub-stream was not passed to its protocol's server.
enum Unserved {
    Refused(Reason),
    /// The peer closed the sub-stream or disconnected, or the protocol is not served yet.
    Ended,
}

impl From<ReadBodyError> for Unserved {
    fn from(error: ReadBodyError) -> Self {
        match error {
            ReadBodyError::TooLarge { .. } => Self::Refused(ProtocolViolation::REASON),
            ReadBodyError::Ended(_) => Self::Ended,
        }
    }
}

impl From<ReadHeaderError> for Unserved {
    fn from(error: ReadHeaderError) -> Self {
        match error {
            ReadHeaderError::Body(error) => error.into(),
            ReadHeaderError::Header(error) => {
                debug!(%error, "header refused");
                Self::Refused(ProtocolViolation::REASON)
            }
        }
    }
}

impl Links {
    pub(super) async fn accept_loop(self) {
        let handshakes = Arc::new(Semaphore::new(self.0.limits.pending_handshakes));
        let Some(endpoint) = self.endpoint() else {
            return;
        };
        while let Some(incoming) = endpoint.accept().await {
            // Late packets of a handshake that has failed look like the start of a new one.
            let Some(initial) = incoming.decrypt() else {
                self.0.meter.refused.count("undecryptable");
                incoming.ignore();
                continue;
            };
            let protocols: Vec<_> = initial
                .alpns()
                .into_iter()
                .flatten()
                .map_while(Result::ok)
                .collect();
            if protocols
                .iter()
                .any(|protocol| addressee::names_another(protocol, &self.local_id()))
            {
                incoming.ignore();
                continue;
            }
            let only_asks_id = protocols.iter().any(|protocol| protocol == identify::MARK);
            let Ok(permit) = Arc::clone(&handshakes).try_acquire_owned() else {
                self.0.meter.refused.count("handshakes");
                incoming.refuse();
                continue;
            };
            let pending = self.0.limits.pending_handshakes - handshakes.available_permits();
            if pending > self.0.limits.retry_above && !incoming.remote_addr_validated() {
                // `retry` fails only for an already validated address, which was ruled out above.
                let _ = incoming.retry();
                continue;
            }
            let links = self.clone();
            self.0
                .tasks
                .spawn(async move { links.handshake(incoming, permit, only_asks_id).await });
        }
    }

    /// Completes one connection's handshake, and hands it to its protocol.
    async fn handshake(
        self,
        incoming: iroh::endpoint::Incoming,
        permit: OwnedSemaphorePermit,
        only_asks_id: bool,
    ) {
        let handshake = tokio::time::timeout(self.0.limits.handshake_timeout, incoming).await;
        let connection = match handshake {
            Ok(Ok(connection)) => connection,
            _ if only_asks_id => return,
            Ok(Err(error)) => {
                debug!(%error, "incoming handshake failed");
                self.0.meter.refused.count("handshake-failed");
                return;
            }
            Err(_) => {
                self.0.meter.refused.count("timeout");
                return;
            }
        };
        drop(permit);
        if connection.alpn() == ALPN {
            self.adopt(connection, false);
            return;
        }
        let server = self.0.alpns.read().get(connection.alpn()).cloned();
        if let Some(server) = server {
            self.host(connection, &server).await;
        } else {
            self.0.meter.refused.count("invalid-alpn");
            close(&connection, InvalidAlpn::REASON);
        }
    }

    /// Adds a connection to the table and starts serving it.
    pub(super) fn adopt(&self, connection: Connection, dialled: bool) -> Option<Arc<Conn>> {
        let conn = self.add(connection, dialled)?;
        let links = self.clone();
        let run = Arc::clone(&conn);
        self.0.tasks.spawn(async move { links.run(run).await });
        if dialled {
            self.0.tasks.spawn(self.clone().prove(Arc::clone(&conn)));
        }
        Some(conn)
    }

    async fn run(self, conn: Arc<Conn>) {
        let connection = conn.connection.clone();
        let silence = tokio::time::sleep(self.0.limits.handshake_timeout);
        tokio::pin!(silence);
        let segments = conn.routes.intake();
        let mut is_new = true;
        let error = loop {
            tokio::select! {
                biased;
                stream = connection.accept_uni() => match stream {
                    Ok(stream) => segments.add(stream),
                    Err(error) => break error,
                },
                stream = connection.accept_bi() => match stream {
                    Ok(stream) => self.accept_stream(&conn, conn.substream(stream)),
                    Err(error) => break error,
                },
                // Until the peer has given its proof, datagrams stay in QUIC's small buffer.
                datagram = async {
                    self.await_proof(&conn).await;
                    connection.read_datagram().await
                } => match datagram {
                    Ok(datagram) if self.has_proof(&conn) => self.datagram(conn.peer(), datagram),
                    Ok(_) => {}
                    Err(error) => break error,
                },
                () = &mut silence, if is_new && !(conn.is_greeted() && self.has_proof(&conn)) => {
                    // The timeout for the proof and the first sub-stream header has passed. Keep the
                    // connection if they have arrived in the meantime. The header may also have come
                    // on another connection.
                    is_new = false;
                    if self.has_proof(&conn) && (conn.is_greeted() || self.is_active_elsewhere(&conn)) {
                        conn.set_greeted();
                    } else {
                        self.0.meter.refused.count("silent");
                        close(&connection, HandshakeTimeout::REASON);
                    }
                }
            }
        };
        debug!(peer = %conn.peer().fmt_short(), %error, "link closed");
        self.remove(&conn, &error);
    }

    fn accept_stream(&self, conn: &Arc<Conn>, (mut send, recv): (SendStream, RecvStream)) {
        let Some(permit) = self.0.substreams.try_acquire(conn.peer(), [1]) else {
            let reason = TooManyConnections::REASON;
            self.0.meter.refused_substreams.count(reason.text);
            let answer = Answer::Refused(reason).encode();
            // Best effort: the peer is over its quota, so do not wait for the write.
            let _ = send.write_chunk(answer).now_or_never();
            return;
        };
        let links = self.clone();
        let link = LinkUse::new(Arc::clone(conn));
        if conn.is_retired() {
            // The connection is being closed as idle. Do not read the request: the peer relies on
            // such a request never having started, and may retry it.
            return;
        }
        self.0.tasks.spawn(async move {
            links.substream(link, send, recv).await;
            drop(permit);
        });
    }

    /// Reads the header of one sub-stream and hands it to its protocol's server.
    async fn substream(self, link: LinkUse, send: SendStream, mut recv: RecvStream) {
        let max_wait = self.0.limits.handshake_timeout;
        let header = timeout(max_wait, self.header(&link, &mut recv)).await;
        // This timeout can fire before the one that closes a connection without a proof. A peer
        // without a proof gets no answer.
        let late = Err(if self.has_proof(link.conn()) {
            Unserved::Refused(HandshakeTimeout::REASON)
        } else {
            Unserved::Ended
        });
        let admitted = async {
            let (header, permit) = header.unwrap_or(late)?;
            // Look up the server first: once it exists, so does any restriction of the links.
            let server = self.server(header.protocol).ok_or(Unserved::Ended)?;
            let admitted = self.admit(&link, header.protocol).await;
            admitted.map_err(Unserved::Refused)?;
            Ok((server, header, permit))
        };
        match admitted.await {
            Ok((server, header, permit)) => {
                // These two protocols need no ticket, so their peer is not trusted yet.
                if !matches!(header.protocol, Protocol::Discovery | Protocol::Proof) {
                    recv.trust();
                }
                server(Incoming {
                    peer: link.peer(),
                    resource: header.resource,
                    greeting: header.greeting,
                    send,
                    recv,
                    link,
                    max_wait,
                    _permit: permit,
                })
                .await;
            }
            Err(Unserved::Refused(reason)) => {
                self.0.meter.refused_substreams.count(reason.text);
                drop(recv);
                refuse(&mut Writer::Remote(send), reason, max_wait).await;
            }
            Err(Unserved::Ended) => {}
        }
    }

    /// Reads a sub-stream's header. Before reading its payload (the greeting), waits until the peer
    /// is within its limit of unanswered sub-streams for that protocol.
    async fn header(
        &self,
        link: &LinkUse,
        recv: &mut RecvStream,
    ) -> Result<(Header, OwnedSemaphorePermit), Unserved> {
        let max = self.0.limits.greeting_bytes;
        let (mut header, greeting) = match Header::read_start(recv, max.max(MAX_OFFER_BYTES)).await
        {
            Err(ReadHeaderError::Header(HeaderError::Version { version, network })) => {
                if network != self.0.network_id {
                    return Err(Unserved::Refused(DifferentNetwork::REASON));
                }
                self.0.meter.refused.count("other-release");
                self.refuse_peer(link.peer(), Mismatch::of_release(version > VERSION));
                return Err(Unserved::Ended);
            }
            read => read?,
        };
        if header.network != self.0.network_id {
            return Err(Unserved::Refused(DifferentNetwork::REASON));
        }
        if greeting > max && header.protocol != Protocol::Proof {
            return Err(Unserved::Refused(ProtocolViolation::REASON));
        }
        link.conn().set_greeted();
        let may_proceed = match header.protocol {
            Protocol::Proof => true,
            Protocol::Attestation => self.await_proof(link.conn()).await,
            _ => self.await_proof(link.conn()).await && link.conn().wait_released().await,
        };
        if !may_proceed {
            return Err(Unserved::Ended);
        }
        let permit = link.conn().share().unanswered(header.protocol).await;
        header.greeting = read_exact(recv, greeting).await?;
        Ok((header, permit))
    }
}
