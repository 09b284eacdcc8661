//! Serves one admitted client, forwarding messages in both directions.

use {
    crate::{
        access::Admission,
        handshake::Version,
        metrics::Counted,
        rate::TokenBucket,
        registry::{Name, Outgoing, Registration},
        server::Shared,
        share::{QuotaPermit, Verdict},
    },
    bytes::{Bytes, BytesMut},
    chrono::Utc,
    core::time::Duration,
    futures::{SinkExt, StreamExt},
    hyper::upgrade::Upgraded,
    hyper_util::rt::TokioIo,
    std::{collections::HashSet, sync::Arc},
    tokio::time::{Instant, MissedTickBehavior, sleep_until, timeout},
    tokio_websockets::{Error, Message, WebSocketStream},
};

pub(crate) type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Maximum message size, equal to the limit that clients enforce.
pub(crate) const MESSAGE_BYTES: usize = 64 << 10;
/// Maximum number of messages written in one batch, so that reads are not starved.
const BATCH: usize = 64;
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between checks of a client's admission and liveness.
const TICK: Duration = Duration::from_secs(1);
/// Idle time after which a client is pinged. It is disconnected after three times as long.
const PING_AFTER: Duration = Duration::from_secs(10);
const MAX_NOTIFIED_PEERS: usize = 1_024;

/// Message types, sent as the first byte.
mod kind {
    pub(super) const TO_CLIENT: u8 = 4;
    pub(super) const BATCH_TO_CLIENT: u8 = 5;
    /// Added to `TO_CLIENT` or `BATCH_TO_CLIENT` to get the type of the forwarded message that
    /// the recipient receives.
    pub(super) const RECEIVED: u8 = 2;
    pub(super) const GONE: u8 = 8;
    pub(super) const PING: u8 = 9;
    pub(super) const PONG: u8 = 10;
    pub(super) const STATUS: u8 = 13;
}

#[derive(Clone, Copy)]
enum Status {
    Healthy = 0,
    SameId = 1,
    Throttled = 2,
}

/// Position of the sender's or recipient's key in a message.
const KEY: core::ops::Range<usize> = 1..33;

/// Reads the next binary message. Returns `None` on close, on error or on a text message.
pub(crate) async fn next(socket: &mut Socket) -> Option<Bytes> {
    loop {
        let message = socket.next().await?.ok()?;
        if message.is_binary() {
            return Some(message.into_payload().into());
        }
        if message.is_text() || message.is_close() {
            return None;
        }
        // Flush pongs before reading more pings, so that they cannot pile up.
        timeout(WRITE_TIMEOUT, socket.flush()).await.ok()?.ok()?;
    }
}

pub(crate) async fn write(socket: &mut Socket, message: Bytes) -> Result<(), Error> {
    let written = timeout(WRITE_TIMEOUT, socket.send(Message::binary(message)));
    written.await.unwrap_or(Err(Error::AlreadyClosed))
}

pub(crate) struct Client {
    pub(crate) key: [u8; 32],
    pub(crate) admission: Admission,
    /// The access policy's change counter at the time when this client was last validated.
    pub(crate) changes: u64,
    pub(crate) token: Option<String>,
    pub(crate) version: Version,
    pub(crate) share: QuotaPermit,
}

pub(crate) async fn serve(mut socket: Socket, client: Client, shared: Arc<Shared>) {
    let _counted = Counted::new(&shared.metrics, |metrics| &metrics.clients);
    let name = (client.admission.network, client.key);
    let session = Session {
        registration: shared.registry.enter(name),
        rate: shared
            .limits
            .bytes_per_second
            .map(|rate| TokenBucket::new(rate, Instant::now())),
        sent_to: HashSet::new(),
        last_received: Instant::now(),
        pinged: false,
        client,
        shared: &shared,
    };
    let sent_to = session.run(&mut socket).await;
    // Best effort: the client may have disconnected.
    let _ = timeout(WRITE_TIMEOUT, socket.close()).await;
    notify_disconnect(name, sent_to, &shared);
}

/// Notifies the peers in `sent_to` that the client `name` has disconnected. Does nothing if
/// the client still has another connection.
fn notify_disconnect(name: Name, sent_to: HashSet<[u8; 32]>, shared: &Shared) {
    let registry = &shared.registry;
    if registry.has(&name) {
        return;
    }
    let message = Bytes::from([&[kind::GONE], &name.1[..]].concat());
    for peer in sent_to {
        registry.send(&(name.0, peer), message.clone(), &shared.metrics);
    }
}

struct Session<'s> {
    client: Client,
    shared: &'s Shared,
    registration: Registration,
    rate: Option<TokenBucket>,
    sent_to: HashSet<[u8; 32]>,
    last_received: Instant,
    /// Whether the client has been pinged since its last message.
    pinged: bool,
}

