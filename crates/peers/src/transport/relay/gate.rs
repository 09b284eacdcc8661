//! [`Gate`]: a loopback proxy that keeps a dead relay from blocking iroh's other relays.
//!
//! iroh drains a relay's send queue only while it is connected or connecting to that relay,
//! and one full queue blocks all relays (see ADR 14). iroh therefore connects through this
//! proxy, which keeps it in one of those two states even when the relay is failing:
//!
//! - A connection attempt stays pending until the relay accepts it or iroh gives up.
//! - After repeated failures, such as a bad certificate or the relay denying this node
//!   access, further attempts are kept pending for a while before they proceed.
//! - When a relay dies, iroh's connection stays open and its data is discarded until the
//!   relay recovers. The proxy reports the failure to [`HealthChecker::lost`].

use {
    super::{
        health::HealthChecker,
        known::Relay,
        request::{Request, USER},
    },
    core::time::Duration,
    iroh::RelayUrl,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::BTreeMap,
        io,
        net::{Ipv4Addr, SocketAddr, UdpSocket},
        sync::Arc,
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
        net::{TcpListener, TcpSocket, TcpStream},
        sync::Semaphore,
        time::{Instant, timeout},
    },
};

/// Maximum number of proxied connections. iroh opens one for each relay that a peer uses.
const MAX_CONNECTIONS: usize = 1_024;
const LISTEN_BACKLOG: u32 = 128;
/// The socket's receive buffer size. It is small, because buffering for a slow relay adds latency.
const RECV_BUFFER_BYTES: u32 = 128 << 10;
const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(1);
const HEADER_TIMEOUT: Duration = Duration::from_secs(5);
/// A relay connection that lasts less than this counts as a failure.
const MIN_LIFETIME: Duration = Duration::from_secs(2);
/// Number of consecutive failures after which attempts are delayed.
const MAX_FAILURES: u32 = 4;
/// How long to keep iroh's connection attempt pending after repeated failures. This must be
/// more than 3 s, because iroh starts to drain the relay's send queue only once an attempt
/// has been pending for that long.
const FAILURE_DELAY: Duration = Duration::from_secs(4);
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(500);
const ADDRESS_CHECK_INTERVAL: Duration = Duration::from_millis(500);
const COPY_BUFFER_BYTES: usize = 16 << 10;

/// A relay proxy that is bound but not yet serving.
#[derive(Debug)]
pub struct Gate {
    listener: TcpListener,
    /// The password that iroh must present, so that other local processes cannot use the proxy.
    password: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Transport,
    Relay,
}

impl Gate {
    /// Binds a free loopback port and checks that it is reachable.
    pub(crate) async fn bind() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(RECV_BUFFER_BYTES)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let listener = socket.listen(LISTEN_BACKLOG)?;
        // Make a test connection, because binding succeeds even if loopback is down or firewalled.
        let through = TcpStream::connect(listener.local_addr()?);
        let both = async { tokio::try_join!(through, listener.accept()) };
        timeout(SELF_TEST_TIMEOUT, both).await??;
        Ok(Self {
            listener,
            password: Digest::random().to_string(),
        })
    }

    /// Returns the proxy URL for iroh, including the credentials.
    pub(crate) fn url(&self) -> io::Result<RelayUrl> {
        let address = self.listener.local_addr()?;
        let url = format!("http://{USER}:{}@{address}", self.password).parse();
        url.map_err(io::Error::other)
    }

    /// Serves iroh's connections until the network closes.
    pub(super) async fn open(self, checker: HealthChecker) {
        let handler = ConnectionHandler {
            password: self.password.into(),
            failures: Arc::default(),
            checker,
        };
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        while let Ok(permit) = Arc::clone(&permits).acquire_owned().await {
            let Ok((stream, _)) = self.listener.accept().await else {
                // The process has probably run out of file descriptors.
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            let handler = handler.clone();
            handler.checker.tasks().clone().spawn(async move {
                if let Err(error) = handler.serve(stream).await {
                    debug!(%error, "failed to proxy a relay connection");
                }
                drop(permit);
            });
        }
    }
}

#[derive(Clone)]
struct ConnectionHandler {
    password: Arc<str>,
    failures: Arc<Mutex<BTreeMap<RelayUrl, u32>>>,
    checker: HealthChecker,
}

