//! [`Gate`]: ticket-based admission to discovery.
//!
//! A node gives its own entry to any peer that asks, so that two nodes can validate each other.
//! Catalog messages, broadcasts and other entries are exchanged with admitted peers only, and
//! forwarded entries need valid tickets too. A peer whose ticket becomes invalid is removed from
//! the catalog and gets no further updates. Ending its subscriptions, calls and bonds is left to
//! `holders`.

use {
    super::{io::gossip::Gossip, state::State},
    crate::{
        peer::{PeerInfo, SignedPeerEntry},
        tickets::{Denial, Policy, TicketValidator},
        transport::links::Links,
        util::{PeerId, impl_debug, inspection::report::Subject},
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc, time::Instant},
    tokio::sync::mpsc,
};

/// Capacity of the queue of entries that await ticket validation. If it is full, further
/// entries are dropped, and arrive again with the next catalog sync.
const QUEUE_CAPACITY: usize = 1_024;
/// Maximum number of unknown peers being asked for their entries at once.
const MAX_UNKNOWN_PEERS: usize = 4_096;
/// Minimum interval between requests for the same peer's catalog entry. The request is repeated
/// because a peer that is not admitted now may obtain a ticket later.
pub(super) const REQUEST_INTERVAL: Duration = Duration::from_millis(200);

/// Entries that await validation before the catalog accepts them.
pub(super) type Waiting = mpsc::Receiver<Arc<SignedPeerEntry>>;

/// Decides which peers may take part in discovery. Cheap to clone.
#[derive(Clone)]
pub(super) struct Gate(Option<Arc<Inner>>);

struct Inner {
    policy: Policy,
    me: PeerId,
    waiting: mpsc::Sender<Arc<SignedPeerEntry>>,
    /// When each unknown peer was last asked for its entry.
    asked: Mutex<HashMap<PeerId, Instant>>,
}

impl_debug! { Gate { is_open: .is_open() } }

impl Gate {
    pub(super) fn new(links: &Links, validators: &[Arc<dyn TicketValidator>]) -> (Self, Waiting) {
        let (waiting, entries) = mpsc::channel(QUEUE_CAPACITY);
        let network = links.network_id();
        let inner = (!validators.is_empty()).then(|| {
            Arc::new(Inner {
                policy: Policy::new(network, "discovery", |_| true, validators).recording(
                    links.probes(),
                    "network",
                    Subject::of(*network),
                ),
                me: links.local_id(),
                waiting,
                asked: Mutex::default(),
            })
        });
        (Self(inner), entries)
    }

    #[cfg(test)]
    pub(super) const fn open() -> Self {
        Self(None)
    }

    pub(super) const fn is_open(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether `entry` has passed validation. If not, queues it to be validated.
    pub(super) fn admits(&self, entry: &Arc<SignedPeerEntry>) -> bool {
        let Some(inner) = &self.0 else {
            return true;
        };
        if *entry.id() == inner.me {
            return true;
        }
        let known = inner
            .policy
            .known(&PeerInfo::signed(Arc::clone(entry), None));
        let is_admitted = matches!(known, Some(Ok(_)));
        if !is_admitted {
            // Queue the entry even if its tickets are known to be invalid, so that the validation
            // task removes the peer's older entry from the catalog. If the queue is full, the entry
            // is dropped and arrives again with a later sync.
            let _ = inner.waiting.try_send(Arc::clone(entry));
        }
        is_admitted
    }

    pub(super) async fn admit(&self, peer: &PeerInfo) -> Result<(), Denial> {
        match &self.0 {
            None => Ok(()),
            Some(inner) => inner.policy.admit(peer).await.map(drop),
        }
    }

    pub(super) fn has_just_admitted(&self, peer: &PeerId) -> bool {
        self.0
            .as_ref()
            .is_some_and(|inner| inner.policy.has_just_admitted(peer))
    }

    /// Limits requests for an unknown peer's entry to one per [`REQUEST_INTERVAL`].
    pub(super) fn may_ask(&self, peer: PeerId) -> bool {
        let Some(inner) = &self.0 else { return true };
        let mut asked = inner.asked.lock();
        if asked
            .get(&peer)
            .is_some_and(|at| at.elapsed() < REQUEST_INTERVAL)
        {
            return false;
        }
        if asked.len() >= MAX_UNKNOWN_PEERS {
            asked.retain(|_, at| at.elapsed() < REQUEST_INTERVAL);
        }
        let has_capacity = asked.len() < MAX_UNKNOWN_PEERS;
        if has_capacity {
            asked.insert(peer, Instant::now());
        }
        has_capacity
    }

    /// Validates queued entries and periodically revalidates the catalog, until shutdown.
    pub(super) async fn keep(self, mut waiting: Waiting, state: Arc<State>, gossip: Gossip) {
        let Some(inner) = &self.0 else { return };
        let mut rechecks = inner.policy.rechecks();
        let expel = |peer: &PeerId| {
            debug!(peer = %peer.fmt_short(), "peer no longer admitted to discovery");
            state.remove(peer);
            gossip.evict();
        };
        loop {
            tokio::select! {
                Some(entry) = waiting.recv() => {
                    let peer = PeerInfo::signed(Arc::clone(&entry), None);
                    let is_admitted = self.admit(&peer).await.is_ok();
                    let known = state.info(entry.id());
                    let is_newer = known.is_some_and(|known| known.update_version() < entry.update_version());
                    if is_admitted {
                        state.feed(SignedPeerEntry::clone(&entry));
                    } else if is_newer {
                        expel(entry.id());
                    }
                    continue;
                }
                () = rechecks.due() => {}
            }
            for peer in state.infos() {
                if peer.as_signed().is_some() && matches!(inner.policy.known(&peer), Some(Err(_))) {
                    expel(peer.id());
                }
            }
        }
    }
}
