//! Dials peers. Concurrent callers share one attempt per peer.

use {
    super::{
        addressee,
        conn::{Conn, LinkUse},
        error::LinkError,
        table::Links,
    },
    crate::{
        transport::{ALPN, close::InvalidAlpn, relay},
        util::PeerId,
    },
    core::time::Duration,
    futures::{FutureExt, StreamExt, future::Shared, stream::FuturesUnordered},
    iroh::{
        Endpoint, EndpointAddr,
        endpoint::{
            ConnectError, ConnectOptions, ConnectingError, Connection, ConnectionError,
            TransportErrorCode,
        },
    },
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::{
        sync::{OnceCell, oneshot},
        time::Instant,
    },
};

const MAX_HANDSHAKES: usize = 3;
/// A dial starts another parallel handshake after `STAGGER_FACTOR` times the estimated handshake
/// time, but no sooner than `STAGGER_MIN`. A busy machine thus starts fewer handshakes.
const STAGGER_MIN: Duration = Duration::from_secs(2);
const STAGGER_FACTOR: u32 = 4;
/// The delay between parallel handshakes is made up of many sleeps of this length. On a
/// busy machine every sleep runs late, so the total delay grows with the load, as intended.
const SLEEP_STEP: Duration = Duration::from_millis(50);

/// How long a dial waits for the right node after another one has answered.
const ADDRESSEE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the first dials through a relay wait for the node to learn its public address.
const PUBLIC_ADDRESS_TIMEOUT: Duration = Duration::from_secs(1);

type Outcome = Result<Arc<Conn>, LinkError>;

#[derive(Default)]
pub(super) struct Dials {
    to: Mutex<HashMap<PeerId, Shared<oneshot::Receiver<Outcome>>>>,
    handshake_time: Mutex<Duration>,
    address_awaited: OnceCell<()>,
}

impl Dials {
    fn record_handshake_time(&self, time: Duration) {
        let mut handshake_time = self.handshake_time.lock();
        // Let the estimate at most double per handshake, so that one handshake slowed by packet
        // loss (such as after system sleep) does not distort it.
        *handshake_time = if handshake_time.is_zero() {
            time
        } else {
            time.min(*handshake_time * 2)
        };
    }

    /// Waits until the node has joined a relay, and so knows its public address. iroh 1.4.1 can miss
    /// an address that it learns while a connection begins. That connection then stays on the relay.
    async fn await_public_address(&self, endpoint: &Endpoint) {
        let waiting = || async {
            // The peer's relay may work although ours do not, so the dial goes ahead anyway.
            let _ = tokio::time::timeout(PUBLIC_ADDRESS_TIMEOUT, endpoint.online()).await;
        };
        self.address_awaited.get_or_init(waiting).await;
    }

    /// Sleeps until the next parallel handshake is due.
    async fn stagger(&self) {
        let stagger = STAGGER_MIN.max(*self.handshake_time.lock() * STAGGER_FACTOR);
        for _ in 0..stagger.as_millis() / SLEEP_STEP.as_millis() {
            tokio::time::sleep(SLEEP_STEP).await;
        }
    }
}

impl Links {
    /// Dials `addr`, or joins the dial to the same peer that is under way.
    ///
    /// The dial continues if this future is dropped, because other callers may be waiting for it.
    pub(super) async fn dial(&self, addr: EndpointAddr) -> Result<LinkUse, LinkError> {
        if addr.id == self.local_id() {
            return Err(LinkError::OwnId);
        }
        if self.0.tasks.is_cancelled() {
            return Err(LinkError::Shutdown);
        }
        let peer = addr.id;
        let dial = {
            let mut dials = self.0.dials.to.lock();
            if let Some(dial) = dials.get(&peer) {
                dial.clone()
            } else {
                let (done, dial) = oneshot::channel();
                let dial = dial.shared();
                dials.insert(peer, dial.clone());
                let links = self.clone();
                self.0.tasks.spawn_to_end(async move {
                    let outcome = tokio::select! {
                        biased;
                        () = links.0.tasks.cancelled() => Err(LinkError::Shutdown),
                        outcome = links.attempt(addr) => outcome,
                    };
                    links.0.dials.to.lock().remove(&peer);
                    // All callers may have stopped waiting.
                    let _ = done.send(outcome);
                });
                dial
            }
        };
        dial.await
            .unwrap_or(Err(LinkError::Shutdown))
            .map(LinkUse::new)
    }

