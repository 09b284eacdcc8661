//! [`Bond`] and [`Bonds`]: the public view of this node's sessions with other group members.
//!
//! A bond is one group's use of the connection that two nodes share. The driver establishes,
//! authenticates and closes bonds.

use {
    super::{machine::StateMachine, watcher::wait_until},
    core::{fmt, future::Future, marker::PhantomData, time::Duration},
    iroh::endpoint::ApplicationClose,
    mosaik_peers::{
        peer::SignedPeerEntry,
        transport::CloseReason,
        util::{PeerId, impl_debug},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::Level,
    parking_lot::Mutex,
    std::{
        collections::BTreeMap,
        sync::{
            Arc,
            atomic::{AtomicBool, AtomicU32, Ordering},
        },
        time::Instant,
    },
    tokio::sync::watch,
};

pub(crate) trait BondControl: Send + Sync {
    /// Asks the driver to close the bond and send the reason to the peer.
    fn close(&self, reason: ApplicationClose);

    fn rtt(&self) -> Option<Duration>;
}

/// A peer's latest discovery entry, shared by all bonds with that peer.
#[derive(Debug)]
pub(crate) struct PeerCell(Mutex<Arc<SignedPeerEntry>>);

impl PeerCell {
    pub(crate) fn new(entry: Arc<SignedPeerEntry>) -> Arc<Self> {
        Arc::new(Self(Mutex::new(entry)))
    }

    pub(crate) fn set(&self, entry: Arc<SignedPeerEntry>) {
        *self.0.lock() = entry;
    }

    fn get(&self) -> Arc<SignedPeerEntry> {
        Arc::clone(&self.0.lock())
    }
}

/// Bond state that does not depend on the state machine type.
pub(crate) struct BondState {
    id: Digest,
    peer: Arc<PeerCell>,
    closed: watch::Sender<Option<ApplicationClose>>,
    control: Box<dyn BondControl>,
    reads_only: AtomicBool,
    /// The peer's [`Naming::value_type`](super::naming::Naming::value_type).
    value_type: AtomicU32,
    /// The newest feature level that the peer supports.
    level: Level,
}

impl BondState {
    pub(crate) fn new(
        id: Digest,
        peer: Arc<PeerCell>,
        level: Level,
        control: impl BondControl + 'static,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            peer,
            closed: watch::Sender::new(None),
            control: Box::new(control),
            reads_only: AtomicBool::new(false),
            value_type: AtomicU32::new(0),
            level,
        })
    }

    pub(crate) fn entry(&self) -> Arc<SignedPeerEntry> {
        self.peer.get()
    }

    /// Returns whether the peer may write. Always `true` if no writer ticket is required.
    pub(crate) fn may_write(&self) -> bool {
        !self.reads_only.load(Ordering::Relaxed)
    }

    pub(crate) fn set_may_write(&self, may_write: bool) {
        self.reads_only.store(!may_write, Ordering::Relaxed);
    }

    pub(crate) fn set_value_type(&self, fingerprint: u32) {
        self.value_type.store(fingerprint, Ordering::Relaxed);
    }

    /// Marks the bond as closed. Only the first reason is kept.
    pub(crate) fn set_closed(&self, reason: ApplicationClose) {
        self.closed.send_if_modified(|closed| {
            let first = closed.is_none();
            if first {
                *closed = Some(reason);
            }
            first
        });
    }
}

