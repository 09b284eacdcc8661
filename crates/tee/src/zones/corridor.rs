//! [`Corridor`]: a declared chain of zones.
//!
//! Hop `n` leads into zone `n`. It is a stream or function on the parent network whose ends require
//! the tickets of the zones that it joins. Anyone may send on hop 0.
//!
//! Every party publishes the manifests that it uses. A peer with an older manifest is refused,
//! because it could pass data to an evicted guest. That peer then takes the newer manifest from the
//! refusing node's entry.

use {
    super::{ManifestError, Member, Route, Zone, member::Parent, trust::Trust},
    chrono::Utc,
    core::time::Duration,
    mosaik_messaging::{
        functions::{Caller, handler},
        streams::{Consumer, Producer},
    },
    mosaik_node::Network,
    mosaik_peers::{
        peer::{PeerEntry, TicketClass},
        primitives::Datum,
        tickets::{Changes, Denial, Expiration, InvalidTicket, TicketValidator},
    },
    mosaik_primitives::{Digest, UniqueId},
    std::{collections::BTreeSet, sync::Arc},
    tokio::time::{Instant, sleep},
};

const ENTER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a sender waits for a newer manifest before it reports one that it cannot use.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(3);
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Why a corridor cannot be used. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CorridorError {
    /// The corridor has no zones, or has one zone twice.
    #[error("a corridor needs at least one zone, and can pass through each only once")]
    Invalid,
    /// No node of the network has the manifest of this zone.
    #[error("no manifest of the zone {0:?} was found; is one of its members running?")]
    NoManifest(String),
    /// The manifest of this zone cannot be used.
    #[error("the zone {0:?}: {1}")]
    Manifest(String, #[source] ManifestError),
    /// The manifest of this zone does not list the corridor with the same name and zones.
    #[error("the manifest of the zone {0:?} does not list this corridor")]
    NotListed(String),
    /// The member's zone is not part of the corridor.
    #[error("the zone {0:?} is not part of this corridor")]
    NotOnCorridor(String),
    /// The member's zone is the last one, so there is nothing to send to.
    #[error("the corridor ends in the zone {0:?}")]
    Ends(String),
    /// This node already has a producer for the hop.
    #[error("this node already has a producer for this hop of the corridor")]
    AlreadyOpen,
}

/// A chain of zones along which data travels, and which every one of them lists in its manifest.
///
/// | node | streams | calls |
/// |---|---|---|
/// | a sender outside | [`enter`](Self::enter) | [`call`](Self::call) |
/// | a member, to receive | [`consumer`](Self::consumer) | [`handler`](Self::handler) |
/// | a member, to pass on | [`producer`](Self::producer) | [`caller`](Self::caller) |
///
/// A stream reaches every member of the next zone that consumes it. A call reaches one, and returns
/// its answer. Each hop may have its own types. A hop stops within 5 s if any manifest of the chain
/// expires or no longer lists the corridor. After an eviction from any of the zones, it leaves out
/// each member until that member uses the new manifest.
///
/// Each zone sees the plaintext. What its program does with it is up to that program.
///
/// # Cancel safety
/// `enter` and `call` are cancel safe: they open nothing until they return.
#[derive(Clone, Debug)]
pub struct Corridor {
    name: String,
    zones: Vec<Zone>,
    timeout: Duration,
}

pub(super) fn id_of(route: &Route) -> UniqueId {
    let id = Digest::from_parts(&["mosaik corridor v1", &route.name]);
    route.zones.iter().fold(id, |id, zone| id.derive(zone))
}

impl Corridor {
    /// Declares a corridor through `zones`, in this order.
    pub fn new(name: impl Into<String>, zones: impl IntoIterator<Item = Zone>) -> Self {
        Self {
            name: name.into(),
            zones: zones.into_iter().collect(),
            timeout: ENTER_TIMEOUT,
        }
    }

    /// Sets how long a sender looks for the zones' manifests. Default: 30 s.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Returns the corridor's id, which covers its name and all its zones.
    pub fn id(&self) -> UniqueId {
        id_of(&self.route())
    }

    /// Returns the corridor as a manifest lists it.
    pub fn route(&self) -> Route {
        Route {
            name: self.name.clone(),
            zones: self.zones.iter().map(Zone::id).collect(),
        }
    }

    /// Verifies the manifests of all zones, and returns a stream into the first zone.
    pub async fn enter<D: Datum>(&self, network: &Network) -> Result<Producer<D>, CorridorError> {
        let parent = Parent::of(network);
        self.verified(&parent).await?.producer(&parent, 0)
    }

    /// Verifies the manifests of all zones, and returns a caller of the first zone.
    pub async fn call<Req: Datum, Res: Datum, E: Datum>(
        &self,
        network: &Network,
    ) -> Result<Caller<Req, Res, E>, CorridorError> {
        let parent = Parent::of(network);
        Ok(self.verified(&parent).await?.caller(&parent, 0))
    }

    /// Receives the stream from the previous zone, or from any sender in the first zone.
    ///
    /// In the first zone, a [gap](Consumer::take_gap) is only logged and reported as an event.
    /// Otherwise any sender could end the consumer.
    pub fn consumer<D: Datum>(&self, member: &Member) -> Result<Consumer<D>, CorridorError> {
        let (chain, hop) = self.hop_into(member)?;
        let consumer = member
            .parent
            .streams
            .consumer()
            .with_stream_id(chain.hop_id(hop));
        // Senders come and go, so having none is no reason for a warning.
        let mut consumer = consumer.online_when(move |producers| producers.minimum_of(hop.min(1)));
        if hop == 0 {
            consumer = consumer.stop_at_no_gaps();
        }
        if let Some(sender) = chain.sender_of(hop) {
            consumer = consumer.require_ticket(sender);
        }
        Ok(consumer.build())
    }

    /// Returns a builder to serve calls from the previous zone, or from any sender in the first.
    pub fn handler<'m, Req: Datum, Res: Datum, E: Datum>(
        &self,
        member: &'m Member,
    ) -> Result<handler::Builder<'m, Req, Res, E>, CorridorError> {
        let (chain, hop) = self.hop_into(member)?;
        let handler = member
            .parent
            .functions
            .handler()
            .with_function_id(chain.hop_id(hop));
        let senders = chain.sender_of(hop).into_iter();
        let handler = senders.fold(handler, handler::Builder::require_caller_ticket);
        Ok(handler.require_handler_ticket(chain.gate(hop)))
    }

    /// Returns a stream to the next zone.
    pub fn producer<D: Datum>(&self, member: &Member) -> Result<Producer<D>, CorridorError> {
        let (chain, hop) = self.hop_after(member)?;
        chain.producer(&member.parent, hop)
    }

    /// Returns a caller of the next zone.
    pub fn caller<Req: Datum, Res: Datum, E: Datum>(
        &self,
        member: &Member,
    ) -> Result<Caller<Req, Res, E>, CorridorError> {
        let (chain, hop) = self.hop_after(member)?;
        Ok(chain.caller(&member.parent, hop))
    }

    fn chain(&self, parent: &Parent, own: Option<&Trust>) -> Result<Chain, CorridorError> {
        let ids: BTreeSet<_> = self.zones.iter().map(Zone::id).collect();
        if ids.is_empty() || ids.len() < self.zones.len() {
            return Err(CorridorError::Invalid);
        }
        let zones = self.zones.iter().map(|zone| {
            let own = own.filter(|own| *own.id() == zone.id()).cloned();
            own.unwrap_or_else(|| parent.relay(zone))
        });
        Ok(Chain {
            id: self.id(),
            zones: zones.collect(),
        })
    }

    async fn verified(&self, parent: &Parent) -> Result<Chain, CorridorError> {
        let (chain, started) = (self.chain(parent, None)?, Instant::now());
        let mut found = None;
        loop {
            let Err(error) = chain.check() else {
                return Ok(chain);
            };
            let is_final = !matches!(error, CorridorError::NoManifest(_))
                && found.get_or_insert_with(Instant::now).elapsed() >= UPDATE_TIMEOUT;
            if is_final || started.elapsed() >= self.timeout {
                return Err(error);
            }
            sleep(CHECK_INTERVAL).await;
        }
    }

    /// Returns the hop that leads into the member's zone.
    fn hop_into(&self, member: &Member) -> Result<(Chain, usize), CorridorError> {
        let chain = self.chain(&member.parent, Some(&member.trust))?;
        let hop = chain
            .zones
            .iter()
            .position(|zone| zone.id() == member.trust.id());
        let hop = hop.ok_or_else(|| CorridorError::NotOnCorridor(member.zone().name().into()))?;
        chain.check_zone(&member.trust)?;
        Ok((chain, hop))
    }

    fn hop_after(&self, member: &Member) -> Result<(Chain, usize), CorridorError> {
        let (chain, hop) = self.hop_into(member)?;
        let has_next = hop + 1 < chain.zones.len();
        let ends = || CorridorError::Ends(member.zone().name().into());
        has_next.then_some((chain, hop + 1)).ok_or_else(ends)
    }
}

