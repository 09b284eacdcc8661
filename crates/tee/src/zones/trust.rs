//! [`Trust`]: follows a zone's newest manifest, and validates peers against it.
//!
//! Manifests travel as tickets in discovery entries. They are signed, so any peer may supply one.

use {
    super::{Manifest, ManifestError, Zone},
    crate::{
        Revocable,
        tdx::{Measurements, Tdx, TdxTicket},
    },
    bytes::Bytes,
    chrono::{DateTime, Utc},
    core::time::Duration,
    mosaik_peers::{
        discovery::{Discovery, Held},
        peer::{PeerEntry, SignedPeerEntry, Ticket, TicketClass},
        tickets::{self, Changes, Denial, Expiration, InvalidTicket, TicketValidator},
        util::blocking,
    },
    mosaik_primitives::{Tag, UniqueId},
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        sync::{Arc, Weak},
    },
    tokio::{sync::watch, time::Instant},
};

/// How often the collateral store is checked for changes.
const COLLATERAL_INTERVAL: Duration = Duration::from_millis(500);
/// How often all peers are validated again. Collateral is renewed only while it is in use.
const REVALIDATE_INTERVAL: Duration = Duration::from_mins(10);
/// The least time between two readings of a catalog that keeps changing.
const READ_INTERVAL: Duration = Duration::from_millis(20);

/// One node's view of one zone, and the validator for its members. Clones share state.
#[derive(Clone)]
pub(super) struct Trust(Arc<Inner>);

struct Inner {
    zone: Zone,
    id: UniqueId,
    current: watch::Sender<Option<Arc<Current>>>,
    changes: Changes,
}

pub(super) struct Current {
    pub(super) manifest: Manifest,
    pub(super) encoded: Bytes,
    policy: Revocable<Tdx>,
    /// The manifest that this one replaced, and when. A member clears it once its peers have
    /// followed.
    pub(super) replaced: Mutex<Option<(Manifest, DateTime<Utc>)>>,
}

impl Trust {
    /// Follows the manifests in a catalog for as long as a clone of the result exists.
    pub(super) fn follow(zone: &Zone, discovery: &Discovery) -> Self {
        let trust = Self(Arc::new(Inner {
            zone: zone.clone(),
            id: zone.id(),
            current: watch::Sender::new(None),
            changes: Changes::new(),
        }));
        let task = follow(Arc::downgrade(&trust.0), discovery.clone(), trust.0.id);
        discovery.tasks().spawn(task);
        trust
    }

    /// Like [`Trust::follow`], and also publishes the newest manifest for the same time.
    pub(super) fn relay(zone: &Zone, discovery: &Discovery) -> Self {
        let trust = Self::follow(zone, discovery);
        // Peers rely on what this node publishes already, so never start with an older manifest.
        for ticket in discovery.me().tickets_of(trust.manifest_class()) {
            trust.learn(ticket.data());
        }
        discovery.tasks().spawn(trust.publish(discovery));
        trust
    }

    pub(super) fn zone(&self) -> &Zone {
        &self.0.zone
    }

    pub(super) fn id(&self) -> &UniqueId {
        &self.0.id
    }

    /// The tag of the nodes that have joined the zone or wait to.
    pub(super) fn guest_tag(&self) -> Tag {
        self.0.id.derive("guest")
    }

    /// The tag of the nodes that hold the zone's secrets.
    pub(super) fn member_tag(&self) -> Tag {
        self.0.id.derive("member")
    }

    fn manifest_class(&self) -> TicketClass {
        self.0.id.derive("manifest")
    }

    pub(super) fn current(&self) -> Option<Arc<Current>> {
        self.0.current.borrow().clone()
    }

    pub(super) fn watch(&self) -> watch::Receiver<Option<Arc<Current>>> {
        self.0.current.subscribe()
    }