/// A peer that has proven to be a member of the same group.
///
/// # Cancel safety
/// `terminated` is cancel safe. Once `close` has been polled, cancelling it only stops the wait.
pub struct Bond<M: StateMachine> {
    state: Arc<BondState>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Bond<M> {
    const fn new(state: Arc<BondState>) -> Self {
        Self {
            state,
            machine: PhantomData,
        }
    }

    /// Ends the bond and tells the peer why. Returns once the bond has ended. Members re-establish
    /// lost bonds, so this does not exclude a peer from the group.
    ///
    /// Both sides learn the numeric code of the reason from [`Bond::terminated`]. The text is not
    /// sent: it is filled in for reasons that mosaik defines, and empty for others. A code that
    /// does not fit into 32 bits is replaced by the largest one that does.
    pub async fn close(self, reason: impl CloseReason) {
        let ended = self.terminated();
        self.state.control.close(reason.into());
        // The caller does not need the close reason.
        drop(ended.await);
    }

    /// Returns the peer's latest discovery entry.
    pub fn peer(&self) -> SignedPeerEntry {
        SignedPeerEntry::clone(&self.state.peer.get())
    }

    /// Returns the bond's id, which is the same on both sides. It is derived from the connection's
    /// secrets, so a new connection gives a new id.
    pub fn id(&self) -> Digest {
        self.state.id
    }

    /// Returns the measured round-trip time to the peer, if there is one.
    pub fn rtt(&self) -> Option<Duration> {
        self.state.control.rtt()
    }

    /// Returns whether the bond has ended.
    pub fn is_terminated(&self) -> bool {
        self.state.closed.borrow().is_some()
    }

    /// Resolves with the reason once the bond has ended.
    pub fn terminated(
        &self,
    ) -> impl Future<Output = ApplicationClose> + Send + Sync + 'static + use<M> {
        let closed = wait_until(self.state.closed.subscribe(), Option::clone);
        let state = Arc::clone(&self.state);
        async move {
            let reason = closed.await;
            // Hold `state` until here, because it owns the sender of the `closed` channel.
            drop(state);
            reason
        }
    }
}

impl<M: StateMachine> Clone for Bond<M> {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.state))
    }
}

impl_debug! {
    [M: StateMachine] Bond<M> {
        id: .id().short(),
        peer: .state.peer.get().id(),
        terminated: .is_terminated(),
    }
}

impl<M: StateMachine> fmt::Display for Bond<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peer = *self.state.peer.get().id();
        write!(f, "Bond({} with {})", self.id().short(), peer.fmt_short())
    }
}

type Map = BTreeMap<PeerId, Arc<BondState>>;

/// Maximum number of disconnected peers whose disconnect time is kept.
const MAX_DISCONNECTED: usize = 1_024;

pub struct BondsSender {
    bonds: watch::Sender<Arc<Map>>,
    since: Instant,
    /// When each disconnected peer lost its bond.
    ended: Mutex<BTreeMap<PeerId, Instant>>,
}

impl BondsSender {
    pub(crate) fn new() -> Self {
        Self {
            bonds: watch::Sender::new(Arc::default()),
            since: Instant::now(),
            ended: Mutex::default(),
        }
    }

    pub(crate) fn insert(&self, peer: PeerId, bond: Arc<BondState>) {
        self.ended.lock().remove(&peer);
        self.bonds.send_modify(|bonds| {
            Arc::make_mut(bonds).insert(peer, bond);
        });
    }

    pub(crate) fn remove(&self, peer: &PeerId) -> Option<Arc<BondState>> {
        let mut removed = None;
        self.bonds.send_if_modified(|bonds| {
            if bonds.contains_key(peer) {
                removed = Arc::make_mut(bonds).remove(peer);
            }
            removed.is_some()
        });
        if removed.is_some() {
            let mut ended = self.ended.lock();
            if ended.len() >= MAX_DISCONNECTED {
                let oldest = ended.iter().min_by_key(|(_, at)| **at);
                if let Some(oldest) = oldest.map(|(peer, _)| *peer) {
                    ended.remove(&oldest);
                }
            }
            ended.insert(*peer, Instant::now());
        }
        removed
    }

    /// Returns how long the peer has been disconnected from this member, or `None` if the two
    /// are currently bonded.
    pub fn silence(&self, peer: &PeerId) -> Option<Duration> {
        if self.bonds.borrow().contains_key(peer) {
            return None;
        }
        let ended = self.ended.lock().get(peer).copied();
        Some(ended.unwrap_or(self.since).elapsed())
    }

    /// Returns the value types, other than `ours`, with which connected peers may write, and one
    /// peer for each.
    pub fn other_value_types(&self, ours: u32) -> BTreeMap<u32, PeerId> {
        let mut types = BTreeMap::new();
        for (peer, bond) in self.bonds.borrow().iter() {
            let theirs = bond.value_type.load(Ordering::Relaxed);
            if theirs != 0 && theirs != ours && bond.may_write() {
                types.insert(theirs, *peer);
            }
        }
        types
    }

