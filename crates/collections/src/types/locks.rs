//! [`Locks`]: any number of named locks in one group.

use {
    super::lock::{Attempt, DEFAULT_LEASE, MIN_LEASE},
    crate::{
        CollectionConfig, Error, Guard, StoreId, When,
        locks::{holding::Holding, target::LockTarget},
        replicated::{
            Blueprint, Opening, Replicated, Role, Typed, collection_type::LOCKS_DESCRIPTION,
            lifecycle::lifecycle,
        },
        state::{Leases, Schema},
    },
    core::time::Duration,
    mosaik_groups::GroupStatus,
    mosaik_node::Network,
    mosaik_peers::util::{GroupId, PeerId},
};

/// A set of named locks that share one group, for example one lock per customer order.
///
/// Each name behaves like a [`Lock`](crate::Lock), including its leases, tokens, order
/// of waiters and need for `min_voters`. The limit on waiters applies to all names together.
/// Acquiring a free lock takes a single commit, and a free lock takes no space.
///
/// ```
#[doc = mosaik_peers::util::example!()]
/// use mosaik::collections::Locks;
///
/// let orders = Locks::new(network, "orders");
/// let guard = orders.acquire("order 17").await?;
/// println!("shipping with token {}", guard.token());
/// guard.release().await?;
/// # Ok(()) }
/// ```
///
/// # Cancel safety
/// As for [`Lock`](crate::Lock#cancel-safety).
#[derive(Clone, Debug)]
pub struct Locks {
    shared: Replicated<Leases>,
    local: PeerId,
    lease: Duration,
}

impl Typed for Locks {
    type State = Leases;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Leases> {
        let of = (LOCKS_DESCRIPTION.to_owned(), Schema::none());
        Blueprint::new(Opening::new(store, config), of, Leases::default())
    }
}

impl Locks {
    /// Opens a set of locks.
    pub fn new(network: &Network, store_id: impl Into<StoreId>) -> Self {
        Self::new_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens a set of locks, with settings.
    pub fn new_with_config(
        network: &Network,
        store_id: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> Self {
        let config = config.into();
        Self {
            shared: Self::blueprint(store_id.into(), config).open(network, Role::Writer),
            local: network.local().id(),
            lease: DEFAULT_LEASE,
        }
    }

    /// Sets the lease of this handle's guards: 10 s by default, and at least 1 s.
    #[must_use]
    pub fn with_lease(mut self, lease: Duration) -> Self {
        self.lease = lease.max(MIN_LEASE);
        self
    }

    /// Waits until this node holds the named lock. See
    /// [`Lock::acquire`](crate::Lock::acquire).
    pub async fn acquire(&self, name: impl AsRef<[u8]>) -> Result<Guard, Error<()>> {
        let attempt = Attempt::new(self.target(name), self.local, self.lease);
        self.shared.wait_for("a lock", attempt.wait()).await
    }

    /// Takes the named lock if it is free, even if others are waiting for it.
    pub async fn try_acquire(&self, name: impl AsRef<[u8]>) -> Result<Option<Guard>, Error<()>> {
        Attempt::new(self.target(name), self.local, self.lease)
            .once()
            .await
    }

    /// Returns the named lock's holder according to the local replica.
    pub fn holder(&self, name: impl AsRef<[u8]>) -> Option<PeerId> {
        let id = self.group_id().derive(name.as_ref());
        let content = self.shared.store.read();
        PeerId::try_from(content.state.holder(id.as_bytes())?).ok()
    }

    /// Returns the named lock's current acquisition according to the local replica.
    #[doc(hidden)]
    pub fn holding(&self, name: impl AsRef<[u8]>) -> Option<Holding> {
        Holding::of(self.target(name))
    }

    /// Returns a handle for awaiting conditions on this collection, such as being online.
    pub const fn when(&self) -> &When {
        &self.shared.when
    }

    /// Returns the id of the group that keeps the locks.
    pub fn group_id(&self) -> &GroupId {
        self.shared.id()
    }

    /// Returns this node's view of the group that replicates the locks.
    pub fn status(&self) -> GroupStatus {
        self.shared.status()
    }

    lifecycle!(member);
    lifecycle!(writer);

    fn target(&self, name: impl AsRef<[u8]>) -> LockTarget {
        LockTarget::Named(self.shared.clone(), name.as_ref().to_vec().into())
    }
}
