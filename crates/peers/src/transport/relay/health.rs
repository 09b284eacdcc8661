//! [`HealthChecker`]: connects to relays and checks their health.

use {
    super::{
        known::{Relay, Relays, port},
        problem::{self, Problem},
        ticket,
    },
    crate::{
        transport::{links::Links, tasks::Tasks},
        util::Backoff,
    },
    core::{pin::pin, time::Duration},
    futures::{StreamExt, stream::FuturesUnordered},
    iroh::{RelayUrl, dns::DnsResolver},
    rustls_pki_types::ServerName,
    std::{io, sync::Arc},
    tokio::{net::TcpStream, time::timeout},
    tokio_rustls::{TlsConnector, client::TlsStream},
};

const DNS_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum addresses tried per relay, and the delay between the staggered attempts.
const MAX_ADDRESSES: usize = 8;
const ATTEMPT_STAGGER: Duration = Duration::from_millis(250);
/// A relay that accepts no connection within this time is considered dead.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Initial and maximum interval between probes of a dead relay.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(500);
const PROBE_INTERVAL_MAX: Duration = Duration::from_secs(8);
const REFUSED_RETRY_DELAY: Duration = Duration::from_mins(10);

/// The relay health checker. Cheap to clone.
#[derive(Clone)]
pub(super) struct HealthChecker {
    relays: Relays,
    links: Links,
    names: DnsResolver,
}

impl HealthChecker {
    /// Creates a health checker for `relays`, or returns `None` if the network is closed.
    pub(super) fn new(relays: &Relays, links: &Links) -> Option<Self> {
        Some(Self {
            relays: relays.clone(),
            links: links.clone(),
            names: links.endpoint()?.dns_resolver().ok()?.clone(),
        })
    }

    pub(super) const fn relays(&self) -> &Relays {
        &self.relays
    }

    pub(super) const fn links(&self) -> &Links {
        &self.links
    }

    pub(super) const fn tasks(&self) -> &Tasks {
        self.relays.tasks()
    }

    /// Connects to a relay once it is usable, and sends it any renewed ticket.
    pub(super) async fn reach_when_alive(&self, to: &RelayUrl, known: Option<&Relay>) -> TcpStream {
        loop {
            let Some(relay) = known else {
                match self.reach(to).await {
                    Ok(stream) => return stream,
                    Err(_) => tokio::time::sleep(PROBE_INTERVAL_MIN).await,
                }
                continue;
            };
            relay.until(false).await;
            if let Some(text) = relay.unknown_ticket() {
                match ticket::show(self, &relay.url, &text).await {
                    Ok(()) | Err(ticket::RenewalError::Unsupported) => {
                        relay.mark_ticket_known(&text);
                    }
                    // Only log the failure, because iroh gets the same error when it connects.
                    Err(why) => debug!(relay = %relay.url, %why, "ticket renewal failed"),
                }
            }
            match self.reach(to).await {
                Ok(stream) => return stream,
                Err(error) => self.lost(relay, &error),
            }
        }
    }

    /// Checks whether a relay has died without closing its connections.
    pub(super) async fn check(&self, url: &RelayUrl) {
        if let Some(relay) = self.relays.at(url)
            && let Err(error) = self.reach(&relay.url).await
        {
            self.lost(relay, &error);
        }
    }

    /// Marks a relay as dead until it accepts connections again. `error` is why connecting failed.
    pub(super) fn lost(&self, relay: &Relay, error: &io::Error) {
        problem::record(relay, &Problem::of_dial(error));
        if !self.relays.set_dead(relay, true) {
            return;
        }
        relay.mark_ticket_unknown();
        let (checker, url) = (self.clone(), relay.url.clone());
        self.tasks().spawn(async move {
            let mut connectivity = checker.links.connectivity();
            let mut changes = checker.relays.changes();
            let mut wait = Backoff::new(PROBE_INTERVAL_MIN, PROBE_INTERVAL_MAX);
            loop {
                tokio::select! {
                    () = tokio::time::sleep(wait.delay()) => wait.double(),
                    _ = connectivity.changed() => wait.reset(),
                    // If another relay has died, the node may need this one, so probe sooner.
                    _ = changes.changed() => wait.reset(),
                }
                if checker.reach(&url).await.is_ok() {
                    break;
                }
            }
            info!(relay = %url, "the relay accepts connections again");
            checker.mark_alive(&url);
        });
    }

