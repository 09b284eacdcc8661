//! Contacts peers found through bootstrap, `dial`, the rendezvous directory, mDNS or the DHT.

use {
    super::settling::{Settling, Step},
    crate::{
        discovery::{
            Error, FoundBy, Obstacle, SharedKey, StartOrder,
            io::{gossip::Gossip, lookup::Hints, transport::Transport},
            joins::Candidate,
            state::State,
        },
        peer::{PeerInfo, SignedPeerEntry},
        transport::{links::LinkError, tasks::Tasks},
        util::{Backoff, PeerId},
    },
    iroh::EndpointAddr,
    parking_lot::Mutex,
    std::{collections::HashSet, net::SocketAddr, sync::Arc, time::Duration},
};

const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(5);
const DIAL_RETRIES: usize = 8;
/// Retries for an automatically discovered peer. One is enough, since it will be discovered again.
const FOUND_RETRIES: usize = 1;
/// Maximum number of automatically found peers being contacted at once.
const MAX_PENDING: usize = 64;

/// Introduces this node to peers. Cheap to clone.
#[derive(Clone)]
pub(in crate::discovery) struct Introducer {
    pub(in crate::discovery) state: Arc<State>,
    pub(in crate::discovery) transport: Transport,
    pub(in crate::discovery) gossip: Gossip,
    pub(in crate::discovery) hints: Hints,
    pub(in crate::discovery) tasks: Tasks,
    pub(in crate::discovery) settling: Settling,
    /// Automatically found peers that are being contacted.
    pub(in crate::discovery) pending: Arc<Mutex<HashSet<PeerId>>>,
}

impl Introducer {
    /// Contacts a bootstrap peer whenever it is missing from the catalog, until shutdown.
    pub(in crate::discovery) fn keep(&self, address: EndpointAddr) {
        let introducer = self.clone();
        self.hints.put(address.clone());
        self.state.attempts.begin(&address, FoundBy::Address);
        let mut first = Some(self.settling.begin());
        self.tasks.spawn(async move {
            let mut catalog = introducer.state.watch();
            loop {
                introducer
                    .reach(&address, Candidate::Chosen, usize::MAX, first.take())
                    .await;
                if !introducer.state.knows(&address.id) {
                    // Back off: the peer responded, but its entry was rejected (clock skew, say).
                    tokio::time::sleep(RETRY_MAX).await;
                }
                // Wait until the peer leaves the catalog, then contact it again. If the address is
                // this node's own, that never happens.
                let gone = catalog.wait_for(|catalog| catalog.get_signed(&address.id).is_none());
                if gone.await.is_err() {
                    return;
                }
            }
        });
    }

    /// Tries a few times to reach a peer, in the background.
    pub(in crate::discovery) fn try_to_reach(&self, address: EndpointAddr) {
        let introducer = self.clone();
        self.hints.put(address.clone());
        self.state.attempts.begin(&address, FoundBy::Address);
        let first = Some(self.settling.begin());
        self.tasks.spawn(async move {
            introducer
                .reach(&address, Candidate::Chosen, DIAL_RETRIES, first)
                .await;
        });
    }

    /// Contacts an automatically discovered peer, unless it is already being contacted or too many
    /// others are. Returns whether an attempt started. Callers retry until the peer is known.
    pub(in crate::discovery) fn found(&self, address: EndpointAddr, by: FoundBy) -> bool {
        let peer = address.id;
        let mut pending = self.pending.lock();
        // Limit DHT peers to half of the capacity, because an attacker can publish fake ones.
        let limit = if by == FoundBy::Dht {
            MAX_PENDING / 2
        } else {
            MAX_PENDING
        };
        if self.state.knows(&peer) || pending.len() >= limit || !pending.insert(peer) {
            return false;
        }
        drop(pending);
        let introducer = self.clone();
        self.hints.put(address.clone());
        self.state.attempts.begin(&address, by);
        let first = Some(self.settling.begin());
        self.tasks.spawn(async move {
            introducer
                .reach(&address, Candidate::Found, FOUND_RETRIES, first)
                .await;
            introducer.pending.lock().remove(&peer);
        });
        true
    }

    /// Returns whether an attempt that [`Introducer::found`] started is still running.
    pub(in crate::discovery) fn is_contacting(&self, peer: &PeerId) -> bool {
        self.pending.lock().contains(peer)
    }

