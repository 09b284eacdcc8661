//! Relays: which are used, what they are shown, and what happens when one dies.
//!
//! A node is reached through its home relay, the nearest of those that it is configured with. The
//! transport notices by itself that another one is nearer, but looks only every half minute. Here it is
//! made to look at once when the home relay dies, and only among those that are alive. Others find the node
//! at its next relay because they try all relays that they know themselves ([`Everywhere`]): nobody could
//! tell them while the path to them is gone.
//!
//! The parts: `known` is what is known of each relay, `scout` connects to them and finds out which are of
//! use, `gate` is the transport's way to them and keeps one that has ended from holding up the others,
//! `request` is what the transport asks there, and `ticket` shows them new tickets.

mod gate;
mod known;
mod request;
mod scout;
mod ticket;

pub(crate) use {gate::Gate, known::Relays};

use {
    super::{
        PeerPath,
        links::{LinkEvent, Links},
    },
    crate::util::PeerId,
    core::time::Duration,
    futures::{
        StreamExt,
        future::join_all,
        stream::{self, BoxStream},
    },
    iroh::{
        EndpointAddr, RelayConfig, RelayMap, RelayMode, RelayUrl, Watcher,
        address_lookup::{AddressLookup, EndpointInfo, Error, Item},
        endpoint::RelayStatus,
    },
    scout::Scout,
    std::sync::Arc,
    ticket::NotTaken,
    tokio::sync::broadcast,
};

/// The transport may connect to its home relay again before another one is looked for.
const PATIENCE: Duration = Duration::from_millis(500);
/// How long to wait between two looks for another one: at first, and at most.
const LOOK_MIN: Duration = Duration::from_secs(2);
const LOOK_MAX: Duration = Duration::from_secs(20);
/// More relays than this are not tried for every peer.
const EVERYWHERE: usize = 8;

/// Why [`Relays::show`] failed.
pub(crate) enum ShowError {
    NoRelays,
    Refused { relay: RelayUrl, why: String },
    Unsupported { relay: RelayUrl },
}

impl Relays {
    /// The way to them. Without it, one that ends may hold up the others.
    pub(crate) async fn gate(&self) -> Option<Gate> {
        if self.all().is_empty() {
            return None;
        }
        let bound = Gate::bind().await;
        bound
            .inspect_err(
                |error| tracing::warn!(%error, "relays are used without a port on loopback"),
            )
            .ok()
    }

    /// Shows another token to all relays that the program has named. Those that cannot be reached are shown it
    /// when they can.
    pub(crate) async fn show(&self, links: &Links, text: &str) -> Result<(), ShowError> {
        let named = |relay: &&known::Relay| relay.config().auth_token.is_some();
        let named: Vec<_> = self.all().iter().filter(named).collect();
        let endpoint = links.endpoint().filter(|_| !named.is_empty());
        let (Some(endpoint), Some(scout)) = (endpoint, Scout::new(self, links)) else {
            return Err(ShowError::NoRelays);
        };
        let shown = named
            .iter()
            .map(|relay| ticket::show(&scout, &relay.url, text));
        let answers = join_all(shown).await;
        let mut outcome = Ok(());
        for (relay, answer) in named.into_iter().zip(answers) {
            let url = relay.url.clone();
            let is_known = match answer {
                Ok(()) => true,
                Err(NotTaken::Silent(error)) => {
                    tracing::debug!(relay = %url, %error, "it is shown the token later");
                    false
                }
                Err(NotTaken::Unsupported) => {
                    outcome = outcome.and(Err(ShowError::Unsupported { relay: url }));
                    true
                }
                Err(NotTaken::Refused(why)) => {
                    outcome = outcome.and(Err(ShowError::Refused { relay: url, why }));
                    continue;
                }
            };
            self.set_token(relay, text, &endpoint, is_known).await;
            if is_known {
                scout.forgiven(relay);
            }
        }
        outcome
    }
}

/// Looks for peers at all relays that this node uses itself, wherever they said they are.
#[derive(Debug)]
pub(crate) struct Everywhere(RelayMap);