    /// Temporarily stops using a relay that refused this node, if another relay is available.
    pub(super) fn refused(&self, url: &RelayUrl) {
        let Some(relay) = self.relays.at(url) else {
            return;
        };
        let all = self.relays.all().iter();
        let mut others = all.filter(|other| other.url != relay.url);
        if others.all(Relay::is_dead) || !self.relays.set_dead(relay, true) {
            return;
        }
        let (checker, url) = (self.clone(), relay.url.clone());
        self.tasks().spawn(async move {
            let mut changes = checker.relays.changes();
            let is_needed = async {
                while !checker.relays.all().iter().all(Relay::is_dead) {
                    let _ = changes.changed().await;
                }
            };
            let _ = timeout(REFUSED_RETRY_DELAY, is_needed).await;
            checker.mark_alive(&url);
        });
    }

    /// Makes a relay that refused this node usable again, because the node has a new access token.
    pub(super) fn clear_refusal(&self, relay: &Relay) {
        relay.set_problem(None);
        self.relays.set_dead(relay, false);
    }

    fn mark_alive(&self, url: &RelayUrl) {
        if let Some(relay) = self.relays.at(url) {
            self.clear_refusal(relay);
        }
    }

    /// Connects to a relay, through the proxy that the environment names for it, if any.
    pub(super) async fn reach(&self, to: &RelayUrl) -> io::Result<TcpStream> {
        // The scheme selects the proxy, but iroh's CONNECT requests have only a host and a port.
        let to = self.relays.at(to).map_or(to, |relay| &relay.url);
        let route = self.relays.outbound().proxies().route(to);
        let Some(proxy) = route.map_err(io::Error::other)? else {
            return self.dial(to).await;
        };
        let mut stream = self.dial(proxy.address()).await.map_err(|error| {
            io::Error::other(proxy.error(format!("cannot be reached: {error}")))
        })?;
        let opened = proxy.tunnel(&mut stream, to).await;
        opened.map_err(io::Error::other)?;
        Ok(stream)
    }

    /// Starts TLS on a connection to a relay, trusting the same authorities as iroh.
    pub(super) async fn secure(
        &self,
        relay: &RelayUrl,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let config = self
            .links
            .endpoint()
            .map(|endpoint| endpoint.tls_config().clone());
        let tls = TlsConnector::from(Arc::new(config.ok_or(io::ErrorKind::NotConnected)?));
        let host = relay.host_str().unwrap_or_default();
        let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned());
        tls.connect(name.map_err(io::Error::other)?, stream).await
    }

    /// Connects to a server, staggering the attempts across its addresses. The error is `NotFound`
    /// if its name cannot be resolved.
    async fn dial(&self, to: &RelayUrl) -> io::Result<TcpStream> {
        let port = port(to);
        let found = self.names.resolve_host_all(to, DNS_TIMEOUT);
        let mut found = pin!(found.take(MAX_ADDRESSES).enumerate());
        let mut attempts = FuturesUnordered::new();
        let mut failure = io::Error::from(io::ErrorKind::NotFound);
        let mut is_resolved = false;
        loop {
            tokio::select! {
                next = found.next(), if !is_resolved => match next {
                    Some((number, Ok(address))) => attempts.push(async move {
                        tokio::time::sleep(ATTEMPT_STAGGER * number as u32).await;
                        timeout(CONNECT_TIMEOUT, TcpStream::connect((address, port))).await?
                    }),
                    Some((_, Err(error))) => failure = io::Error::new(io::ErrorKind::NotFound, error),
                    None => is_resolved = true,
                },
                Some(outcome) = attempts.next() => match outcome {
                    Ok(stream) => {
                        stream.set_nodelay(true)?;
                        return Ok(stream);
                    }
                    Err(error) => failure = error,
                },
                else => return Err(failure),
            }
        }
    }
}
