//! [`Scout`]: connects to relays, and finds out which of them are of use.

use {
    super::{
        known::{Relay, Relays, port},
        ticket,
    },
    crate::{
        transport::{links::Links, tasks::Tasks},
        util::Backoff,
    },
    core::{pin::pin, time::Duration},
    futures::{StreamExt, stream::FuturesUnordered},
    iroh::{RelayUrl, dns::DnsResolver},
    std::io,
    tokio::{net::TcpStream, time::timeout},
};

/// For a name to be looked up.
const LOOKUP: Duration = Duration::from_secs(3);
/// Addresses of one relay that are tried, and how long each has before the next is tried as well.
const ADDRESSES: usize = 8;
const HEAD_START: Duration = Duration::from_millis(250);
/// A relay that accepts no connection for so long is taken for dead.
const ANSWERS: Duration = Duration::from_millis(1_500);
/// Between two looks whether a dead relay accepts connections: at first, and at most.
const LOOK_MIN: Duration = Duration::from_millis(500);
const LOOK_MAX: Duration = Duration::from_secs(8);
/// After so long, a relay that has refused the node is tried again.
const REFUSED: Duration = Duration::from_mins(10);

/// Knows the way to relays. Cheap to clone.
#[derive(Clone)]
pub(super) struct Scout {
    relays: Relays,
    links: Links,
    names: DnsResolver,
}

impl Scout {
    /// `None` if the network is closed.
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

    /// Connects to a relay as soon as it is of use, and shows it what the transport does not.
    pub(super) async fn reach_in_time(&self, to: &RelayUrl, known: Option<&Relay>) -> TcpStream {
        loop {
            let Some(relay) = known else {
                match self.reach(to).await {
                    Ok(stream) => return stream,
                    Err(_) => tokio::time::sleep(LOOK_MIN).await,
                }
                continue;
            };
            relay.until(false).await;
            if let Some(text) = relay.unknown_ticket() {
                match ticket::show(self, &relay.url, &text).await {
                    Ok(()) | Err(ticket::NotTaken::Unsupported) => relay.knows_ticket(&text),
                    // The transport hears what is wrong when it connects.
                    Err(why) => tracing::debug!(relay = %relay.url, %why, "no ticket was taken"),
                }
            }
            match self.reach(to).await {
                Ok(stream) => return stream,
                Err(_) => self.lost(relay),
            }
        }
    }

    /// Finds out whether a relay has gone without a word.
    pub(super) async fn check(&self, url: &RelayUrl) {
        if let Some(relay) = self.relays.at(url)
            && self.reach(&relay.url).await.is_err()
        {
            self.lost(relay);
        }
    }

    /// Notes that a relay accepts no connections, until it does.
    pub(super) fn lost(&self, relay: &Relay) {
        if !self.relays.set_dead(relay, true) {
            return;
        }
        relay.forgets_ticket();
        tracing::info!(relay = %relay.url, "the relay accepts no connections");
        let (scout, url) = (self.clone(), relay.url.clone());
        self.tasks().spawn(async move {
            let mut chances = scout.links.chances();
            let mut changes = scout.relays.changes();
            let mut wait = Backoff::new(LOOK_MIN, LOOK_MAX);
            loop {
                // Those that tell of changes are here.
                tokio::select! {
                    () = tokio::time::sleep(wait.delay()) => wait.double(),
                    _ = chances.changed() => wait.reset(),
                    // This one may be needed more.
                    _ = changes.changed() => wait.reset(),
                }
                if scout.reach(&url).await.is_ok() {
                    break;
                }
            }
            tracing::info!(relay = %url, "the relay accepts connections again");
            scout.back(&url);
        });
    }

    /// Notes that a relay refuses the node. Others are used for some time, as long as there is one.
    pub(super) fn refused(&self, url: &RelayUrl) {
        let Some(relay) = self.relays.at(url) else {
            return;
        };
        let all = self.relays.all().iter();
        let mut others = all.filter(|other| other.url != relay.url);
        if others.all(Relay::is_dead) || !self.relays.set_dead(relay, true) {
            return;
        }
        let (scout, url) = (self.clone(), relay.url.clone());
        self.tasks().spawn(async move {
            let mut changes = scout.relays.changes();
            let is_needed = async {
                while !scout.relays.all().iter().all(Relay::is_dead) {
                    // The sender is here.
                    let _ = changes.changed().await;
                }
            };
            // Whichever comes first.
            let _ = timeout(REFUSED, is_needed).await;
            scout.back(&url);
        });
    }

    /// Notes that a relay has another token of the node, and may not refuse it any more.
    pub(super) fn forgiven(&self, relay: &Relay) {
        self.relays.set_dead(relay, false);
    }

    fn back(&self, url: &RelayUrl) {
        if let Some(relay) = self.relays.at(url) {
            self.relays.set_dead(relay, false);
        }
    }

    /// Tries the addresses of a relay, the later ones a little later.
    pub(super) async fn reach(&self, to: &RelayUrl) -> io::Result<TcpStream> {
        let port = port(to);
        let found = self.names.resolve_host_all(to, LOOKUP);
        let mut found = pin!(found.take(ADDRESSES).enumerate());
        let mut attempts = FuturesUnordered::new();
        let mut failure = io::Error::from(io::ErrorKind::NotFound);
        let mut is_over = false;
        loop {
            tokio::select! {
                next = found.next(), if !is_over => match next {
                    Some((number, Ok(address))) => attempts.push(async move {
                        tokio::time::sleep(HEAD_START * number as u32).await;
                        timeout(ANSWERS, TcpStream::connect((address, port))).await?
                    }),
                    Some((_, Err(error))) => failure = io::Error::other(error),
                    None => is_over = true,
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
