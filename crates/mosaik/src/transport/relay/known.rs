//! [`Relays`]: those that a node is configured with, and what is known of them.

use {
    crate::transport::tasks::Tasks,
    iroh::{Endpoint, RelayConfig, RelayMap, RelayMode, RelayUrl},
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::sync::watch,
};

/// The relays of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Relays {
    all: Arc<Vec<Relay>>,
    /// Those that the transport uses now: it has the same map.
    used: RelayMap,
    /// Counts how often one died or came back.
    changes: watch::Sender<u64>,
    /// What keeps the way to them open. The transport says goodbye by that way when all else has ended.
    tasks: Tasks,
}

/// One that the node is configured with.
#[derive(Debug)]
pub(super) struct Relay {
    pub(super) url: RelayUrl,
    /// What the transport is told of it when it begins to use it.
    config: Mutex<Arc<RelayConfig>>,
    is_dead: watch::Sender<bool>,
    /// Whether it has a ticket that the transport does not show: one that was given while the network runs.
    ticket: Mutex<Option<Ticket>>,
}

#[derive(Clone, Debug)]
struct Ticket {
    text: Arc<str>,
    /// A relay forgets what it was shown when it ends.
    is_known: bool,
}

impl Relays {
    pub(crate) fn new(mode: &RelayMode) -> Self {
        let used = mode.relay_map();
        let all: Vec<Arc<RelayConfig>> = used.relays();
        let all = all.into_iter().map(|config| Relay {
            url: config.url.clone(),
            config: Mutex::new(config),
            is_dead: watch::Sender::new(false),
            ticket: Mutex::default(),
        });
        Self {
            all: Arc::new(all.collect()),
            used,
            changes: watch::Sender::new(0),
            tasks: Tasks::default(),
        }
    }

    /// Closes the way to them, once the transport has closed.
    pub(crate) async fn close(&self) {
        self.tasks.cancel();
        self.tasks.wait().await;
    }

    pub(super) const fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    /// All that the node is configured with.
    pub(super) fn all(&self) -> &[Relay] {
        &self.all
    }

    /// Those that the transport uses now.
    pub(crate) const fn used(&self) -> &RelayMap {
        &self.used
    }

    /// Whether a relay is known to be of no use now.
    pub(crate) fn is_dead(&self, url: &RelayUrl) -> bool {
        let mut all = self.all.iter();
        all.any(|relay| relay.url == *url && relay.is_dead())
    }

    /// The relay that is where a URL leads, if the node is configured with it.
    pub(super) fn at(&self, url: &RelayUrl) -> Option<&Relay> {
        let place = |url: &RelayUrl| (url.host_str().map(str::to_owned), port(url));
        self.all
            .iter()
            .find(|relay| place(&relay.url) == place(url))
    }

    /// Changes when a relay dies or comes back.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Notes whether a relay is of use. Answers whether that is new.
    pub(super) fn set_dead(&self, relay: &Relay, is_dead: bool) -> bool {
        let is_new = relay.is_dead.send_if_modified(|was| {
            let is_new = *was != is_dead;
            *was = is_dead;
            is_new
        });
        if is_new {
            self.changes.send_modify(|count| *count += 1);
        }
        is_new
    }

    /// Makes the transport use those that are alive. If none is, it keeps those that it has.
    pub(super) async fn leave_out_dead(&self, endpoint: &Endpoint) {
        let (unused, used): (Vec<_>, Vec<_>) = self.all.iter().partition(|relay| relay.is_dead());
        if used.is_empty() {
            return;
        }
        // In this order it always has one.
        for relay in used {
            if !self.used.contains(&relay.url) {
                endpoint
                    .insert_relay(relay.url.clone(), relay.config())
                    .await;
            }
        }
        for relay in unused {
            if self.used.contains(&relay.url) {
                endpoint.remove_relay(&relay.url).await;
            }
        }
    }

    /// Gives a relay another token from now on.
    pub(super) async fn set_token(
        &self,
        relay: &Relay,
        token: &str,
        endpoint: &Endpoint,
        is_known: bool,
    ) {
        let config = Arc::new(RelayConfig::clone(&relay.config()).with_auth_token(token));
        *relay.config.lock() = Arc::clone(&config);
        *relay.ticket.lock() = Some(Ticket {
            text: token.into(),
            is_known,
        });
        if self.used.contains(&relay.url) {
            endpoint.insert_relay(relay.url.clone(), config).await;
        }
    }
}

impl Relay {
    pub(super) fn config(&self) -> Arc<RelayConfig> {
        Arc::clone(&self.config.lock())
    }

    pub(super) fn is_dead(&self) -> bool {
        *self.is_dead.borrow()
    }

    /// Resolves when it is dead, or no longer.
    pub(super) async fn until(&self, is_dead: bool) {
        // The sender is here.
        let _ = self
            .is_dead
            .subscribe()
            .wait_for(|now| *now == is_dead)
            .await;
    }

    /// The ticket that it has yet to be shown before the transport connects.
    pub(super) fn unknown_ticket(&self) -> Option<Arc<str>> {
        let ticket = self.ticket.lock();
        let unknown = ticket.as_ref().filter(|ticket| !ticket.is_known);
        unknown.map(|ticket| Arc::clone(&ticket.text))
    }

    /// Notes that it was shown a ticket.
    pub(super) fn knows_ticket(&self, text: &str) {
        let mut ticket = self.ticket.lock();
        if let Some(ticket) = ticket.as_mut().filter(|ticket| *ticket.text == *text) {
            ticket.is_known = true;
        }
    }

    /// Notes that it has ended a connection, and perhaps itself.
    pub(super) fn forgets_ticket(&self) {
        if let Some(ticket) = self.ticket.lock().as_mut() {
            ticket.is_known = false;
        }
    }
}

pub(super) fn port(url: &RelayUrl) -> u16 {
    url.port_or_known_default().unwrap_or(443)
}
