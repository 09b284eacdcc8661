//! [`Challenged`]: requires a fresh attestation on every connection.
//!
//! Peers are admitted by key, so one unattested connection makes its peer inadmissible.
//! A key thief could use that to lock the real guest out. Therefore, once a peer has an
//! attested connection, its new connections are paused until they are attested too, and are
//! closed if that fails.

use {
    super::{Secret, channel, exchange, secret},
    crate::{
        Attests, Machine,
        tdx::{Claims, Tdx},
    },
    bytes::Bytes,
    chrono::Utc,
    core::mem,
    mosaik_attest::Refusal,
    mosaik_peers::{
        peer::{PeerEntry, TicketClass},
        tickets::{Changes, Denial, Expiration, InvalidTicket, TicketValidator},
        transport::{
            close::NotAllowed,
            links::{Hold, LinkUse, Links, Watcher},
        },
        util::{PeerId, impl_debug},
    },
    mosaik_primitives::UniqueId,
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        sync::{Arc, Weak},
        time::{Duration, Instant},
    },
};

/// Retry delay after a missing or invalid response.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// How often to check whether the collateral (Intel's data for verifying quotes) changed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between warnings that a peer's key may be stolen.
const WARN_INTERVAL: Duration = Duration::from_mins(1);
/// Table size above which disconnected peers are evicted.
const EVICTION_THRESHOLD: usize = 1024;

const UNPROVEN: Denial = Denial::fixed("unproven", "the peer has not attested this connection");
const OTHER_PROCESSOR: Denial = Denial::fixed(
    "other_processor",
    "the peer's ticket and this connection were attested by different processors",
);

/// Wraps a policy to also require a valid attestation on every connection with the peer.
///
/// See [`challenge`](crate::tdx::NetworkTdxOps::challenge).
#[derive(Clone)]
pub struct Challenged(Arc<Inner>);

struct Inner {
    policy: Tdx,
    links: Links,
    /// Lock order: take this lock before the connection table in `links`.
    peers: Mutex<Peers>,
    changes: Changes,
    watcher: Arc<Watcher>,
}

#[derive(Default)]
struct Peers {
    known: HashMap<PeerId, PeerState>,
    /// Set when a peer that may still be admitted is evicted from `known`. A new connection
    /// from any peer that is not in `known` must then trigger revalidation.
    evicted_admitted: bool,
}

#[derive(Default)]
struct PeerState {
    /// Whether the peer may currently be admitted. If so, a new connection from it must trigger
    /// revalidation.
    may_be_admitted: bool,
    /// When the last stolen-key warning was logged.
    warned_at: Option<Instant>,
    connections: HashMap<Secret, Proof>,
}

#[derive(Clone)]
enum Proof {
    Pending,
    Received(Evidence),
    /// The challenge went unanswered at this time.
    Missing(Instant),
}

#[derive(Clone)]
struct Evidence {
    quote: Bytes,
    /// The processor that signed the quote, if the last validation accepted it.
    signer: Option<String>,
}

impl_debug! { Challenged { policy: .0.policy, .. } }

impl Challenged {
    pub(in crate::tdx) fn new(policy: Tdx, links: &Links) -> Self {
        let inner = Arc::new_cyclic(|inner: &Weak<Inner>| {
            let inner = inner.clone();
            Inner {
                // Provided keys are safe here, because a copied key is useless without the guest's
                // quotes.
                policy: policy.allow_provided_keys(),
                links: links.clone(),
                peers: Mutex::default(),
                changes: Changes::new(),
                watcher: Arc::new(move |peer, hold| {
                    if let Some(inner) = inner.upgrade() {
                        inner.connected(peer, hold);
                    }
                }),
            }
        });
        links.watch(&inner.watcher);
        let followed = Arc::downgrade(&inner);
        links.tasks().spawn(watch_collateral(followed));
        Self(inner)
    }
}

