//! Relay selection, tokens and failover.
//!
//! A node is reached through its home relay, the nearest configured one. iroh reselects it only
//! every half minute, so this module forces a selection among the live relays when the home relay
//! dies. The node cannot tell peers its new relay, so they try all their relays (`Everywhere`).
//!
//! `known` holds relay state, `health` connects and checks health, `problem` explains failures, and
//! `ticket` renews tickets. `gate` is a proxy that keeps a dead relay from blocking the others, and
//! `request` parses iroh's requests to it.

mod gate;
mod health;
mod known;
mod problem;
mod request;
mod ticket;

pub(crate) use gate::Gate;
pub use known::Relays;

pub(super) use known::port;

use {
    super::{
        PeerPath,
        links::{LinkEvent, Links},
    },
    crate::{transport::address_book::found, util::PeerId},
    core::time::Duration,
    futures::{future::join_all, stream::BoxStream},
    health::HealthChecker,
    iroh::{
        EndpointAddr, RelayConfig, RelayMap, RelayMode, RelayUrl, Watcher,
        address_lookup::{AddressLookup, Error, Item},
        endpoint::RelayStatus,
    },
    problem::Problem,
    std::sync::Arc,
    ticket::RenewalError,
    tokio::sync::broadcast,
};

/// Time for iroh to reconnect to its home relay before failover starts.
const FAILOVER_DELAY: Duration = Duration::from_millis(500);
/// Initial and maximum interval between failover attempts.
const FAILOVER_INTERVAL_MIN: Duration = Duration::from_secs(2);
const FAILOVER_INTERVAL_MAX: Duration = Duration::from_secs(20);
/// Maximum number of relays that are tried when dialling a peer.
const MAX_LOOKUP_RELAYS: usize = 8;

pub enum ShowError {
    NoRelays,
    Refused { relay: RelayUrl, why: String },
    Unsupported { relay: RelayUrl },
}

impl Relays {
    /// Creates the relay proxy, which keeps a dead relay from blocking the others.
    pub async fn gate(&self) -> Option<Gate> {
        if self.all().is_empty() {
            return None;
        }
        let bound = Gate::bind().await;
        bound
            .inspect_err(|error| warn!(%error, "cannot start the loopback relay proxy"))
            .ok()
    }

    /// Sends a new token to all custom relays. Unreachable relays get it when they recover.
    pub async fn show(&self, links: &Links, text: &str) -> Result<(), ShowError> {
        let custom = |relay: &&known::Relay| relay.config().auth_token.is_some();
        let custom: Vec<_> = self.all().iter().filter(custom).collect();
        let endpoint = links.endpoint().filter(|_| !custom.is_empty());
        let (Some(endpoint), Some(checker)) = (endpoint, HealthChecker::new(self, links)) else {
            return Err(ShowError::NoRelays);
        };
        let shown = custom
            .iter()
            .map(|relay| ticket::show(&checker, &relay.url, text));
        let answers = join_all(shown).await;
        let mut outcome = Ok(());
        for (relay, answer) in custom.into_iter().zip(answers) {
            let url = relay.url.clone();
            let is_known = match answer {
                Ok(()) => true,
                Err(RenewalError::Silent(error)) => {
                    debug!(relay = %url, %error, "will resend the token later");
                    false
                }
                Err(RenewalError::Unsupported) => {
                    outcome = outcome.and(Err(ShowError::Unsupported { relay: url }));
                    true
                }
                Err(RenewalError::Refused(why)) => {
                    outcome = outcome.and(Err(ShowError::Refused { relay: url, why }));
                    continue;
                }
            };
            self.set_token(relay, text, &endpoint, is_known).await;
            if is_known {
                checker.clear_refusal(relay);
            }
        }
        outcome
    }
}

/// An address lookup that makes iroh try all of this node's relays when it dials a peer.
#[derive(Debug)]
pub(crate) struct Everywhere(RelayMap);

/// Returns the relays to try when dialling a peer. These are the custom relays, which can
/// be told from public ones because only they are configured with an auth token.
pub(super) fn everywhere(relays: &RelayMap) -> impl Iterator<Item = RelayUrl> {
    let custom = relays.relays::<Vec<Arc<RelayConfig>>>().into_iter();
    let custom = custom.filter(|relay| relay.auth_token.is_some());
    custom
        .map(|relay| relay.url.clone())
        .take(MAX_LOOKUP_RELAYS)
}

