//! What all platforms share in issuing and renewing the local node's ticket.

use {
    crate::{
        discovery::Discovery,
        network::Network,
        peer::Ticket,
        tickets::{Expiration, Renewal},
    },
    chrono::{DateTime, TimeDelta, Utc},
    core::time::Duration,
    futures::{FutureExt, future::ok},
    mosaik_attest::{
        KeyOrigin, Statement,
        tsm::{Reader, Source},
    },
    std::sync::Arc,
};

/// Time limit for generating evidence, which normally takes about a second.
pub(super) const QUOTE_TIMEOUT: Duration = Duration::from_secs(20);
const LIFETIME: TimeDelta = TimeDelta::hours(24);

pub(super) type Issued = (Ticket, Expiration);

/// The settings of a node's tickets.
#[derive(Clone)]
pub(super) struct Issuer {
    pub(super) source: Arc<dyn Source>,
    pub(super) key_origin: KeyOrigin,
    pub(super) lifetime: TimeDelta,
}

impl Default for Issuer {
    fn default() -> Self {
        Self {
            source: Arc::new(Reader::system()),
            key_origin: KeyOrigin::Provided,
            lifetime: LIFETIME,
        }
    }
}

impl Issuer {
    /// Returns the statement for a ticket that lasts until `end`, or else for the usual lifetime.
    /// Returns `None` if the ticket would have expired already.
    pub(super) fn statement(
        &self,
        discovery: &Discovery,
        end: Option<DateTime<Utc>>,
    ) -> Option<Statement> {
        let (me, now) = (discovery.me(), Utc::now());
        let end = end.unwrap_or_else(|| now + self.lifetime);
        let (peer, network) = (*me.id().as_bytes(), *me.network_id());
        (end > now)
            .then(|| Statement::new(peer, network, me.started_at(), now, end, self.key_origin))
    }
}

/// Publishes `first`, and keeps a ticket valid until the network closes by calling `issue`, for at
/// most `timeout` each time. Without `first`, the first call is made at once.
pub(super) fn install<T>(
    network: &Network,
    mut first: Option<Issued>,
    timeout: Duration,
    mut issue: impl FnMut() -> T + Send + 'static,
) where
    T: Future<Output = Result<Issued, String>> + Send + 'static,
{
    if let Some((ticket, _)) = &first {
        network.discovery().replace_ticket(ticket.clone());
    }
    let renewal = Renewal::start_with_timeout(network, timeout, move || match first.take() {
        Some(first) => ok(first).left_future(),
        None => issue().right_future(),
    });
    network.discovery().tasks().spawn(async move {
        let _kept = renewal;
        core::future::pending::<()>().await;
    });
}
