//! [`Relay`]: starts the listeners and enforces connection limits.

use {
    crate::{
        access::{Access, Admission},
        config::{Config, Error, Limits},
        http::{self, HANDSHAKE_TIMEOUT},
        metrics::{Counted, Metrics},
        observe,
        rate::TokenBucket,
        registry::Registry,
        share::Quotas,
        tickets::Tickets,
        tls::Certificate,
    },
    chrono::Utc,
    core::{convert::Infallible, time::Duration},
    hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn},
    hyper_util::rt::{TokioIo, TokioTimer},
    iroh_base::RelayUrl,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        net::{IpAddr, SocketAddr},
        sync::Arc,
    },
    tokio::{
        io::{AsyncRead, AsyncWrite},
        net::{TcpListener, TcpStream},
        sync::{OwnedSemaphorePermit, Semaphore},
        time::{Instant, timeout},
    },
    tokio_rustls::TlsAcceptor,
    tokio_util::{sync::CancellationToken, task::TaskTracker},
};

/// Maximum size of a request's headers, which must be large enough for a ticket.
const HEADER_BYTES: usize = 32 << 10;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) access: Access,
    pub(crate) limits: Limits,
    /// The relay's URLs, in the canonical form that clients sign.
    pub(crate) urls: Vec<String>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) tickets: Tickets,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) closing: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Number of open connections per IPv4 address or IPv6 /64 prefix.
    per_address: Mutex<HashMap<IpAddr, usize>>,
}

impl Shared {
    pub(crate) fn new(access: Access, limits: Limits, urls: Vec<String>) -> Arc<Self> {
        Arc::new(Self {
            access,
            limits,
            urls,
            registry: Arc::default(),
            quotas: Arc::new(Quotas::new(limits)),
            tickets: Tickets::new(limits.connections),
            metrics: Arc::default(),
            closing: CancellationToken::new(),
            tasks: TaskTracker::new(),
            per_address: Mutex::default(),
        })
    }

    /// Admits a client if `token` is valid, or else if it has submitted a valid renewed ticket.
    pub(crate) fn admit(
        &self,
        token: Option<&str>,
        client: &[u8; 32],
    ) -> Result<Admission, String> {
        let now = Utc::now();
        let refused = match self.access.admit(token, client, now) {
            Ok(admission) => return Ok(admission),
            Err(why) => why,
        };
        match self.tickets.of(client) {
            Some(ticket) => self.access.admit(Some(&ticket), client, now),
            None => Err(refused),
        }
    }
}

/// A running relay. Dropping it shuts the relay down.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    address_discovery: Option<SocketAddr>,
    metrics: Option<SocketAddr>,
    shared: Arc<Shared>,
}

impl Relay {
    /// Starts a relay and returns once it is listening.
    pub async fn start(config: Config) -> Result<Self, Error> {
        Self::start_boxed(config).await
    }

    /// Compiles the relay in this crate, instead of in each program that awaits it (ADR 48).
    #[inline(never)]
    fn start_boxed(
        config: Config,
    ) -> core::pin::Pin<Box<dyn Future<Output = Result<Self, Error>> + Send + Sync>> {
        Box::pin(Self::bind(config))
    }

    async fn bind(config: Config) -> Result<Self, Error> {
        let urls: Result<Vec<_>, _> = config.urls.iter().map(|url| canonical(url)).collect();
        let access = config.access.checked().map_err(Error::Policy)?;
        let shared = Shared::new(access, config.limits, urls?);
        let certificate = config.tls.map(Certificate::load).transpose()?;
        let tls = certificate.as_ref().map(Certificate::config).transpose()?;
        let (listener, address) = listen(config.address).await?;
        let metrics = match config.metrics {
            Some(address) => Some(listen(address).await?),
            None => None,
        };
        let observer = match (config.address_discovery, &tls) {
            (Some(address), Some(tls)) => Some(observe::bind(address, tls.clone())?),
            (Some(_), None) => return Err(Error::AddressDiscovery),
            (None, _) => None,
        };
        let at = |source| Error::Listen { address, source };
        let relay = Self {
            address,
            address_discovery: match &observer {
                Some(observer) => Some(observer.local_addr().map_err(at)?),
                None => None,
            },
            metrics: metrics.as_ref().map(|(_, address)| *address),
            shared: Arc::clone(&shared),
        };
        if let Some(observer) = observer {
            let served = observe::serve(observer, Arc::clone(&shared));
            shared.tasks.spawn(served);
        }
        if let Some((listener, _)) = metrics {
            relay.spawn(serve_metrics(listener, Arc::clone(&shared)));
        }
        if let Some(certificate) = certificate {
            relay.spawn(certificate.renew());
        }
        let tls = tls.map(|tls| TlsAcceptor::from(Arc::new(tls)));
        relay.spawn(accept(listener, tls, Arc::clone(&shared)));
        Ok(relay)
    }

    fn spawn(&self, future: impl Future<Output = ()> + Send + 'static) {
        let closing = self.shared.closing.clone();
        let until_closed = async move { closing.run_until_cancelled_owned(future).await };
        self.shared.tasks.spawn(until_closed);
    }

    /// Returns the address on which the relay listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the address discovery endpoint, if enabled.
    pub const fn address_discovery(&self) -> Option<SocketAddr> {
        self.address_discovery
    }

    /// Returns the address of the metrics endpoint, if enabled.
    pub const fn metrics(&self) -> Option<SocketAddr> {
        self.metrics
    }