/// A corridor with one node's view of each of its zones.
#[derive(Clone)]
struct Chain {
    id: UniqueId,
    zones: Arc<[Trust]>,
}

impl Chain {
    /// Returns until when all manifests allow the corridor.
    fn check(&self) -> Result<Expiration, CorridorError> {
        let mut zones = self.zones.iter();
        zones.try_fold(Expiration::Never, |until, zone| {
            Ok(until.min(self.check_zone(zone)?))
        })
    }

    fn check_zone(&self, trust: &Trust) -> Result<Expiration, CorridorError> {
        let name = || trust.zone().name().to_owned();
        let current = trust
            .current()
            .ok_or_else(|| CorridorError::NoManifest(name()))?;
        let manifest = &current.manifest;
        manifest
            .check_expiry(Utc::now())
            .map_err(|why| CorridorError::Manifest(name(), why))?;
        let until = manifest
            .lists(&self.id)
            .then(|| Expiration::At(manifest.expires()));
        until.ok_or_else(|| CorridorError::NotListed(name()))
    }

    fn hop_id(&self, hop: usize) -> UniqueId {
        self.id.derive((hop as u64).to_le_bytes())
    }

    fn gate(&self, zone: usize) -> Gate {
        let chain = self.clone();
        Gate {
            chain,
            zone,
            is_receiver: true,
        }
    }

