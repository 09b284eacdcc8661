//! [`Observer`]: what the catalog says about one deployment and the others of its instance.

use {
    super::{
        advert::{Advert, Mismatch},
        fingerprint::{DeploymentId, Fingerprint},
        history::History,
    },
    core::time::Duration,
    metrics::Counter,
    mosaik_peers::{
        discovery::{Discovery, Held},
        peer::{PeerEntry, PeerEntryVersion},
        util::{self, ByReason, PeerId, meter},
    },
    mosaik_primitives::ShortFmtExt,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, HashSet},
        sync::Arc,
    },
    tokio::sync::watch,
};

/// Maximum number of mismatches that are kept for one peer.
const MAX_MISMATCHES: usize = 4;
/// Maximum number of mismatching deployments that one observer logs.
const MAX_LOGGED: usize = 16;
/// The least time between two readings of a catalog that keeps changing.
pub(super) const READ_INTERVAL: Duration = Duration::from_millis(10);

const MISMATCH: &str = "mosaik.deployments.mismatch";
const CONFLICTS: &str = "mosaik.deployments.successors.conflicts";
const REFUSED: &str = "mosaik.deployments.successors.refused";

/// What one version of a peer's entry claims about the instance.
pub(super) struct Claims {
    version: PeerEntryVersion,
    pub(super) serves: bool,
    pub(super) mismatches: Vec<Mismatch>,
}

pub(super) type Peers = BTreeMap<PeerId, Arc<Claims>>;

/// Returns every mismatch with the peer that advertises it.
pub(super) fn all_mismatches(peers: &Peers) -> impl Iterator<Item = (PeerId, &Mismatch)> {
    let all = peers.iter();
    all.flat_map(|(peer, claims)| claims.mismatches.iter().map(|mismatch| (*peer, mismatch)))
}

pub(super) struct Observer {
    pub(super) fingerprint: Fingerprint,
    pub(super) discovery: Discovery,
    /// Shared with the observers of earlier and later deployments that were reached by following
    /// successors.
    pub(super) history: watch::Sender<History>,
    peers: Mutex<Peers>,
    refused: ByReason,
    /// Makes the nodes of an instance keep each other's entries in a large network.
    _tag: Held,
}

impl Observer {
    pub(super) fn new(
        discovery: &Discovery,
        fingerprint: Fingerprint,
        history: watch::Sender<History>,
    ) -> Self {
        meter! {
            describe Deployments:
            Counter(MISMATCH, "Servers seen with another configuration under the same name"),
            Counter(CONFLICTS, "Deployments seen with two different signed successors"),
            Counter(REFUSED, "Peer entries with an invalid successor record, by reason"),
        }
        Self {
            refused: ByReason::new(REFUSED, network_label(discovery)),
            _tag: Held::tag(discovery, fingerprint.instance_id()),
            fingerprint,
            discovery: discovery.clone(),
            history,
            peers: Mutex::default(),
        }
    }

    /// Reads the entries that have changed, and returns the claims of all peers of the instance,
    /// including this node.
    pub(super) fn refresh(&self) -> Peers {
        let mut peers = self.peers.lock();
        let (catalog, tag) = (self.discovery.catalog(), self.fingerprint.instance_id());
        let tagged = catalog
            .iter_signed()
            .filter(|entry| entry.tags().contains(&tag));
        let claims = tagged.map(|entry| {
            let known = peers.get(entry.id());
            let known = known.filter(|known| known.version == entry.update_version());
            let claims = known.map_or_else(|| Arc::new(self.read(entry)), Arc::clone);
            (*entry.id(), claims)
        });
        *peers = claims.collect();
        peers.clone()
    }