    /// Adopts `manifest` unless the same or a newer version is known. An expired manifest is
    /// adopted too, because it still replaces the older versions.
    pub(super) fn offer(&self, manifest: &Manifest) -> Result<(), ManifestError> {
        self.0.zone.check_origin(manifest)?;
        let mut result = Ok(());
        let is_new = self.0.current.send_if_modified(|current| {
            let version = manifest.version();
            if let Some(known) = current
                .as_ref()
                .filter(|known| known.manifest.version() >= version)
            {
                let newest = known.manifest.version();
                if known.manifest != *manifest {
                    result = Err(ManifestError::Outdated { version, newest });
                }
                return false;
            }
            let replaced = current
                .as_ref()
                .map(|known| (known.manifest.clone(), Utc::now()));
            *current = Some(Arc::new(Current {
                manifest: manifest.clone(),
                encoded: manifest.encode(),
                policy: manifest.policy(self.0.zone.collateral()),
                replaced: Mutex::new(replaced),
            }));
            true
        });
        if is_new {
            let (zone, version) = (self.0.zone.name(), manifest.version());
            info!(zone, version, "using a new manifest");
            self.0.changes.tell();
        }
        result
    }

    /// Takes a manifest from a peer if it is valid and newer.
    pub(super) fn learn(&self, encoded: &[u8]) {
        if self
            .current()
            .is_none_or(|current| current.encoded != encoded)
            && let Err(error) = Manifest::parse(encoded).and_then(|manifest| self.offer(&manifest))
        {
            debug!(zone = self.0.zone.name(), %error, "ignoring a peer's manifest");
        }
    }

    /// Returns the manifest that a peer publishes. Further ones are ignored, to bound the work.
    pub(super) fn published_by<'p>(&self, peer: &'p PeerEntry) -> Option<&'p [u8]> {
        peer.tickets_of(self.manifest_class())
            .next()
            .map(Ticket::data)
    }

    pub(super) fn manifest_of(&self, peer: &PeerEntry) -> Option<Manifest> {
        Manifest::parse(self.published_by(peer)?).ok()
    }

    /// Returns whether a peer [enforces](Manifest::enforces) `manifest`, or `None` if it publishes
    /// none. If it publishes several, all must enforce it, because each is used by some part of the
    /// peer. Call this only for attested peers.
    pub(super) fn is_enforced_by(&self, peer: &PeerEntry, manifest: &Manifest) -> Option<bool> {
        self.published_by(peer)?;
        let encoded = manifest.encode();
        let mut published = peer.tickets_of(self.manifest_class()).map(Ticket::data);
        Some(published.all(|theirs| {
            encoded == theirs
                || Manifest::parse(theirs).is_ok_and(|theirs| theirs.enforces(manifest))
        }))
    }

    /// Like [`Trust::is_enforced_by`], for the newest manifest.
    pub(super) fn is_up_to_date(&self, peer: &PeerEntry) -> Option<bool> {
        self.is_enforced_by(peer, &self.current()?.manifest)
    }

    /// Makes the policies validate their peers again.
    pub(super) fn revalidate(&self) {
        self.0.changes.tell();
    }

    /// Keeps the newest manifest in this node's entry until the future is dropped.
    pub(super) fn publish(&self, discovery: &Discovery) -> impl Future<Output = ()> + use<> {
        self.publish_after(discovery, || core::future::ready(()))
    }

    /// Like [`Trust::publish`], but awaits `prepare` before each change.
    pub(super) fn publish_after<P: Fn() -> F, F: Future<Output = ()>>(
        &self,
        discovery: &Discovery,
        prepare: P,
    ) -> impl Future<Output = ()> + use<P, F> {
        let (mut current, class) = (self.watch(), self.manifest_class());
        let discovery = discovery.clone();
        let hold = move |current: Arc<Current>| {
            Held::ticket(&discovery, Ticket::new(class, current.encoded.clone()))
        };
        let first = current.borrow_and_update().clone();
        let mut held = first.map(&hold);
        async move {
            while current.changed().await.is_ok() {
                let next = current.borrow_and_update().clone();
                let prepared = prepare();
                prepared.await;
                // Remove the old ticket only after adding the new one, because peers refuse an
                // entry without a manifest.
                drop(core::mem::replace(&mut held, next.map(&hold)));
            }
        }
    }

    /// Validates a peer without a cache. Takes a few milliseconds.
    pub(super) fn admits(&self, peer: &PeerEntry) -> Result<Expiration, Denial> {
        tickets::judge(self, peer)
    }

    /// Like [`Trust::admits`], but off the runtime, and waits for collateral that is being fetched.
    pub(super) async fn verdict(&self, peer: SignedPeerEntry) -> Result<Expiration, Denial> {
        loop {
            let (trust, peer) = (self.clone(), peer.clone());
            match blocking(move || trust.admits(&peer)).await {
                Err(denial) if denial == Denial::UNDECIDED => {
                    tokio::time::sleep(READ_INTERVAL).await;
                }
                verdict => return verdict,
            }
        }
    }

    /// Returns whether a peer satisfies the manifest that it publishes, however old that is.
    pub(super) fn satisfies_own_manifest(&self, peer: &PeerEntry) -> bool {
        let manifest = self.manifest_of(peer);
        let manifest = manifest.filter(|manifest| self.0.zone.check_origin(manifest).is_ok());
        manifest.is_some_and(|manifest| {
            tickets::judge(&manifest.policy(self.0.zone.collateral()), peer).is_ok()
        })
    }

    /// Returns whether the manifest excludes a guest, whatever the state of its ticket.
    pub(super) fn excludes(&self, guest: &PeerEntry) -> bool {
        let is_unlisted = self.current().zip(measurements_of(guest));
        is_unlisted.is_some_and(|(current, measurements)| {
            current.manifest.image_of(&measurements).is_none()
        }) || self
            .admits(guest)
            .is_err_and(|denial| denial.label() == "revoked")
    }
}

