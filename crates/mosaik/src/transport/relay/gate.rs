//! [`Gate`]: the way from the transport to its relays, so that one that has ended holds up no other.
//!
//! The transport has one queue for each relay. While it connects to a relay, it empties that queue every few
//! seconds, and what is lost is sent again. But where the relay's process has ended and its machine refuses
//! connections, every attempt fails at once, and nothing empties the queue in the pauses between them. As
//! soon as it is full, the transport sends nothing to any relay.
//!
//! Its only setting that reaches there is a proxy. The gate is one, on loopback and for this node alone. It
//! differs from others in what happens when a relay accepts no connections:
//!
//! - An attempt to connect waits until the relay accepts again, or the transport gives up.
//! - An attempt waits for some seconds if the last ones have failed at once, because the relay's certificate is
//!   wrong or it refuses this node. Where there are others, the relay is not used for some time.
//! - When an established connection ends, the transport is not told: the gate takes what is sent to the relay
//!   and forgets it, until the relay accepts again.
//!
//! The gate knows at once that a relay has ended, and says so ([`Scout::lost`]).

use {
    super::{
        known::Relay,
        request::{Request, USER},
        scout::Scout,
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

/// Connections at one time. The transport has one for each relay that a peer uses.
const CONNECTIONS: usize = 1_024;
/// Those that wait to be accepted.
const BACKLOG: u32 = 128;
/// Bytes that wait in a connection of the transport before the system takes no more. What waits for a slow relay
/// makes round trips longer.
const WAITING_BYTES: u32 = 128 << 10;
/// For a connection over loopback.
const LOOPBACK: Duration = Duration::from_secs(1);
/// For a request to arrive: it comes from this process.
const HEAD: Duration = Duration::from_secs(5);
/// A connection that ends before has failed. After so many, the next attempts are delayed: the transport empties
/// a relay's queue when an attempt has lasted for 3 s.
const LASTS: Duration = Duration::from_secs(2);
const FAILURES: u32 = 4;
const DELAY: Duration = Duration::from_secs(4);
/// Until something is accepted again after the system has refused to.
const PAUSE: Duration = Duration::from_millis(500);
/// How often a connection's own address is looked at.
const OWN_ADDRESS: Duration = Duration::from_millis(500);
/// Bytes read at once.
const BUFFER: usize = 16 << 10;

/// The way to the relays of a node, before anybody is let through.
#[derive(Debug)]
pub(crate) struct Gate {
    listener: TcpListener,
    /// What the transport shows: other processes of the machine must not use this node's way out.
    password: String,
}

/// Which end of a connection was the first to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Transport,
    Relay,
}

impl Gate {
    /// Takes a port of loopback, with which the transport can be configured.
    pub(crate) async fn bind() -> io::Result<Self> {
        let socket = TcpSocket::new_v4()?;
        socket.set_recv_buffer_size(WAITING_BYTES)?;
        socket.bind((Ipv4Addr::LOCALHOST, 0).into())?;
        let listener = socket.listen(BACKLOG)?;
        // An interface that is turned off, or a firewall, may let it be bound all the same.
        let through = TcpStream::connect(listener.local_addr()?);
        let both = async { tokio::try_join!(through, listener.accept()) };
        timeout(LOOPBACK, both).await??;
        Ok(Self {
            listener,
            password: Digest::random().to_string(),
        })
    }

    /// The URL of the proxy that the transport is to use.
    pub(crate) fn url(&self) -> io::Result<RelayUrl> {
        let address = self.listener.local_addr()?;
        let url = format!("http://{USER}:{}@{address}", self.password).parse();
        url.map_err(io::Error::other)
    }

    /// Lets the transport through, until the network closes.
    pub(super) async fn open(self, scout: Scout) {
        let porter = Porter {
            password: self.password.into(),
            failures: Arc::default(),
            scout,
        };
        let places = Arc::new(Semaphore::new(CONNECTIONS));
        while let Ok(place) = Arc::clone(&places).acquire_owned().await {
            let Ok((stream, _)) = self.listener.accept().await else {
                // The process has too many files open.
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let porter = porter.clone();
            porter.scout.tasks().clone().spawn(async move {
                if let Err(error) = porter.serve(stream).await {
                    tracing::debug!(%error, "the transport was not connected with a relay");
                }
                drop(place);
            });
        }
    }
}

/// Serves one connection of the transport.
#[derive(Clone)]
struct Porter {
    password: Arc<str>,
    failures: Arc<Mutex<BTreeMap<RelayUrl, u32>>>,
    scout: Scout,
}

impl Porter {
    async fn serve(&self, mut transport: TcpStream) -> io::Result<()> {
        transport.set_nodelay(true)?;
        let request = Request::read(&mut transport, &self.password);
        match timeout(HEAD, request).await?? {
            Request::Connect { to, is_lasting } => {
                let failures = if is_lasting { self.failures(&to) } else { 0 };
                if failures >= FAILURES {
                    tokio::select! {
                        () = tokio::time::sleep(DELAY) => {}
                        _ = transport.read_u8() => return Ok(()),
                    }
                }
                let begun = Instant::now();
                let outcome = self.connect(transport, &to).await;
                if is_lasting {
                    let has_failed = begun.elapsed() < LASTS;
                    self.count(&to, if has_failed { failures + 1 } else { 0 });
                }
                outcome
            }
            Request::Other { to, head } => {
                let mut relay = self.scout.reach(&to).await?;
                relay.write_all(&head).await?;
                pass(&mut transport, &mut relay).await;
                Ok(())
            }
        }
    }

    /// How many connections to a relay have failed at once, one after another.
    fn failures(&self, to: &RelayUrl) -> u32 {
        self.failures.lock().get(to).copied().unwrap_or_default()
    }

    fn count(&self, to: &RelayUrl, count: u32) {
        let mut failures = self.failures.lock();
        if count == 0 {
            failures.remove(to);
        } else if failures.len() < CONNECTIONS || failures.contains_key(to) {
            failures.insert(to.clone(), count);
        }
        drop(failures);
        if count == FAILURES {
            tracing::warn!(
                relay = %to,
                "connections to a relay end at once: is its certificate good, and does it let this node in?"
            );
        }
        if count > 0 && count.is_multiple_of(FAILURES) {
            self.scout.refused(to);
        }
    }

    /// Connects the transport with a relay, and takes the relay's place when that has ended.
    async fn connect(&self, mut transport: TcpStream, to: &RelayUrl) -> io::Result<()> {
        let known = self.scout.relays().at(to);
        let mut relay = tokio::select! {
            relay = self.scout.reach_in_time(to, known) => relay,
            // It sends nothing before it has an answer: it has given up.
            _ = transport.read_u8() => return Ok(()),
        };
        transport.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        let own = relay.local_addr()?;
        let ended = tokio::select! {
            ended = pass(&mut transport, &mut relay) => ended,
            // Somebody has noticed that it went without a word.
            () = until(known, true) => End::Relay,
            // The transport would notice that itself if it were connected without the gate.
            () = is_gone(own) => End::Transport,
        };
        drop(relay);
        if ended == End::Transport {
            return Ok(());
        }
        if let Some(known) = known {
            known.forgets_ticket();
        }
        if self.scout.reach(to).await.is_ok() {
            return Ok(());
        }
        if let Some(known) = known {
            self.scout.lost(known);
        }
        let mut nowhere = tokio::io::sink();
        tokio::select! {
            // However that ends, the transport is gone.
            _ = tokio::io::copy(&mut transport, &mut nowhere) => {}
            () = until(known, false) => {}
        }
        Ok(())
    }
}

/// As [`Relay::until`]; never where no relay is meant that the node is configured with.
async fn until(relay: Option<&Relay>, is_dead: bool) {
    match relay {
        Some(relay) => relay.until(is_dead).await,
        None => std::future::pending().await,
    }
}

/// Passes bytes on in both directions until one side ends.
async fn pass(transport: &mut TcpStream, relay: &mut TcpStream) -> End {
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
    let mut buffer = vec![0; BUFFER];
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

/// Resolves when the machine no longer has an address.
async fn is_gone(own: SocketAddr) {
    let mut any_port = own;
    any_port.set_port(0);
    loop {
        tokio::time::sleep(OWN_ADDRESS).await;
        let bound = UdpSocket::bind(any_port);
        if bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrNotAvailable) {
            return;
        }
    }
}