    fn read(&self, entry: &PeerEntry) -> Claims {
        let ours = &self.fingerprint;
        self.history.send_modify(|history| {
            if let Err(error) = history.read(entry, &ours.intent, Some(ours.id())) {
                self.refused.count(error.label());
                let peer = entry.id().fmt_short();
                tracing::debug!(%peer, %error, "ignoring a peer's successor records");
            }
        });
        let (mut serves, mut mismatches) = (false, Vec::new());
        for advert in Advert::all_of(entry).filter(|advert| advert.intent == ours.intent) {
            if advert.id == ours.id() {
                serves = true;
            } else if mismatches.len() < MAX_MISMATCHES {
                mismatches.push(advert.compare(ours));
            }
        }
        Claims {
            version: entry.update_version(),
            serves,
            mismatches,
        }
    }

    /// Returns the mismatches among `peers`. Leaves out earlier epochs, and also later ones if this
    /// deployment has a successor.
    pub(super) fn unexpected<'p>(&self, peers: &'p Peers) -> Vec<(PeerId, &'p Mismatch)> {
        let epoch = self.fingerprint.epoch();
        let is_superseded = self.history.borrow().after(&self.fingerprint).is_some();
        all_mismatches(peers)
            .filter(|(_, mismatch)| {
                mismatch.epoch == epoch || mismatch.epoch > epoch && !is_superseded
            })
            .collect()
    }

    /// Follows the catalog, and reports mismatches and conflicting successors.
    #[mosaik_macros::precompiled]
    pub(super) async fn run(self: Arc<Self>) {
        let mut catalog = self.discovery.catalog_watch();
        let mut reports = Reports::new(&self);
        loop {
            catalog.mark_unchanged();
            let peers = self.refresh();
            reports.mismatches(&self.unexpected(&peers));
            reports.conflicts(&self.history.borrow());
            tokio::time::sleep(READ_INTERVAL).await;
            if catalog.changed().await.is_err() {
                return;
            }
        }
    }
}

/// Logs and counts each finding once.
struct Reports {
    instance: String,
    present: HashSet<(PeerId, DeploymentId)>,
    logged: HashSet<DeploymentId>,
    contested: HashSet<DeploymentId>,
    mismatch_count: Counter,
    conflict_count: Counter,
}

impl Reports {
    fn new(observer: &Observer) -> Self {
        let instance = observer.fingerprint.path();
        let labels = [
            ("network", network_label(&observer.discovery)),
            ("instance", instance.clone()),
        ];
        Self {
            instance,
            present: HashSet::new(),
            logged: HashSet::new(),
            contested: HashSet::new(),
            mismatch_count: util::metrics(|| metrics::counter!(MISMATCH, &labels)),
            conflict_count: util::metrics(|| metrics::counter!(CONFLICTS, &labels)),
        }
    }

    fn mismatches(&mut self, found: &[(PeerId, &Mismatch)]) {
        let before = std::mem::take(&mut self.present);
        for (peer, mismatch) in found {
            let key = (*peer, mismatch.deployment);
            if !self.present.insert(key) || before.contains(&key) {
                continue;
            }
            self.mismatch_count.increment(1);
            if self.logged.len() < MAX_LOGGED && self.logged.insert(mismatch.deployment) {
                tracing::warn!(
                    instance = self.instance,
                    peer = %peer.fmt_short(),
                    differing = mismatch.differing.join(", "),
                    "a peer advertises another deployment under the same name; the two do not \
                     exchange data"
                );
            }
        }
    }

    fn conflicts(&mut self, history: &History) {
        for ((epoch, deployment), step) in history.steps() {
            if let Some(conflicting) = &step.conflicting
                && self.contested.insert(*deployment)
            {
                self.conflict_count.increment(1);
                tracing::error!(
                    instance = self.instance,
                    epoch,
                    first = %step.record.to(),
                    second = %conflicting.to(),
                    "the operator signed two different successors for one deployment; its users \
                     may have followed either"
                );
            }
        }
    }
}

fn network_label(discovery: &Discovery) -> String {
    discovery.catalog().network_id().short().to_string()
}