/// Returns the measurements that a peer claims, without verifying them.
pub(super) fn measurements_of(peer: &PeerEntry) -> Option<Measurements> {
    let ticket = peer.tickets_of(Tdx::CLASS).next()?;
    Some(TdxTicket::try_from(ticket.data()).ok()?.measurements())
}

async fn follow(trust: Weak<Inner>, discovery: Discovery, id: UniqueId) {
    // The tag makes the nodes that follow a zone keep each other's entries in a large network.
    let _tag = Held::tag(&discovery, id);
    let mut catalog = discovery.catalog_watch();
    let (mut read, mut collateral) = (HashMap::new(), None);
    let mut revalidated = Instant::now();
    while let Some(trust) = trust.upgrade().map(Trust) {
        let peers = catalog.borrow_and_update().clone();
        read.retain(|peer, _| peers.get_signed(peer).is_some());
        for peer in peers.iter_signed().filter(|peer| peer.tags().contains(&id)) {
            if read.insert(*peer.id(), peer.update_version()) != Some(peer.update_version())
                && let Some(encoded) = trust.published_by(peer)
            {
                trust.learn(encoded);
            }
        }
        let version = trust.0.zone.collateral().version();
        if collateral.replace(version) != Some(version)
            || revalidated.elapsed() >= REVALIDATE_INTERVAL
        {
            revalidated = Instant::now();
            trust.0.changes.tell();
        }
        drop((trust, peers));
        tokio::time::sleep(READ_INTERVAL).await;
        if let Ok(Err(_)) = tokio::time::timeout(COLLATERAL_INTERVAL, catalog.changed()).await {
            return;
        }
    }
}

impl TicketValidator for Trust {
    fn class(&self) -> TicketClass {
        Tdx::CLASS
    }

    fn signature(&self) -> UniqueId {
        self.0.id
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        // The peer's manifest may be the first that lists its image.
        if let Some(encoded) = self.published_by(peer) {
            self.learn(encoded);
        }
        let unknown = Denial::fixed("no_manifest", "the zone's manifest is not known yet");
        let current = self.current().ok_or(unknown)?;
        let unexpired = current.manifest.check_expiry(Utc::now());
        unexpired.map_err(|why| Denial::new("manifest_expired", why.to_string()))?;
        let until = current.policy.judge(ticket, peer)?;
        Ok(until.min(Expiration::At(current.manifest.expires())))
    }

    fn changes(&self) -> Option<Changes> {
        Some(self.0.changes.clone())
    }
}