    /// Ends every connection, and resolves when all sockets are closed.
    pub async fn close(self) {
        self.shared.closing.cancel();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.shared.closing.cancel();
    }
}

fn canonical(url: &str) -> Result<String, Error> {
    let parsed = url.trim().parse::<RelayUrl>().ok();
    let canonical = parsed.and_then(|url| url.signature_canonical());
    canonical.ok_or_else(|| Error::Url(url.to_owned()))
}

async fn listen(address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let bind = async {
        let listener = TcpListener::bind(address).await?;
        let bound = listener.local_addr()?;
        Ok((listener, bound))
    };
    bind.await
        .map_err(|source| Error::Listen { address, source })
}

/// Counts a connection against the limits until the last clone is dropped.
pub(crate) type SharedPermit = Arc<ConnectionPermit>;

#[derive(Debug)]
pub(crate) struct ConnectionPermit {
    from: IpAddr,
    shared: Arc<Shared>,
    _permit: OwnedSemaphorePermit,
    _counted: Counted,
}

impl ConnectionPermit {
    /// Acquires a permit, or returns `None` if `from` has reached its connection limit.
    pub(crate) fn take(
        from: IpAddr,
        shared: &Arc<Shared>,
        permit: OwnedSemaphorePermit,
    ) -> Option<SharedPermit> {
        let from = origin(from);
        let mut per_address = shared.per_address.lock();
        let held = per_address.entry(from).or_default();
        if *held >= shared.limits.connections_per_address.max(1) {
            return None;
        }
        *held += 1;
        drop(per_address);
        Some(Arc::new(Self {
            from,
            shared: Arc::clone(shared),
            _permit: permit,
            _counted: Counted::new(&shared.metrics, |metrics| &metrics.connections),
        }))
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut per_address = self.shared.per_address.lock();
        if let Some(held) = per_address.get_mut(&self.from) {
            *held -= 1;
            if *held == 0 {
                per_address.remove(&self.from);
            }
        }
    }
}

/// Returns the key for per-address limits: the IPv4 address, or the IPv6 /64 prefix, which
/// typically belongs to one subscriber.
fn origin(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => {
            let network = u128::from(address) & !u128::from(u64::MAX);
            IpAddr::V6(network.into())
        }
        address @ IpAddr::V4(_) => address,
    }
}

async fn accept(listener: TcpListener, tls: Option<TlsAcceptor>, shared: Arc<Shared>) {
    let permits = Arc::new(Semaphore::new(shared.limits.connections));
    let mut rate = TokenBucket::new(shared.limits.accepts_per_second, Instant::now());
    loop {
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // The client disconnected, or the process ran out of file descriptors.
                tracing::debug!(%error, "failed to accept a connection");
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        shared.metrics.accepted_total.add(1);
        let permit = Arc::clone(&permits).try_acquire_owned().ok();
        match permit.and_then(|permit| ConnectionPermit::take(from.ip(), &shared, permit)) {
            Some(permit) => {
                let (tls, shared) = (tls.clone(), Arc::clone(&shared));
                let tasks = shared.tasks.clone();
                let closing = shared.closing.clone();
                tasks.spawn(async move {
                    let served = Box::pin(serve(stream, tls, shared, permit));
                    closing.run_until_cancelled_owned(served).await
                });
            }
            None => shared.metrics.refused_connections_total.add(1),
        }
        if let Some(wait) = rate.take(1, Instant::now()) {
            tokio::time::sleep(wait).await;
        }
    }
}

async fn serve(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    shared: Arc<Shared>,
    permit: SharedPermit,
) {
    // `TCP_NODELAY` is best effort.
    let _ = stream.set_nodelay(true);
    match tls {
        None => serve_http(stream, shared, permit).await,
        Some(tls) => match timeout(HANDSHAKE_TIMEOUT, tls.accept(stream)).await {
            Ok(Ok(stream)) => serve_http(stream, shared, permit).await,
            _ => shared.metrics.failed_handshakes_total.add(1),
        },
    }
}

/// Serves a single HTTP request on the connection.
pub(crate) async fn serve_http<S>(stream: S, shared: Arc<Shared>, permit: SharedPermit)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    respond(stream, |request| http::answer(request, &shared, &permit)).await;
}

async fn respond<S>(stream: S, answer: impl Fn(Request<Incoming>) -> Response<http::Body>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    let answer = move |request| core::future::ready(Ok::<_, Infallible>(answer(request)));
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HANDSHAKE_TIMEOUT)
        .keep_alive(false)
        .max_buf_size(HEADER_BYTES)
        .serve_connection(TokioIo::new(stream), service_fn(answer))
        .with_upgrades();
    if let Ok(Err(error)) = timeout(HANDSHAKE_TIMEOUT, connection).await {
        tracing::debug!(%error, "failed to serve an HTTP request");
    }
}

async fn serve_metrics(listener: TcpListener, shared: Arc<Shared>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            continue;
        };
        // Scrapes are infrequent, so serve them one at a time.
        respond(stream, |request| {
            if request.uri().path() == "/metrics" {
                let head = http::text(hyper::StatusCode::OK, "text/plain; version=0.0.4");
                http::with(head, shared.metrics.show())
            } else {
                http::with(http::text(hyper::StatusCode::NOT_FOUND, ""), "")
            }
        })
        .await;
    }
}
