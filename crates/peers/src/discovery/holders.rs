//! [`Holders`]: restricts the whole node to peers that hold the network's tickets.
//!
//! The links ask this module before any sub-stream other than discovery's. It keeps the entry of
//! each peer that it admitted for as long as the peer is connected, and closes the peer's
//! connections when that entry's tickets become invalid. The catalog cannot serve for this, because
//! a peer may leave the catalog while its subscriptions, calls and bonds keep running.
//!
//! Keeping peers out of the catalog is left to `gate`, which gets the same validators.

use {
    super::{io::transport::Transport, state::State},
    crate::{
        peer::PeerInfo,
        tickets::{Policy, TicketValidator},
        util::PeerId,
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, HashSet},
        sync::{Arc, Weak},
    },
    tokio::time::MissedTickBehavior,
};

/// How often admitted peers that are not in the catalog are asked for their entries.
const REQUEST_INTERVAL: Duration = Duration::from_millis(400);

pub(super) struct Holders {
    policy: Policy,
    state: Arc<State>,
    transport: Transport,
    /// The connected peers that were admitted. Lock order: take this before the links' table.
    admitted: Mutex<HashMap<PeerId, Holder>>,
}

struct Holder {
    /// The newest known entry.
    entry: PeerInfo,
    /// Whether a request for the peer's current entry is under way.
    is_asked: bool,
}

impl Holder {
    fn update(&mut self, entry: PeerInfo) {
        if entry.update_version() > self.entry.update_version() {
            self.entry = entry;
        }
    }
}

impl Holders {
    /// Restricts the links to peers that satisfy all `validators`.
    pub(super) fn start(
        transport: &Transport,
        state: &Arc<State>,
        validators: &[Arc<dyn TicketValidator>],
    ) -> Weak<Self> {
        let links = transport.links();
        let holders = Arc::new(Self {
            policy: Policy::new(links.network_id(), "the network", |_| true, validators),
            state: Arc::clone(state),
            transport: transport.clone(),
            admitted: Mutex::default(),
        });
        // The links own this callback, so a strong reference would form a cycle.
        let weak = Arc::downgrade(&holders);
        links.restrict(move |peer| {
            let holders = weak.upgrade();
            async move {
                match holders {
                    Some(holders) => holders.admit(peer).await,
                    None => false,
                }
            }
        });
        links.tasks().spawn(Arc::clone(&holders).watch());
        Arc::downgrade(&holders)
    }

    pub(super) fn entries(&self) -> Vec<PeerInfo> {
        let admitted = self.admitted.lock();
        admitted
            .values()
            .map(|holder| holder.entry.clone())
            .collect()
    }

    /// Returns whether a connected peer is admitted. If so, it is watched from now on.
    async fn admit(&self, peer: PeerId) -> bool {
        let known = self.admitted.lock().get(&peer).map(|one| one.entry.clone());
        if let Some(entry) = known
            && self.policy.admit(&entry).await.is_ok()
        {
            // The peer may have been expelled during the validation.
            if self.admitted.lock().contains_key(&peer) {
                return true;
            }
        }
        let Some(entry) = self.transport.admitted_entry(peer).await else {
            return false;
        };
        if self.policy.admit(&entry).await.is_err() {
            return false;
        }
        let mut admitted = self.admitted.lock();
        let holder = admitted.entry(peer).or_insert_with(|| Holder {
            entry: entry.clone(),
            is_asked: false,
        });
        holder.update(entry);
        true
    }

    async fn watch(self: Arc<Self>) {
        let mut rechecks = self.policy.rechecks();
        let mut ticks = tokio::time::interval(REQUEST_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = rechecks.due() => self.check(),
                _ = ticks.tick() => {
                    // Check first, because a request would reconnect to a disconnected peer that is
                    // still listed here.
                    self.check();
                    self.ask_unlisted();
                }
            }
        }
    }

    /// Expels the peers whose tickets have become invalid, and forgets those that disconnected.
    fn check(&self) {
        let links = self.transport.links();
        let catalog = self.state.snapshot();
        // Hold the lock throughout, so that a peer that connects or is admitted meanwhile is not
        // forgotten.
        let mut admitted = self.admitted.lock();
        let connected: HashSet<PeerId> = links.connected().into_iter().collect();
        admitted.retain(|peer, holder| {
            if !connected.contains(peer) {
                return false;
            }
            let listed = catalog.info(peer, None);
            if let Some(entry) = listed.filter(|entry| entry.as_signed().is_some()) {
                holder.update(entry);
            }
            let is_denied = matches!(self.policy.known(&holder.entry), Some(Err(_)));
            if is_denied {
                links.expel(peer);
            }
            !is_denied
        });
    }

    /// Asks admitted peers that are not in the catalog for their entries, which may show a renewed
    /// or a removed ticket. Without an answer, the last known tickets keep deciding.
    fn ask_unlisted(self: &Arc<Self>) {
        let catalog = self.state.snapshot();
        for (&peer, holder) in self.admitted.lock().iter_mut() {
            if catalog.get_signed(&peer).is_some() || std::mem::replace(&mut holder.is_asked, true)
            {
                continue;
            }
            let holders = Arc::clone(self);
            self.transport.links().tasks().spawn(async move {
                let entry = holders.transport.who_are_you(peer).await;
                if let Some(holder) = holders.admitted.lock().get_mut(&peer) {
                    holder.is_asked = false;
                    if let Ok(entry) = entry {
                        holder.update(PeerInfo::signed(Arc::new(entry), None));
                    }
                }
            });
        }
    }
}
