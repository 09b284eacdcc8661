//! [`LockClient`] and [`LocksClient`]: locks without a replica.

use {
    super::client,
    crate::{
        Error, Guard, Lock, Locks, MAX_KEY_BYTES,
        error::check_size,
        locks::target::LockTarget,
        remote::Remote,
        types::lock::{Attempt, DEFAULT_LEASE, LockLease, MIN_LEASE},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_peers::util::{
        PeerId,
        leases::{Action, LeaseId},
    },
};

fn attempt(remote: &Remote, name: Option<&[u8]>, lease: Duration) -> Result<Attempt, Error<()>> {
    check_size(name.map_or(0, <[u8]>::len), MAX_KEY_BYTES)?;
    Ok(Attempt::new(
        LockTarget::Remote(remote.clone(), name.map(Bytes::copy_from_slice)),
        remote.local(),
        lease,
    )
    .with_id(remote.lease_id))
}

/// Generates the methods that both clients of locks share.
macro_rules! leased {
    () => {
        const fn of(remote: Remote) -> Self {
            Self {
                remote,
                lease: DEFAULT_LEASE,
            }
        }

        /// Sets the lease of this handle's guards: 10 s by default, and at least 1 s.
        #[must_use]
        pub fn with_lease(mut self, lease: Duration) -> Self {
            self.lease = lease.max(MIN_LEASE);
            self
        }

        /// Returns a handle for one claim or one call of `settle`. Dropping such a guard does not
        /// release the lock, because a repeat may hold it.
        #[doc(hidden)]
        #[must_use]
        pub fn with_lease_id(mut self, id: Option<LeaseId>) -> Self {
            self.remote.lease_id = id;
            self
        }
    };
}

/// A [`Lock`] without a replica. The client renews its own leases, so they end when it dies.
#[derive(Clone)]
pub struct LockClient {
    remote: Remote,
    lease: Duration,
}

client!(open [] Lock => LockClient);
client!([] LockClient);

impl LockClient {
    leased!();

    /// Waits for its turn, and then acquires the lock. See [`Lock::acquire`].
    pub async fn acquire(&self) -> Result<Guard, Error<()>> {
        attempt(&self.remote, None, self.lease)?.wait().await
    }

    /// Acquires the lock if it is free, even if others are waiting for it.
    pub async fn try_acquire(&self) -> Result<Option<Guard>, Error<()>> {
        attempt(&self.remote, None, self.lease)?.once().await
    }

    /// Renews or releases a lease that any client has [detached](Guard::detach). Returns whether it
    /// still held.
    #[doc(hidden)]
    pub async fn settle(&self, lease: &LockLease, action: &Action) -> Result<bool, Error<()>> {
        lease.settle(action, &self.remote, None).await
    }

    /// Returns the node that holds the lock.
    pub async fn holder(&self) -> Result<Option<PeerId>, Error<()>> {
        Ok(self
            .remote
            .get(&[])
            .await?
            .and_then(|held| PeerId::try_from(held.value()).ok()))
    }
}

/// [`Locks`] without a replica. The client renews its own leases, so they end when it dies.
#[derive(Clone)]
pub struct LocksClient {
    remote: Remote,
    lease: Duration,
}

client!(open [] Locks => LocksClient);
client!([] LocksClient);

impl LocksClient {
    leased!();

    /// Waits for its turn, and then acquires the lock. See [`Lock::acquire`].
    pub async fn acquire(&self, name: impl AsRef<[u8]>) -> Result<Guard, Error<()>> {
        attempt(&self.remote, Some(name.as_ref()), self.lease)?
            .wait()
            .await
    }

    /// Acquires the lock if it is free, even if others are waiting for it.
    pub async fn try_acquire(&self, name: impl AsRef<[u8]>) -> Result<Option<Guard>, Error<()>> {
        attempt(&self.remote, Some(name.as_ref()), self.lease)?
            .once()
            .await
    }

    /// Like [`LockClient::settle`].
    #[doc(hidden)]
    pub async fn settle(
        &self,
        name: &[u8],
        lease: &LockLease,
        action: &Action,
    ) -> Result<bool, Error<()>> {
        lease.settle(action, &self.remote, Some(name)).await
    }
}