impl ConnectionHandler {
    async fn serve(&self, mut transport: TcpStream) -> io::Result<()> {
        transport.set_nodelay(true)?;
        let request = Request::read(&mut transport, &self.password);
        match timeout(HEADER_TIMEOUT, request).await?? {
            Request::Connect { to, is_lasting } => {
                let failures = if is_lasting { self.failures(&to) } else { 0 };
                if failures >= MAX_FAILURES {
                    tokio::select! {
                        () = tokio::time::sleep(FAILURE_DELAY) => {}
                        _ = transport.read_u8() => return Ok(()),
                    }
                }
                let begun = Instant::now();
                let outcome = self.connect(transport, &to).await;
                if is_lasting {
                    let has_failed = begun.elapsed() < MIN_LIFETIME;
                    self.count(&to, if has_failed { failures + 1 } else { 0 });
                }
                outcome
            }
            Request::Other { to, head } => {
                let mut relay = self.checker.reach(&to).await?;
                relay.write_all(&head).await?;
                copy_both_ways(&mut transport, &mut relay).await;
                Ok(())
            }
        }
    }

    /// Returns the number of consecutive failed connections to a relay.
    fn failures(&self, to: &RelayUrl) -> u32 {
        self.failures.lock().get(to).copied().unwrap_or_default()
    }

    fn count(&self, to: &RelayUrl, count: u32) {
        let mut failures = self.failures.lock();
        if count == 0 {
            failures.remove(to);
        } else if failures.len() < MAX_CONNECTIONS || failures.contains_key(to) {
            failures.insert(to.clone(), count);
        }
        drop(failures);
        if count == MAX_FAILURES {
            // A tunnel request has no scheme, so prefer the URL as it was configured.
            let url = self.checker.relays().at(to).map_or(to, |relay| &relay.url);
            warn!(
                relay = %url,
                "connections to a relay keep closing immediately; check its certificate and access policy"
            );
        }
        if count > 0 && count.is_multiple_of(MAX_FAILURES) {
            self.checker.refused(to);
        }
    }

    /// Tunnels iroh's connection to a relay, and discards its data if the relay dies.
    async fn connect(&self, mut transport: TcpStream, to: &RelayUrl) -> io::Result<()> {
        let known = self.checker.relays().at(to);
        let mut relay = tokio::select! {
            relay = self.checker.reach_when_alive(to, known) => relay,
            // iroh sends nothing before our response, so a completed read means that it gave up.
            _ = transport.read_u8() => return Ok(()),
        };
        transport.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        let own = relay.local_addr()?;
        let ended = tokio::select! {
            ended = copy_both_ways(&mut transport, &mut relay) => ended,
            // The health checker has marked the relay as dead.
            () = until(known, true) => End::Relay,
            // Close the tunnel if this machine loses the IP address that connects to the relay.
            // iroh would not notice, because it only sees its loopback connection to the proxy.
            () = until_unassigned(own) => End::Transport,
        };
        drop(relay);
        if ended == End::Transport {
            return Ok(());
        }
        if let Some(known) = known {
            known.mark_ticket_unknown();
        }
        let Err(error) = self.checker.reach(to).await else {
            return Ok(());
        };
        if let Some(known) = known {
            self.checker.lost(known, &error);
        }
        let mut nowhere = tokio::io::sink();
        tokio::select! {
            // Both end of file and an error mean that iroh has disconnected.
            _ = tokio::io::copy(&mut transport, &mut nowhere) => {}
            () = until(known, false) => {}
        }
        Ok(())
    }
}

/// Like [`Relay::until`], but never resolves for a relay that is not configured.
async fn until(relay: Option<&Relay>, is_dead: bool) {
    match relay {
        Some(relay) => relay.until(is_dead).await,
        None => std::future::pending().await,
    }
}

/// Copies bytes in both directions until one side closes.
async fn copy_both_ways(transport: &mut TcpStream, relay: &mut TcpStream) -> End {
    let (mut from_transport, mut to_transport) = transport.split();
    let (mut from_relay, mut to_relay) = relay.split();
    let out = copy(
        (&mut from_transport, End::Transport),
        (&mut to_relay, End::Relay),
    );
    let back = copy(
        (&mut from_relay, End::Relay),
        (&mut to_transport, End::Transport),
    );
    tokio::select! {
        end = out => end,
        end = back => end,
    }
}

async fn copy(
    (from, source): (&mut (impl AsyncRead + Unpin), End),
    (to, target): (&mut (impl AsyncWrite + Unpin), End),
) -> End {
    let mut buffer = vec![0; COPY_BUFFER_BYTES];
    loop {
        match from.read(&mut buffer).await {
            Ok(0) | Err(_) => return source,
            Ok(len) => {
                if to.write_all(&buffer[..len]).await.is_err() {
                    return target;
                }
            }
        }
    }
}

/// Resolves when the IP address of `own` is no longer assigned to this machine.
async fn until_unassigned(own: SocketAddr) {
    let mut any_port = own;
    any_port.set_port(0);
    loop {
        tokio::time::sleep(ADDRESS_CHECK_INTERVAL).await;
        let bound = UdpSocket::bind(any_port);
        if bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable) {
            return;
        }
    }
}