impl Session<'_> {
    /// Runs the session to its end and returns the peers to which the client sent messages.
    async fn run(mut self, socket: &mut Socket) -> HashSet<[u8; 32]> {
        let mut ticks = tokio::time::interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut resume: Option<Instant> = None;
        let mut was_throttled = false;
        loop {
            let paused = resume.is_some();
            let outcome = tokio::select! {
                () = self.shared.closing.cancelled() => None,
                _ = ticks.tick() => self.check_client(socket).await,
                item = self.registration.next() => match item {
                    Some(item) => self.write_all(socket, item).await,
                    None => None,
                },
                message = next(socket), if !paused => match message {
                    Some(message) => {
                        resume = self.take(socket, message).await;
                        if resume.is_some() && !was_throttled {
                            was_throttled = true;
                            self.send_status(socket, Status::Throttled).await
                        } else {
                            Some(())
                        }
                    }
                    None => None,
                },
                () = sleep_until(resume.unwrap_or_else(Instant::now)), if paused => {
                    resume = None;
                    Some(())
                }
            };
            if outcome.is_none() {
                return self.sent_to;
            }
        }
    }

    /// Checks the client's admission and liveness. Returns `None` to end the session.
    async fn check_client(&mut self, socket: &mut Socket) -> Option<()> {
        let changes = self.shared.access.changes().count();
        let ended = self
            .client
            .admission
            .until
            .is_some_and(|end| end <= Utc::now());
        if ended || changes != self.client.changes {
            self.client.changes = changes;
            let token = self.client.token.as_deref();
            match self.shared.admit(token, &self.client.key) {
                Ok(admission) if admission.network == self.client.admission.network => {
                    self.client.admission = admission;
                }
                // Disconnect the client. It learns the reason when it tries to reconnect.
                _ => {
                    self.shared.metrics.refused_clients_total.add(1);
                    return None;
                }
            }
        }
        let silent = self.last_received.elapsed();
        if silent >= 3 * PING_AFTER {
            return None;
        }
        if silent >= PING_AFTER && !self.pinged {
            self.pinged = true;
            let ping = Bytes::from_static(&[kind::PING, 0, 0, 0, 0, 0, 0, 0, 0]);
            write(socket, ping).await.ok()?;
        }
        Some(())
    }

    /// Writes a batch of already queued messages. Returns `None` on failure or timeout.
    async fn write_all(&mut self, socket: &mut Socket, first: Outgoing) -> Option<()> {
        let batch = async {
            let mut next = Some(first);
            let mut count = 0;
            while let Some(item) = next {
                let message = match item {
                    Outgoing::Message(message) => Some(message),
                    Outgoing::Active(true) => self.status(Status::Healthy),
                    Outgoing::Active(false) => self.status(Status::SameId),
                };
                if let Some(message) = message {
                    socket.feed(Message::binary(message)).await.ok()?;
                }
                count += 1;
                next = (count < BATCH)
                    .then(|| self.registration.try_next())
                    .flatten();
            }
            socket.flush().await.ok()
        };
        timeout(WRITE_TIMEOUT, batch).await.ok()?
    }

    fn status(&self, status: Status) -> Option<Bytes> {
        let message = Bytes::copy_from_slice(&[kind::STATUS, status as u8]);
        (self.client.version > Version::One).then_some(message)
    }

    async fn send_status(&self, socket: &mut Socket, status: Status) -> Option<()> {
        match self.status(status) {
            Some(message) => write(socket, message).await.ok(),
            None => Some(()),
        }
    }

    /// Handles one message. If a rate limit is exceeded, returns when reading may resume.
    async fn take(&mut self, socket: &mut Socket, message: Bytes) -> Option<Instant> {
        self.last_received = Instant::now();
        self.pinged = false;
        let len = message.len();
        let mut for_network = None;
        match message.first() {
            // The recipient's key must be followed by a congestion (ECN) byte and, in a batch, also
            // by a two-byte segment size.
            Some(&kind::TO_CLIENT) if len > KEY.end => for_network = self.forward(message),
            Some(&kind::BATCH_TO_CLIENT) if len > KEY.end + 2 => {
                for_network = self.forward(message);
            }
            Some(&kind::PING) if len == 9 => {
                let mut answer = BytesMut::from(message);
                answer[0] = kind::PONG;
                // Ignore write errors, because the next read detects a broken connection.
                let _ = write(socket, answer.freeze()).await;
            }
            Some(&kind::PONG) if len == 9 => {}
            _ => self.shared.metrics.malformed_total.add(1),
        }
        let rate = self.rate.as_mut();
        let wait = rate.and_then(|rate| rate.take(len, self.last_received));
        let wait = wait.max(for_network)?;
        self.shared.metrics.throttled_total.add(1);
        Some(self.last_received + wait)
    }

    /// Forwards a message, replacing the recipient's key with the sender's. If the network exceeds
    /// its rate limit, returns how long to pause reading.
    fn forward(&mut self, message: Bytes) -> Option<Duration> {
        self.shared.metrics.received_bytes_total.add(message.len());
        let wait = match self.client.share.take(message.len(), self.last_received) {
            Verdict::Pass(wait) => wait,
            Verdict::Drop(wait) => {
                self.shared.metrics.dropped_total.add(1);
                return Some(wait);
            }
        };
        let mut message = BytesMut::from(message);
        let mut to = self.client.key;
        to.swap_with_slice(&mut message[KEY]);
        message[0] += kind::RECEIVED;
        if self.sent_to.len() < MAX_NOTIFIED_PEERS {
            self.sent_to.insert(to);
        }
        let name = (self.client.admission.network, to);
        let registry = &self.shared.registry;
        registry.send(&name, message.freeze(), &self.shared.metrics);
        wait
    }
}
