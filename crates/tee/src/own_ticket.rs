//! Issues and renews the local node's ticket, on any platform.

use {
    chrono::{DateTime, TimeDelta, Utc},
    core::time::Duration,
    futures::{FutureExt, future::ok},
    mosaik_attest::{
        KeyOrigin, Platform, Refusal, Statement,
        tsm::{self, Reader, Source},
    },
    mosaik_node::{Network, renewal::Renewal},
    mosaik_peers::{
        discovery::Discovery,
        peer::{Ticket, TicketClass},
        tickets::Expiration,
        util::BlockingCalls,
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

pub(super) mod sealed {
    pub trait Sealed {}
    impl Sealed for mosaik_node::Network {}
}

/// Defines the common methods of a platform's operations, which hold an [`Issuer`] in this field.
macro_rules! settings {
    ($platform:expr, $($field:ident).+) => {
        /// Sets where evidence comes from: for example, a non-default directory of the kernel's
        /// interface ([`Reader::at`](crate::tsm::Reader::at)), or a simulated device.
        #[must_use]
        pub fn with_source(mut self, source: impl mosaik_attest::tsm::Source) -> Self {
            self.$($field).+.source = std::sync::Arc::new(source);
            self
        }

        /// Declares in tickets that the key which the program gave to the node was generated after
        /// startup and never disclosed. A node that has neither a given key nor a data directory
        /// generates its own, and declares so without this call.
        #[must_use]
        pub const fn key_was_generated(mut self) -> Self {
            self.$($field).+.key_origin = mosaik_attest::KeyOrigin::Generated;
            self
        }

        /// Sets the ticket lifetime. Defaults to 24 hours.
        #[must_use]
        pub const fn with_lifetime(mut self, lifetime: chrono::TimeDelta) -> Self {
            self.$($field).+.lifetime = lifetime;
            self
        }

        /// Returns whether this is a guest of this platform, without generating evidence.
        pub fn available(&self) -> bool {
            self.$($field).+.source_of($platform).is_ok()
        }
    };
}
pub(super) use settings;

impl Issuer {
    pub(super) fn of(network: &Network) -> Self {
        let key_origin = if network.has_ephemeral_key() {
            KeyOrigin::Generated
        } else {
            KeyOrigin::Provided
        };
        Self {
            source: Arc::new(Reader::system()),
            key_origin,
            lifetime: LIFETIME,
        }
    }

    pub(super) fn source_of(&self, platform: Platform) -> Result<&dyn Source, tsm::Error> {
        match self.source.platform()? {
            found if found == platform => Ok(&*self.source),
            other => Err(tsm::Error::OtherPlatform(other)),
        }
    }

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
    network.discovery().tasks().spawn(keep_alive(renewal));
}

/// Keeps a value alive for as long as a task.
pub(super) async fn keep_alive(_value: impl Send) {
    core::future::pending::<()>().await;
}

/// Like [`install`], for a function that blocks while it generates evidence.
pub(super) fn install_blocking<E: ToString>(
    network: &Network,
    first: Issued,
    issue: impl Fn() -> Result<Issued, E> + Clone + Send + 'static,
) {
    let calls = BlockingCalls::new(QUOTE_TIMEOUT);
    install(network, Some(first), QUOTE_TIMEOUT, move || {
        let (issue, calls) = (issue.clone(), calls.clone());
        async move {
            let next = calls.run(move || issue().map_err(|why| why.to_string()));
            next.await.map_err(|error| error.to_string())?
        }
    });
}

pub(super) fn issued(
    class: TicketClass,
    platform: Platform,
    statement: Statement,
    evidence: Vec<u8>,
) -> Result<Issued, Refusal> {
    let until = Expiration::At(*statement.expires());
    let ticket = mosaik_attest::Ticket::new(platform, statement, evidence)?;
    Ok((Ticket::new(class, ticket.encode().into()), until))
}