/// The relays at which peers are looked for. Only those that the program names are shown anything.
pub(super) fn everywhere(relays: &RelayMap) -> impl Iterator<Item = RelayUrl> {
    let named = relays.relays::<Vec<Arc<RelayConfig>>>().into_iter();
    let named = named.filter(|relay| relay.auth_token.is_some());
    named.map(|relay| relay.url.clone()).take(EVERYWHERE)
}

impl Everywhere {
    /// `None` where that would be too much to ask of the relays.
    pub(crate) fn new(mode: &RelayMode) -> Option<Self> {
        match mode {
            RelayMode::Custom(map) if map.len() <= EVERYWHERE => Some(Self(map.clone())),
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
        if address.is_empty() {
            return None;
        }
        let item = Item::new(EndpointInfo::from(address), "mosaik-relays", None);
        Some(stream::iter([Ok(item)]).boxed())
    }
}

/// Serves the way to the relays, and finds another home relay when the present one dies, until the network
/// closes.
pub(crate) async fn watch(links: Links, relays: Relays, gate: Option<Gate>) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let mut status = endpoint.home_relay_status();
    drop(endpoint);
    let Some(scout) = Scout::new(&relays, &links) else {
        return;
    };
    if let Some(gate) = gate {
        relays.tasks().spawn(gate.open(scout.clone()));
    }
    let has_others = relays.all().len() > 1;
    let mut changes = relays.changes();
    let mut events = links.events();
    let mut refused = None;
    let mut wait = PATIENCE;
    let mut was_down = false;
    loop {
        let home = status.get().into_iter().next();
        if let Some(relay) = refusal(home.as_ref(), &mut refused) {
            scout.refused(&relay);
        }
        let is_dead = home.as_ref().is_some_and(|home| relays.is_dead(home.url()));
        let is_down = is_dead || home.as_ref().is_some_and(|home| !home.is_connected());
        if was_down && !is_down && home.is_some() {
            // Perhaps nothing could be reached until now.
            links.try_again();
        }
        was_down = is_down;
        tokio::select! {
            changed = status.updated() => {
                if changed.is_err() {
                    return;
                }
                if status.get().iter().any(RelayStatus::is_connected) {
                    wait = PATIENCE;
                }
            }
            // The sender is here.
            _ = changes.changed() => {
                let Some(endpoint) = links.endpoint() else {
                    return;
                };
                for peer in links.connected() {
                    links.end_astray(&peer, |way| {
                        matches!(way, PeerPath::Relay(relay) if relays.is_dead(relay))
                    });
                }
                relays.leave_out_dead(&endpoint).await;
            }
            // While it is dead, the transport looks whenever another one dies or lives.
            () = tokio::time::sleep(wait), if is_down && !is_dead && has_others => {
                wait = (wait * 2).clamp(LOOK_MIN, LOOK_MAX);
                look_again(&links).await;
            }
            event = events.recv() => match event {
                // The peer has gone, or the relay that led to it.
                Ok(LinkEvent::Lost(_)) => {
                    if let Some(home) = home.filter(|_| !is_down && has_others) {
                        scout.check(home.url()).await;
                    }
                }
                Ok(_) | Err(broadcast::error::RecvError::Lagged(_)) => {}
                Err(broadcast::error::RecvError::Closed) => return,
            },
        }
    }
}

/// The home relay, if it refuses this node now. It goes on refusing until somebody does something.
fn refusal(home: Option<&RelayStatus>, told: &mut Option<String>) -> Option<RelayUrl> {
    let home = home?;
    let (relay, why) = (home.url(), home.auth_denied_reason()?);
    if told.as_deref() != Some(why) {
        tracing::warn!(%relay, %why, "the relay refuses this node");
        *told = Some(why.to_owned());
    }
    Some(relay.clone())
}

/// Makes the transport measure its relays now, and choose the nearest of those that answer.
pub(super) async fn look_again(links: &Links) {
    let relays: Vec<Arc<RelayConfig>> = links.relays().relays();
    // It looks whenever the relays change, be it to what they were.
    if let (Some(endpoint), Some(config)) = (links.endpoint(), relays.first()) {
        tracing::debug!("looking for the nearest relay");
        endpoint
            .insert_relay(config.url.clone(), Arc::clone(config))
            .await;
    }
}