/// Triggers revalidation whenever the collateral changes, until the policy is dropped.
async fn watch_collateral(inner: Weak<Inner>) {
    let mut last_version = None;
    while let Some(inner) = inner.upgrade() {
        let version = inner.policy.collateral().version();
        if last_version
            .replace(version)
            .is_some_and(|last| last != version)
        {
            inner.changes.tell();
        }
        drop(inner);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

impl Inner {
    /// Handles a new connection before anything is served on it.
    ///
    /// If the peer has an attested connection, the new one is held until it is attested too.
    /// Otherwise, the peer's cached verdict is invalidated.
    fn connected(self: &Arc<Self>, peer: &PeerId, hold: Option<&Hold>) {
        let mut peers = self.peers.lock();
        let was_admitted = if let Some(known) = peers.known.get_mut(peer) {
            let signer = |link| known.connections.get(&secret(&link))?.signer();
            if let Some(hold) = hold
                && let Some(signer) = self.links.each(peer).into_iter().find_map(signer)
            {
                let waits = Arc::clone(self).attest_held(hold.clone(), signer.to_owned());
                self.links.tasks().spawn(waits);
                return;
            }
            mem::take(&mut known.may_be_admitted)
        } else {
            mem::take(&mut peers.evicted_admitted)
        };
        drop(peers);
        if was_admitted {
            self.changes.tell();
        }
    }

    /// Requests a quote on a new connection that `hold` has paused. Closes the connection unless
    /// the quote is valid and comes from `signer`, the processor that attested the peer before.
    async fn attest_held(self: Arc<Self>, hold: Hold, signer: String) {
        let link = hold.link();
        let (peer, secret) = (link.peer(), secret(&link));
        let quote = exchange::ask(&self.links, link.clone()).await;
        let inner = Arc::clone(&self);
        let check = move || {
            let quote = quote?;
            let claims = inner.check(&quote, &peer, secret).ok()?;
            let signer = Some(claims.processor).filter(|one| *one == signer);
            signer.is_some().then_some(Evidence { quote, signer })
        };
        let Ok(Some(evidence)) = mosaik_peers::util::spawn_blocking(check).await else {
            self.close_unattested(&link);
            return;
        };
        let mut peers = self.peers.lock();
        let known = peers.known.entry(peer).or_default();
        known.connections.insert(secret, Proof::Received(evidence));
        // Unpause the connection only after its quote is recorded, or it would look unattested.
        drop(hold);
        drop(peers);
        self.changes.tell();
    }

    /// Validates a connection's quote against the policy.
    fn check(&self, quote: &[u8], peer: &PeerId, secret: Secret) -> Result<Claims, Refusal> {
        let (network, me) = (*self.links.network_id(), self.links.local_id());
        let channel = channel(network, *peer, me, secret);
        self.policy.check_channel(quote, &channel, Utc::now())
    }

    /// Returns the peer's usable connections, each with its proof.
    fn connections(&self, peer: &PeerId) -> Vec<(Secret, LinkUse, Option<Proof>)> {
        let mut peers = self.peers.lock();
        if peers.known.len() >= EVICTION_THRESHOLD {
            let Peers {
                known,
                evicted_admitted,
            } = &mut *peers;
            known.retain(|peer, known| {
                let is_kept = !self.links.each(peer).is_empty();
                *evicted_admitted |= !is_kept && known.may_be_admitted;
                is_kept
            });
        }
        let known = peers.known.entry(*peer).or_default();
        // Set this before listing the connections. A connection that opens too late to be listed
        // then sees the flag and triggers revalidation.
        known.may_be_admitted = true;

        let links = self.links.each(peer).into_iter();
        let links = links.map(|link| (secret(&link), link));
        let links: Vec<_> = links
            .map(|(secret, link)| (secret, link, known.connections.get(&secret).cloned()))
            .collect();
        let is_open = |secret: &Secret| links.iter().any(|(one, ..)| one == secret);
        known.connections.retain(|secret, _| is_open(secret));
        links
    }

    /// Validates the proof of each connection, and challenges connections that have none.
    fn validate_connections(
        self: &Arc<Self>,
        peer: &PeerId,
        mut machine: Machine,
    ) -> Result<Machine, Denial> {
        let (mut is_proven, mut refused, mut unproven) = (false, Vec::new(), Vec::new());
        for (secret, link, proof) in self.connections(peer) {
            let Some(Proof::Received(evidence)) = proof else {
                unproven.push((secret, link, proof));
                continue;
            };
            let checked = self.check(&evidence.quote, peer, secret);
            let signer = checked.as_ref().ok().map(|claims| &claims.processor);
            if signer != evidence.signer.as_ref() {
                self.set_signer(peer, secret, signer.cloned());
            }
            match checked {
                Ok(claims) if claims.processor == machine.processor => {
                    is_proven = true;
                    machine.until = machine.until.min(claims.until);
                }
                Ok(_) => refused.push((link, OTHER_PROCESSOR)),
                Err(why) => refused.push((link, why.into())),
            }
        }
        let mut denial = None;
        for (secret, link, proof) in unproven {
            match proof {
                Some(Proof::Missing(_)) if is_proven => refused.push((link, UNPROVEN)),
                Some(Proof::Missing(since)) if since.elapsed() < RETRY_DELAY => {
                    denial = Some(UNPROVEN);
                }
                Some(Proof::Pending) => denial = Some(Denial::PENDING),
                _ => {
                    self.start_challenge(peer, secret, link);
                    denial = Some(Denial::PENDING);
                }
            }
        }
        for (link, why) in refused {
            if is_proven {
                // The peer has attested another connection, so close only the one that failed.
                self.close_unattested(&link);
            } else {
                denial = Some(why);
            }
        }
        denial.map_or(Ok(machine), Err)
    }

    /// Closes a connection whose remote end has the peer's key but is not the attested guest.
    fn close_unattested(&self, link: &LinkUse) {
        link.cut(NotAllowed);
        let peer = link.peer();
        let mut peers = self.peers.lock();
        let warned_at = &mut peers.known.entry(peer).or_default().warned_at;
        // Rate-limit the warning, since an attacker with the key can keep reconnecting.
        if warned_at.is_some_and(|since| since.elapsed() < WARN_INTERVAL) {
            return;
        }
        *warned_at = Some(Instant::now());
        drop(peers);
        warn!(
            peer = %peer.fmt_short(),
            "closed an unattested connection of an attested peer; unless the peer has just restarted, \
             its key may be stolen"
        );
    }

    fn set_signer(&self, peer: &PeerId, secret: Secret, signer: Option<String>) {
        let mut peers = self.peers.lock();
        let known = peers.known.get_mut(peer);
        let proof = known.and_then(|known| known.connections.get_mut(&secret));
        if let Some(Proof::Received(evidence)) = proof {
            evidence.signer = signer;
        }
    }

    /// Starts a challenge on a connection, unless one has already been started.
    fn start_challenge(self: &Arc<Self>, peer: &PeerId, secret: Secret, link: LinkUse) {
        let mut peers = self.peers.lock();
        let known = &mut peers.known.entry(*peer).or_default().connections;
        if let Some(Proof::Pending | Proof::Received(_)) = known.get(&secret) {
            return;
        }
        known.insert(secret, Proof::Pending);
        drop(peers);
        let (inner, peer) = (Arc::clone(self), *peer);
        self.links.tasks().spawn(async move {
            let proof = match exchange::ask(&inner.links, link).await {
                Some(quote) => Proof::Received(Evidence {
                    quote,
                    signer: None,
                }),
                None => Proof::Missing(Instant::now()),
            };
            if let Some(known) = inner.peers.lock().known.get_mut(&peer) {
                known.connections.insert(secret, proof);
            }
            inner.changes.tell();
        });
    }
}

impl Proof {
    fn signer(&self) -> Option<&str> {
        match self {
            Self::Received(evidence) => evidence.signer.as_deref(),
            Self::Pending | Self::Missing(_) => None,
        }
    }
}

impl TicketValidator for Challenged {
    fn class(&self) -> TicketClass {
        Tdx::CLASS
    }

    fn signature(&self) -> UniqueId {
        self.0.policy.signature().derive("challenged")
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        Ok(Expiration::At(self.machine(ticket, peer)?.until))
    }

    fn changes(&self) -> Option<Changes> {
        Some(self.0.changes.clone())
    }
}

impl Attests for Challenged {
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial> {
        let machine = self.0.policy.machine(ticket, peer)?;
        self.0.validate_connections(peer.id(), machine)
    }
}