    async fn attempt(&self, addr: EndpointAddr) -> Outcome {
        let peer = addr.id;
        let endpoint = self.endpoint().ok_or(LinkError::Shutdown)?;
        // Add all custom relays to the address now. Otherwise iroh would try the other relays only
        // after the given address has failed.
        let addr = relay::everywhere(self.relays()).fold(addr, EndpointAddr::with_relay_url);
        let needs_relay = addr.ip_addrs().next().is_none() && addr.relay_urls().next().is_some();
        if needs_relay && !self.relays().is_empty() {
            self.0.dials.await_public_address(&endpoint).await;
        }
        let connecting = connect(&self.0.dials, &endpoint, addr);
        let outcome = tokio::time::timeout(self.0.limits.handshake_timeout, connecting).await;
        // If the peer has dialled us meanwhile, use that link, even if our dial failed.
        if let Some(conn) = self.best(&peer) {
            if let Ok(Ok(connection)) = outcome {
                self.adopt(connection, true);
            }
            return Ok(self.best(&peer).unwrap_or(conn));
        }
        match outcome {
            Ok(Ok(connection)) => self
                .adopt(connection, true)
                .ok_or_else(|| LinkError::Dial("too many links".into())),
            Ok(Err(error)) if lacks_alpn(&error) => Err(LinkError::refused(InvalidAlpn::REASON)),
            Ok(Err(error)) => Err(LinkError::Dial(error.to_string().into())),
            Err(_) => Err(LinkError::Timeout),
        }
    }
}

/// Connects by starting several handshakes, a short delay apart. A running handshake retransmits
/// less and less often, so a new one is quicker to find a path that has just become available.
async fn connect(
    dials: &Dials,
    endpoint: &Endpoint,
    addr: EndpointAddr,
) -> Result<Connection, ConnectError> {
    let addr = &addr;
    let begin = |names_addressee: bool| async move {
        let begun = Instant::now();
        let protocols = Vec::from_iter(names_addressee.then(|| addressee::mark(&addr.id)));
        let options = ConnectOptions::new().with_additional_alpns(protocols);
        let connecting = endpoint.connect_with_opts(addr.clone(), ALPN, options);
        let connection = connecting.await?.await?;
        dials.record_handshake_time(begun.elapsed());
        Ok(connection)
    };
    // The first handshake names no addressee, so that a wrong id gives an error instead of silence.
    let mut attempts = FuturesUnordered::from_iter([begin(false)]);
    let outcome = loop {
        tokio::select! {
            Some(outcome) = attempts.next() => break outcome,
            () = dials.stagger(), if attempts.len() < MAX_HANDSHAKES => attempts.push(begin(true)),
        }
    };
    if outcome.as_ref().is_err_and(may_be_another_node) {
        return tokio::time::timeout(ADDRESSEE_TIMEOUT, begin(true))
            .await
            .unwrap_or(outcome);
    }
    outcome
}

/// Returns whether the peer sent TLS's alert `no_application_protocol` (RFC 7301, section 3.2).
fn lacks_alpn(error: &ConnectError) -> bool {
    matches!(
        error,
        ConnectError::Connecting {
            source: ConnectingError::ConnectionError {
                source: ConnectionError::ConnectionClosed(close),
                ..
            },
            ..
        } if close.error_code == TransportErrorCode::crypto(120)
    )
}

const fn may_be_another_node(error: &ConnectError) -> bool {
    matches!(
        error,
        ConnectError::Connecting {
            source: ConnectingError::ConnectionError {
                source: ConnectionError::TransportError(_),
                ..
            },
            ..
        }
    )
}
