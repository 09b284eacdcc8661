//! [`Relays`]: the configured relays and their state.

use {
    super::problem::Problem,
    crate::transport::{outbound::Outbound, tasks::Tasks},
    iroh::{Endpoint, RelayConfig, RelayMap, RelayMode, RelayUrl},
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::sync::watch,
};

/// The relays of a node. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Relays {
    all: Arc<Vec<Relay>>,
    /// The relays in use. iroh shares this map.
    used: RelayMap,
    /// Incremented when a relay dies or recovers.
    changes: watch::Sender<u64>,
    /// The tasks of the local relay proxy. They must outlive iroh, which disconnects through it.
    tasks: Tasks,
    outbound: Outbound,
}

#[derive(Debug)]
pub(super) struct Relay {
    pub(super) url: RelayUrl,
    /// The configuration passed to iroh when it starts using this relay.
    config: Mutex<Arc<RelayConfig>>,
    is_dead: watch::Sender<bool>,
    /// The relay access token, if it was replaced after startup. iroh sends only the original
    /// token, so mosaik must send this one to the relay itself.
    ticket: Mutex<Option<Ticket>>,
    /// Why the node could not use this relay when it last tried.
    problem: Mutex<Option<Problem>>,
}

#[derive(Clone, Debug)]
struct Ticket {
    text: Arc<str>,
    /// Whether the relay has the ticket. Relays lose tickets when they restart.
    is_known: bool,
}

impl Relays {
    pub fn new(mode: &RelayMode, outbound: Outbound) -> Self {
        let used = mode.relay_map();
        let all: Vec<Arc<RelayConfig>> = used.relays();
        let all = all.into_iter().map(|config| Relay {
            url: config.url.clone(),
            config: Mutex::new(config),
            is_dead: watch::Sender::new(false),
            ticket: Mutex::default(),
            problem: Mutex::default(),
        });
        Self {
            all: Arc::new(all.collect()),
            used,
            changes: watch::Sender::new(0),
            tasks: Tasks::default(),
            outbound,
        }
    }

    /// Stops the proxy. Call this after closing the endpoint.
    pub async fn close(&self) {
        self.tasks.cancel();
        self.tasks.wait().await;
    }

    pub(super) const fn tasks(&self) -> &Tasks {
        &self.tasks
    }

    pub(crate) const fn outbound(&self) -> &Outbound {
        &self.outbound
    }

    /// Returns the relays that the node could not use when it last tried, with the reasons.
    pub fn problems(&self) -> impl Iterator<Item = (&RelayUrl, Problem)> {
        let all = self.all.iter();
        all.filter_map(|relay| Some((&relay.url, relay.problem()?)))
    }

    pub(super) fn all(&self) -> &[Relay] {
        &self.all
    }

    /// Returns the relays that iroh currently uses.
    pub const fn used(&self) -> &RelayMap {
        &self.used
    }

    pub fn is_dead(&self, url: &RelayUrl) -> bool {
        let mut all = self.all.iter();
        all.any(|relay| relay.url == *url && relay.is_dead())
    }

    pub(super) fn at(&self, url: &RelayUrl) -> Option<&Relay> {
        let host_and_port = |url: &RelayUrl| (url.host_str().map(str::to_owned), port(url));
        self.all
            .iter()
            .find(|relay| host_and_port(&relay.url) == host_and_port(url))
    }

    /// Returns a receiver that is notified when a relay dies or recovers.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Marks a relay as dead or alive, and returns whether its state changed.
    pub(super) fn set_dead(&self, relay: &Relay, is_dead: bool) -> bool {
        let is_new = relay
            .is_dead
            .send_if_modified(|was| core::mem::replace(was, is_dead) != is_dead);
        if is_new {
            self.changes.send_modify(|count| *count += 1);
        }
        is_new
    }

    /// Restricts iroh to the live relays. Changes nothing if all are dead.
    pub(super) async fn leave_out_dead(&self, endpoint: &Endpoint) {
        let (unused, used): (Vec<_>, Vec<_>) = self.all.iter().partition(|relay| relay.is_dead());
        if used.is_empty() {
            return;
        }
        // Add before removing, so that iroh always has a relay.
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

    pub(super) fn problem(&self) -> Option<Problem> {
        self.problem.lock().clone()
    }

    /// Replaces the relay's problem, and returns the previous one.
    pub(super) fn set_problem(&self, problem: Option<Problem>) -> Option<Problem> {
        core::mem::replace(&mut self.problem.lock(), problem)
    }

    /// Waits until the relay is dead if `is_dead` is true, or until it is alive otherwise.
    pub(super) async fn until(&self, is_dead: bool) {
        // Cannot fail: `self` owns the sender.
        let _ = self
            .is_dead
            .subscribe()
            .wait_for(|now| *now == is_dead)
            .await;
    }

    /// Returns this node's access ticket if it must be sent to the relay before iroh connects.
    pub(super) fn unknown_ticket(&self) -> Option<Arc<str>> {
        let ticket = self.ticket.lock();
        let unknown = ticket.as_ref().filter(|ticket| !ticket.is_known);
        unknown.map(|ticket| Arc::clone(&ticket.text))
    }

    /// Records that the relay has received the ticket.
    pub(super) fn mark_ticket_known(&self, text: &str) {
        let mut ticket = self.ticket.lock();
        if let Some(ticket) = ticket.as_mut().filter(|ticket| *ticket.text == *text) {
            ticket.is_known = true;
        }
    }

    /// Marks the ticket for resending after a disconnect, since the relay may have restarted.
    pub(super) fn mark_ticket_unknown(&self) {
        if let Some(ticket) = self.ticket.lock().as_mut() {
            ticket.is_known = false;
        }
    }
}

pub(in crate::transport) fn port(url: &RelayUrl) -> u16 {
    url.port_or_known_default().unwrap_or(443)
}