    pub(crate) fn end(&self, reason: &ApplicationClose) {
        for bond in self.bonds.send_replace(Arc::default()).values() {
            bond.set_closed(reason.clone());
        }
    }

    pub fn bonds<M: StateMachine>(&self) -> Bonds<M> {
        Bonds {
            bonds: Mutex::new(self.bonds.subscribe()),
            machine: PhantomData,
        }
    }
}

/// A live view of this node's bonds in a group.
pub struct Bonds<M: StateMachine> {
    /// The current bonds. Marking a `watch` value as seen needs `&mut`, so the mutex is what
    /// allows `&self` methods to do it.
    bonds: Mutex<watch::Receiver<Arc<Map>>>,
    machine: PhantomData<fn() -> M>,
}

impl<M: StateMachine> Bonds<M> {
    /// Returns the number of bonds.
    pub fn len(&self) -> usize {
        self.now().len()
    }

    /// Returns whether there are no bonds.
    pub fn is_empty(&self) -> bool {
        self.now().is_empty()
    }

    /// Returns whether there is a bond with this peer.
    pub fn contains_peer(&self, peer_id: &PeerId) -> bool {
        self.now().contains_key(peer_id)
    }

    /// Returns all current bonds, ordered by peer id.
    pub fn iter(&self) -> impl Iterator<Item = Bond<M>> + use<M> {
        let states: Vec<_> = self.now().values().map(Arc::clone).collect();
        states.into_iter().map(Bond::new)
    }

    #[doc(hidden)]
    pub fn all_peers(&self) -> Vec<PeerId> {
        self.now().keys().copied().collect()
    }

    /// Returns the connected peers with write permission. State is fetched only from these peers.
    pub(crate) fn peers(&self) -> Vec<PeerId> {
        let now = self.now();
        let writers = now.iter().filter(|(_, bond)| bond.may_write());
        writers.map(|(peer, _)| *peer).collect()
    }

    /// Returns each connected peer, and the newest feature level that the peer supports.
    #[inline(never)]
    #[doc(hidden)]
    pub fn levels(&self) -> BTreeMap<PeerId, Level> {
        // `collect` would compile a sorting function for each state machine.
        let mut levels = BTreeMap::new();
        for (peer, bond) in self.now().iter() {
            levels.insert(*peer, bond.level);
        }
        levels
    }

    pub(crate) fn is_writer(&self, peer: &PeerId) -> bool {
        self.now().get(peer).is_some_and(|bond| bond.may_write())
    }

    /// Returns the current bonds and marks them as seen, so that `changed` waits for the next
    /// change.
    fn now(&self) -> Arc<Map> {
        Arc::clone(&self.bonds.lock().borrow_and_update())
    }

    /// Resolves when a bond has been established or has ended since this value was last read or
    /// waited for. A loop that reads the bonds and then waits therefore misses no change. Stays
    /// pending once the group has ended on this node.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn changed(&self) {
        let mut bonds = self.bonds.lock().clone();
        if bonds.changed().await.is_err() {
            core::future::pending::<()>().await;
        }
        *self.bonds.lock() = bonds;
    }

    /// Returns the bond with this peer.
    pub fn get(&self, peer_id: &PeerId) -> Option<Bond<M>> {
        self.now().get(peer_id).cloned().map(Bond::new)
    }
}

impl<M: StateMachine> Clone for Bonds<M> {
    fn clone(&self) -> Self {
        Self {
            bonds: Mutex::new(self.bonds.lock().clone()),
            machine: PhantomData,
        }
    }
}

impl<M: StateMachine> Default for Bonds<M> {
    /// Returns an empty set of bonds, which never changes.
    fn default() -> Self {
        Self {
            bonds: Mutex::new(watch::Sender::new(Arc::default()).subscribe()),
            machine: PhantomData,
        }
    }
}

impl<M: StateMachine> fmt::Debug for Bonds<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