    fn sender_of(&self, hop: usize) -> Option<Gate> {
        hop.checked_sub(1).map(|zone| Gate {
            is_receiver: false,
            ..self.gate(zone)
        })
    }

    fn producer<D: Datum>(
        &self,
        parent: &Parent,
        hop: usize,
    ) -> Result<Producer<D>, CorridorError> {
        let producer = parent.streams.producer().with_stream_id(self.hop_id(hop));
        producer
            .require_ticket(self.gate(hop))
            .build()
            .map_err(|_| CorridorError::AlreadyOpen)
    }

    fn caller<Req: Datum, Res: Datum, E: Datum>(
        &self,
        parent: &Parent,
        hop: usize,
    ) -> Caller<Req, Res, E> {
        let mut caller = parent.functions.caller().with_function_id(self.hop_id(hop));
        if let Some(sender) = self.sender_of(hop) {
            caller = caller.require_caller_ticket(sender);
        }
        caller.require_handler_ticket(self.gate(hop)).build()
    }
}

/// Admits the members of one zone, while every zone of the chain allows the corridor.
struct Gate {
    chain: Chain,
    zone: usize,
    /// Whether the hop leads into that zone.
    is_receiver: bool,
}

impl Gate {
    /// Returns whether a member is up to date with all zones of the chain. All of them matter,
    /// because the member passes on items and answers.
    fn is_up_to_date(&self, peer: &PeerEntry) -> bool {
        self.chain.zones.iter().enumerate().all(|(zone, trust)| {
            // A receiver must also publish the manifests of later zones. Without one, it could
            // still be given an old version.
            let is_required = zone == self.zone || zone > self.zone && self.is_receiver;
            trust.is_up_to_date(peer).unwrap_or(!is_required)
        })
    }
}

impl TicketValidator for Gate {
    fn class(&self) -> TicketClass {
        self.chain.zones[self.zone].class()
    }

    fn signature(&self) -> UniqueId {
        self.chain.id.derive(self.chain.zones[self.zone].id())
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let until = self.chain.zones[self.zone].judge(ticket, peer)?;
        let allowed = self
            .chain
            .check()
            .map_err(|why| Denial::new("corridor", why.to_string()))?;
        if !self.is_up_to_date(peer) {
            return Err(Denial::OUTDATED);
        }
        Ok(until.min(allowed))
    }

    fn changes(&self) -> Option<Changes> {
        let mut zones = self.chain.zones.iter();
        zones.try_fold(Changes::never(), |all, zone| {
            Some(all.and(&zone.changes()?))
        })
    }
}