    /// Contacts a peer until it is in the catalog or the retries run out. `first` is a guard
    /// that keeps initial discovery from finishing. It is dropped after the first attempt.
    async fn reach(
        &self,
        address: &EndpointAddr,
        candidate: fn(PeerId) -> Candidate,
        max_retries: usize,
        mut first: Option<Step>,
    ) {
        if address.id == self.transport.links().local_id() {
            return self.check_own_id(address);
        }
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        let mut retries = 0;
        let mut connectivity = self.transport.links().connectivity();
        while !self.state.knows(&address.id) {
            let met = self.meet(address.clone(), candidate).await;
            drop(first.take());
            match met {
                Ok(()) | Err(Error::Link(LinkError::OwnId | LinkError::Shutdown)) => return,
                Err(error) => {
                    debug!(peer = %address.id.fmt_short(), %error, "not reached");
                }
            }
            if retries == max_retries {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next_jittered()) => retries += 1,
                Ok(()) = connectivity.changed() => {
                    backoff.reset();
                    retries = 0;
                }
            }
        }
    }

    /// Handles an address that has this node's own id, as is normal in a shared bootstrap list. If
    /// none of its ports belongs to this node, another process may be using the same key.
    pub(super) fn check_own_id(&self, address: &EndpointAddr) {
        let Some(endpoint) = self.transport.links().endpoint() else {
            return;
        };
        let ports: Vec<u16> = endpoint
            .bound_sockets()
            .iter()
            .chain(endpoint.addr().ip_addrs())
            .map(SocketAddr::port)
            .collect();
        let mut given = address.ip_addrs().peekable();
        if given.peek().is_some() && given.all(|given| !ports.contains(&given.port())) {
            warn!(
                ?address,
                "a configured peer has this node's own id: if it is another process, both use the \
                 same key and cannot connect (was an identity copied, or a secret used twice?)"
            );
        }
    }

    /// Exchanges entries with a peer, merges its catalog, and makes it a `candidate` for a gossip
    /// neighbour.
    #[mosaik_macros::precompiled]
    pub(in crate::discovery) async fn meet(
        &self,
        address: EndpointAddr,
        candidate: fn(PeerId) -> Candidate,
    ) -> Result<(), Error> {
        let peer = address.id;
        self.hints.put(address.clone());
        let entry = self.who_are_you(address).await.inspect_err(|error| {
            self.state.attempts.ended(&peer, Obstacle::of(error));
        })?;
        self.state.attempts.ended(&peer, None);
        self.state.feed(entry);
        let synced = self.state.sync_with(&peer).await;
        // Join gossip after the sync, because the join delay depends on the number of known peers.
        self.state.want_neighbor(candidate(peer));
        match synced {
            Ok(true) => {
                self.settling.synced();
                Ok(())
            }
            Ok(false) => Err(Error::Link(LinkError::Timeout)),
            Err(_) => Err(Error::Cancelled),
        }
    }

    /// Fetches a peer's entry directly, since gossip may not have delivered it yet.
    pub(in crate::discovery) async fn resolve(&self, peer: PeerId) -> Result<(), Error> {
        let entry = self.who_are_you(peer.into()).await?;
        self.state.feed(entry);
        // Report the answer too. An unchanged entry does not bring back a peer that is marked down,
        // but the peer's refutation does.
        self.transport.heard(peer);
        Ok(())
    }

    /// Fetches and validates a peer's entry. Fails if this node is suspended because an older
    /// process is running with the same key.
    async fn who_are_you(&self, address: EndpointAddr) -> Result<SignedPeerEntry, Error> {
        let suspended = |first: SharedKey| Error::Other(first.to_string().into());
        if let StartOrder::After(first) = &*self.state.start_order().borrow() {
            return Err(suspended(first.clone()));
        }
        let entry = self.transport.who_are_you(address).await?;
        self.state.await_start_order().await.map_err(suspended)?;
        let peer = PeerInfo::signed(Arc::new(entry.clone()), None);
        let admitted = self.state.gate.admit(&peer).await;
        admitted.map_err(|why| Error::Other(Box::new(why)))?;
        Ok(entry)
    }
}