impl Everywhere {
    /// Returns `None` unless the relays are custom and few enough to try all of them on every dial.
    pub(crate) fn new(mode: &RelayMode) -> Option<Self> {
        match mode {
            RelayMode::Custom(map) if map.len() <= MAX_LOOKUP_RELAYS => Some(Self(map.clone())),
            _ => None,
        }
    }
}

impl AddressLookup for Everywhere {
    fn resolve(&self, id: PeerId) -> Option<BoxStream<'static, Result<Item, Error>>> {
        let relays = self.0.urls::<Vec<RelayUrl>>();
        let address = relays
            .into_iter()
            .fold(EndpointAddr::new(id), EndpointAddr::with_relay_url);
        (!address.is_empty()).then(|| found(address, "mosaik-relays"))
    }
}

/// Runs the relay proxy and home relay failover until the network closes.
pub async fn watch(links: Links, relays: Relays, gate: Option<Gate>) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let mut status = endpoint.home_relay_status();
    drop(endpoint);
    let Some(checker) = HealthChecker::new(&relays, &links) else {
        return;
    };
    if let Some(gate) = gate {
        relays.tasks().spawn(gate.open(checker.clone()));
    }
    let has_others = relays.all().len() > 1;
    let mut changes = relays.changes();
    let mut events = links.events();
    let mut examining = None;
    let mut wait = FAILOVER_DELAY;
    let mut was_down = false;
    loop {
        let home = status.get().into_iter().next();
        if let Some(home) = &home {
            record_admission(&checker, home);
        }
        let is_dead = home.as_ref().is_some_and(|home| relays.is_dead(home.url()));
        let is_down = is_dead || home.as_ref().is_some_and(|home| !home.is_connected());
        if was_down && !is_down && home.is_some() {
            // The relay is back, so retry the peers that were unreachable without it.
            links.try_again();
        }
        was_down = is_down;
        if home.is_some() && !is_down {
            examining = None;
        } else {
            examining.get_or_insert_with(|| {
                links.tasks().spawn_owned(problem::examine(checker.clone()))
            });
        }
        tokio::select! {
            changed = status.updated() => {
                if changed.is_err() {
                    return;
                }
                if status.get().iter().any(RelayStatus::is_connected) {
                    wait = FAILOVER_DELAY;
                }
            }
            _ = changes.changed() => {
                let Some(endpoint) = links.endpoint() else {
                    return;
                };
                for peer in links.connected() {
                    links.close_unroutable(&peer, |path| {
                        matches!(path, PeerPath::Relay(relay) if relays.is_dead(relay))
                    });
                }
                relays.leave_out_dead(&endpoint).await;
            }
            // The home relay is disconnected, so make iroh select a relay again. Skip this once
            // the relay is marked dead, because `leave_out_dead` above then removes it from iroh.
            () = tokio::time::sleep(wait), if is_down && !is_dead && has_others => {
                wait = (wait * 2).clamp(FAILOVER_INTERVAL_MIN, FAILOVER_INTERVAL_MAX);
                reselect_home(&links).await;
            }
            event = events.recv() => match event {
                // Check the home relay, because its failure may be why the link was lost.
                Ok(LinkEvent::Lost(_)) => {
                    if let Some(home) = home.filter(|_| !is_down && has_others) {
                        checker.check(home.url()).await;
                    }
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            },
        }
    }
}

/// Records whether the home relay admits this node. iroh forgets a refusal whenever it retries.
fn record_admission(checker: &HealthChecker, home: &RelayStatus) {
    let Some(relay) = checker.relays().at(home.url()) else {
        return;
    };
    if let Some(why) = home.auth_denied_reason() {
        problem::record(relay, &Problem::refused(&relay.url, why));
        checker.refused(&relay.url);
    } else if home.is_connected() && !relay.is_dead() {
        relay.set_problem(None);
    }
}

/// Makes iroh probe its relays now and select the nearest one that responds.
pub(super) async fn reselect_home(links: &Links) {
    let relays: Vec<Arc<RelayConfig>> = links.relays().relays();
    // Any update to the relay map, even a no-op, makes iroh measure again.
    if let (Some(endpoint), Some(config)) = (links.endpoint(), relays.first()) {
        debug!("looking for the nearest relay");
        endpoint
            .insert_relay(config.url.clone(), Arc::clone(config))
            .await;
    }
}
