//! [`Lock`]: a distributed lock.

use {
    crate::{
        CollectionConfig, Error, StoreId, Token, Version, When,
        locks::{
            disposal::Disposal,
            holding::Holding,
            target::{LockStatus, LockTarget},
            turns::{Step, Waiter},
        },
        reading::recovery_notice::RecoveryNotice,
        remote::Remote,
        replicated::{
            Blueprint, Opening, Replicated, Role, Typed,
            collection_type::LOCK_DESCRIPTION,
            lifecycle::lifecycle,
            release::{release_in_background, release_with_retry},
        },
        state::{Lease, LeaseOperation, Raw, Schema, timers},
        when::Pending,
    },
    bytes::Bytes,
    core::{future::Future, time::Duration},
    mosaik_groups::GroupStatus,
    mosaik_node::Network,
    mosaik_peers::util::{
        GroupId, PeerId, impl_debug,
        leases::{Action, LeaseId},
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    tokio::{sync::watch, time::Instant},
    tokio_util::task::AbortOnDropHandle,
};

pub(crate) const DEFAULT_LEASE: Duration = Duration::from_secs(10);
/// The minimum lease duration. It is long enough for several renewal attempts.
pub(crate) const MIN_LEASE: Duration = Duration::from_secs(1);
const RENEWALS_PER_LEASE: u32 = 4;
/// How often the holder of a long lease checks that an operator has not broken the lock.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A distributed lock, for mutual exclusion or leader election.
///
/// ```no_run
/// use mosaik::{collections::{CollectionConfig, Lock, Map}, groups::ConsensusConfig};
///
/// # async fn bill_customers(_: &Map<String, u64>) {}
/// # async fn example(network: &mosaik::Network) -> Result<(), Box<dyn std::error::Error>> {
/// // Require two of the three nodes with data directories, so that a partition cannot create two holders.
/// let consensus = ConsensusConfig::builder().with_min_voters(2).build()?;
/// let config = CollectionConfig::default().with_consensus(consensus);
/// let lock = Lock::new_with_config(network, "billing", config);
/// let bills = Map::<String, u64>::writer(network, "bills");
///
/// let guard = lock.acquire().await?;
/// // Fenced writes fail once the next holder has written.
/// let bills = bills.fenced(guard.token());
/// tokio::select! {
///     () = bill_customers(&bills) => guard.release().await?,
///     () = guard.lost() => eprintln!("lost the lock; another node takes over"),
/// }
/// # Ok(())
/// # }
/// ```
///
/// The lease renews automatically. If the holder dies or is partitioned, the lock becomes free when
/// the lease expires, and [`Guard::lost`] resolves before that. A paused process cannot notice the
/// loss, so fence its writes with a [`Token`].
///
/// If the group recovers from a lost majority, it may have lost the record of the current holder.
/// In that case nobody can acquire the lock for one lease period.
///
/// Calls of [`Lock::acquire`] get the lock in the order in which they began to wait. A cancelled
/// call gives up its place at once. If the next waiter leaves the lock free for one to two seconds,
/// as when its node has died, it is passed over. Up to 16,384 waiters have a place; others wait for
/// one.
///
/// On a network that reaches other machines, founding a lock takes servers, or a
/// data directory and a stated [`min_voters`](CollectionConfig::with_voters). Other nodes only join
/// it, and vote only with a data directory. Their calls fail with [`Error::NotKept`] if nobody has
/// founded it within 15 s. A group restored from a backup may reissue tokens that it issued after
/// the backup.
///
/// Each `Lock` is a group, which takes `bootstrap_delay` (3 s) to form. For a lock per order or
/// user, use [`Locks`](crate::Locks). A node with a data directory erases a free lock
/// when its last handle is dropped, unless another node has ever joined it or `min_voters` is set.
/// Tokens keep increasing if the lock is opened again.
///
/// # Cancel safety
/// A cancelled `acquire` or `try_acquire` releases the lock if it had won it. As with Tokio's
/// `Mutex`, it loses its place among the waiters, so in a loop, create the future once and pin it.
#[derive(Clone)]
pub struct Lock {
    disposal: Option<Disposal>,
    shared: Replicated<Lease>,
    local: PeerId,
    lease: Duration,
}

impl_debug! { Lock { group: .group_id(), holder: .holder(), .. } }

impl Typed for Lock {
    type State = Lease;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Lease> {
        let of = (LOCK_DESCRIPTION.to_owned(), Schema::none());
        Blueprint::new(Opening::new(store, config), of, Lease::default())
    }
}

impl Lock {
    /// Opens a lock.
    pub fn new(network: &Network, store_id: impl Into<StoreId>) -> Self {
        Self::new_with_config(network, store_id, CollectionConfig::default())
    }

    /// Opens a lock with custom settings. With [`CollectionConfig::without_vote`], this node can
    /// use or watch the lock, but other nodes must provide the quorum.
    pub fn new_with_config(
        network: &Network,
        store_id: impl Into<StoreId>,
        config: impl Into<CollectionConfig>,
    ) -> Self {
        let config = config.into();
        let shared = Self::blueprint(store_id.into(), config).open(network, Role::Writer);
        Self {
            disposal: Disposal::new(network, &shared),
            shared,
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

    /// Waits for its turn, and then acquires the lock.
    ///
    /// Keeps waiting while there is no quorum, and logs why; select on [`When::stalled`] to give
    /// up. Dropping the future cancels the attempt. Fails if the network closes, the lock has
    /// stopped on this node, or this node has no ticket.
    #[mosaik_macros::precompiled]
    pub async fn acquire(&self) -> Result<Guard, Error<()>> {
        self.shared.wait_for("a lock", self.attempt().wait()).await
    }

    /// Acquires the lock if it is free, even if others are waiting for it.
    #[mosaik_macros::precompiled]
    pub async fn try_acquire(&self) -> Result<Option<Guard>, Error<()>> {
        self.attempt().once().await
    }

    fn attempt(&self) -> Attempt {
        let target = LockTarget::Single(self.shared.clone(), self.disposal.clone());
        Attempt::new(target, self.local, self.lease)
    }

    /// Returns the holder according to the local replica. In leader election, this is the leader.
    pub fn holder(&self) -> Option<PeerId> {
        let held = self.shared.store.read().state.held.clone()?;
        PeerId::try_from(held.value()).ok()
    }

    /// Returns the current acquisition according to the local replica.
    #[doc(hidden)]
    pub fn holding(&self) -> Option<Holding> {
        Holding::of(LockTarget::Single(self.shared.clone(), None))
    }

    /// Returns a handle for awaiting state changes. [`When::updated`] also fires on a new holder.
    pub const fn when(&self) -> &When {
        &self.shared.when
    }

    /// Returns the id of the group that keeps the lock.
    pub fn group_id(&self) -> &GroupId {
        self.shared.id()
    }

    /// Returns this node's view of the group that replicates the lock.
    pub fn status(&self) -> GroupStatus {
        self.shared.status()
    }

    lifecycle!(member);
    lifecycle!(writer);
}

/// An attempt to acquire a lock. Dropping it releases the lock, even with a request in flight.
pub(crate) struct Attempt {
    target: LockTarget,
    name: Digest,
    /// If set, the attempt waits under its name, but holds the lock under this id, as do its
    /// repeats. Dropping the attempt then only ends the wait.
    id: Option<LeaseId>,
    holder: PeerId,
    lease: Duration,
    /// Whether this attempt may hold the lock or a place among its waiters, now or later.
    is_pending: bool,
    recovery: RecoveryNotice,
}

type Released = Pending<Result<Version, Error<()>>>;

/// The fencing token, and the local time until which the lease is sure to be valid.
type Held = (Token, Instant);

impl Attempt {
    pub(crate) fn new(target: LockTarget, holder: PeerId, lease: Duration) -> Self {
        Self {
            target,
            name: Digest::random(),
            id: None,
            holder,
            lease,
            is_pending: false,
            recovery: RecoveryNotice::default(),
        }
    }

    pub(crate) const fn with_id(mut self, id: Option<LeaseId>) -> Self {
        self.id = id;
        self
    }

    /// Returns the name under which the attempt holds the lock.
    fn holding_name(&self) -> Digest {
        self.id.map_or(self.name, |id| id.0)
    }

    /// Waits until the lock is acquired.
    pub(crate) async fn wait(mut self) -> Result<Guard, Error<()>> {
        let mut waiter = Waiter::default();
        loop {
            match self.step(&mut waiter).await {
                Ok(Some(held)) => return Ok(Guard::new(self, held)),
                Ok(None) => {}
                Err(error) if error.is_transient() => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => return Err(error),
            }
        }
    }

    async fn step(&mut self, waiter: &mut Waiter) -> Result<Option<Held>, Error<()>> {
        let lock_status = self.look().await?;
        // An earlier request whose outcome was unknown may have won the lock.
        let token = match self.id {
            Some(id) => self.target.look(&id.bytes(), self.lease).await?.token,
            None => lock_status.token,
        };
        let step = match token {
            Some(_) => Step::Acquire,
            None => waiter.next(lock_status.view, Instant::now()),
        };
        match step {
            Step::Acquire => {
                if let Some(held) = self.acquire().await? {
                    return Ok(Some(held));
                }
                waiter.note_lost();
                self.recovery
                    .note(lock_status.is_waiting_out, self.target.id(), self.lease);
                // The lock looks free, so retry until a forgotten holder's lease must have expired.
                if lock_status.is_waiting_out {
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            Step::Wait { place, evict_upto } => {
                self.is_pending = true;
                let waited = self.target.submit(LeaseOperation::Wait {
                    attempt: self.name(),
                    place,
                    evict_upto,
                });
                waiter.note_waited(
                    waited.await?.as_u64(),
                    self.look().await?.view,
                    Instant::now(),
                );
            }
            // The next step is decided in the same way after a change and after a timeout.
            Step::Sleep(until) => {
                tokio::time::timeout_at(until, self.target.changed(lock_status.view.version))
                    .await
                    .unwrap_or(Ok(()))?;
            }
        }
        Ok(None)
    }

    pub(crate) async fn once(mut self) -> Result<Option<Guard>, Error<()>> {
        let held = self.acquire().await?;
        self.is_pending &= held.is_some();
        Ok(held.map(|held| Guard::new(self, held)))
    }

    async fn look(&self) -> Result<LockStatus, Error<()>> {
        self.target.look(self.name().0, self.lease).await
    }

    fn name(&self) -> Raw<'_> {
        Raw(&self.name.as_bytes()[..16])
    }

    /// Returns the time until which a lease requested at `asked` is sure to be valid, even if
    /// the leader's clock jumps forward once.
    fn until(&self, asked: Instant) -> Instant {
        asked + timers::guaranteed(self.lease)
    }

    async fn acquire(&mut self) -> Result<Option<Held>, Error<()>> {
        if let LockTarget::Single(shared, Some(disposal)) = &self.target {
            disposal.raise_tokens(shared).await?;
        }
        let asked = Instant::now();
        let held = self.request().await?;
        // The lease counts from when the request was sent, so a slow request (for example during an
        // election) uses much of it up. In that case, renew the lease right away.
        if held.is_some() && asked.elapsed() > self.lease / RENEWALS_PER_LEASE {
            let asked = Instant::now();
            let held = self.request().await?;
            // Another node may have the lock by now.
            return if held.is_some() && asked.elapsed() >= self.lease {
                Err(Error::Unknown(()))
            } else {
                Ok(held)
            };
        }
        Ok(held)
    }

    async fn request_with_id(&self, id: LeaseId) -> Result<Option<Held>, Error<()>> {
        let (attempt, lease) = (Raw(&id.bytes()), timers::millis(self.lease));
        let acquired = self
            .target
            .clone()
            .with_id(self.id)
            .submit(LeaseOperation::Acquire {
                attempt,
                holder: Raw(self.holder.as_bytes()),
                lease,
            });
        if !acquired.await?.applied() {
            return Ok(None);
        }
        // That may have been a repeat, whose lease is of unknown age.
        let asked = Instant::now();
        self.target
            .submit(LeaseOperation::Renew(attempt, lease))
            .await?;
        let token = self.target.look(attempt.0, self.lease).await?.token;
        let token = token.ok_or(Error::LeaseEnded)?;
        Ok(Some((token, self.until(asked))))
    }

    async fn request(&mut self) -> Result<Option<Held>, Error<()>> {
        if let Some(id) = self.id {
            return Box::pin(self.request_with_id(id)).await;
        }
        let asked = Instant::now();
        self.is_pending = true;
        let acquired = self.target.submit(LeaseOperation::Acquire {
            attempt: self.name(),
            holder: Raw(self.holder.as_bytes()),
            lease: timers::millis(self.lease),
        });
        acquired.await?;
        // There is no fencing token if someone else has the lock or our lease already expired.
        let token = self.look().await?.token;
        if let (LockTarget::Single(_, Some(disposal)), Some(token)) = (&self.target, token) {
            disposal.raise_floor(token.number).await;
        }
        Ok(token.map(|token| (token, self.until(asked))))
    }

    /// Returns a closure that submits a command to release the lock. Call it again to retry.
    fn release(&self) -> impl Fn() -> Released + Send + 'static {
        let (target, name) = (self.target.clone(), self.name);
        move || {
            let operation = LeaseOperation::Release(Raw(&name.as_bytes()[..16]));
            target.submit(operation)
        }
    }

    /// Renews the lease until the lock is lost.
    async fn keep_renewing(
        target: LockTarget,
        name: Digest,
        lease: Duration,
        held: watch::Sender<Instant>,
    ) {
        let attempt = &name.as_bytes()[..16];
        let (mut delay, mut grants) = (None, target.grants());
        loop {
            let until = *held.borrow();
            let next = Instant::now() + delay.take().unwrap_or(lease / RENEWALS_PER_LEASE);
            let changed = async {
                grants.as_mut()?.changed().await.ok()?;
                // This handle's server may learn of the change after the one that has announced it.
                tokio::time::sleep(5 * RETRY_DELAY).await;
                Some(())
            };
            // A lock that looks broken is only renewed early. The renewal decides whether it is
            // lost.
            let looks_broken = async {
                loop {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                    if target
                        .look(attempt, lease)
                        .await
                        .is_ok_and(|lock_status| lock_status.token.is_none())
                    {
                        break;
                    }
                }
            };
            tokio::select! {
                () = tokio::time::sleep_until(next.min(until)) => {}
                Some(()) = changed => {}
                () = looks_broken => {}
            }
            let asked = Instant::now();
            if asked >= until {
                return;
            }
            let operation = LeaseOperation::Renew(Raw(attempt), timers::millis(lease));
            let renewed = target.submit(operation);
            match tokio::time::timeout_at(until, renewed).await {
                Ok(Ok(version)) if version.applied() => {
                    held.send_replace(asked + timers::guaranteed(lease));
                }
                // The lock was lost, or the renewal timed out.
                Ok(Ok(_)) | Err(_) => return,
                Ok(Err(Error::Denied((), why))) => {
                    return warn!(lock = ?target.id(), "the lock is lost: {why}");
                }
                // The lease may still be valid, so retry.
                Ok(Err(error)) => {
                    debug!(lock = ?target.id(), %error, "renewal failed");
                    delay = error.is_transient().then_some(RETRY_DELAY);
                }
            }
        }
    }
}

impl Drop for Attempt {
    fn drop(&mut self) {
        if self.is_pending {
            // The release is applied after any request that is still in flight, so it frees the
            // lock or the place even if that request succeeds.
            release_in_background(self.target.tasks(), self.release());
        }
    }
}

/// Holds a [`Lock`], and releases it when dropped.
///
/// # Cancel safety
/// `lost` is cancel safe. A cancelled `release` goes on in the background.
#[must_use = "the lock is released when its guard is dropped"]
pub struct Guard {
    attempt: Attempt,
    token: Token,
    /// The lease deadline. The channel closes when the lock is lost.
    held: watch::Receiver<Instant>,
    _keeping: AbortOnDropHandle<()>,
}

impl Guard {
    fn new(attempt: Attempt, (token, until): Held) -> Self {
        let (keeps, held) = watch::channel(until);
        let keeping = Attempt::keep_renewing(
            attempt.target.clone(),
            attempt.holding_name(),
            attempt.lease,
            keeps,
        );
        let keeping = attempt.target.tasks().spawn_owned(keeping);
        Self {
            attempt,
            token,
            held,
            _keeping: keeping,
        }
    }

    /// Returns this holder's fencing token.
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Returns `true` if the lease is still valid, as far as this node knows.
    pub fn is_held(&self) -> bool {
        // Check the deadline too: after a process pause, the renewal task may not have run yet.
        self.held.has_changed().is_ok() && Instant::now() < *self.held.borrow()
    }

    /// Resolves when the lock is lost, because the lease could not be renewed or the network has
    /// closed. No other node holds the lock before then, unless this process was paused or an
    /// operator ran `mosaik lock break`.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let mut held = self.held.clone();
        async move { while held.changed().await.is_ok() {} }
    }

    /// Stops renewing, and turns the lease into data. Also returns for how long the lease is sure
    /// to be valid.
    #[doc(hidden)]
    pub fn detach(mut self) -> (LockLease, Duration) {
        self.attempt.is_pending &= self.attempt.id.is_some();
        let lease = LockLease {
            attempt: self.attempt.holding_name(),
            token: self.token,
            lease_ms: timers::millis(self.attempt.lease),
        };
        let left = self.held.borrow().saturating_duration_since(Instant::now());
        (lease, left)
    }

    /// Releases the lock, unless it was already lost. On failure, the lease is left to expire.
    #[mosaik_macros::precompiled]
    pub async fn release(mut self) -> Result<(), Error<()>> {
        let released = release_with_retry(self.attempt.release()).await;
        self.attempt.is_pending = false;
        released.map(drop)
    }
}

impl_debug! { Guard { token, is_held: .is_held(), .. } }

/// The lease of a lock, which any client of that lock can renew or release.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockLease {
    attempt: Digest,
    token: Token,
    lease_ms: u64,
}

impl LockLease {
    /// Returns how long a renewal is sure to last.
    pub fn length(&self) -> Duration {
        timers::guaranteed(Duration::from_millis(self.lease_ms))
    }

    /// Returns the holder's fencing token.
    pub const fn token(&self) -> Token {
        self.token
    }

    /// Returns whether the lock was still held.
    pub(crate) async fn settle(
        &self,
        action: &Action,
        remote: &Remote,
        name: Option<&[u8]>,
    ) -> Result<bool, Error<()>> {
        let target = LockTarget::Remote(remote.clone(), name.map(Bytes::copy_from_slice));
        let target = target.with_id(remote.lease_id);
        let attempt = Raw(&self.attempt.as_bytes()[..16]);
        let operation = match action {
            Action::Renew => LeaseOperation::Renew(attempt, self.lease_ms),
            _ => LeaseOperation::Release(attempt),
        };
        Ok(target.submit(operation).await?.applied())
    }
}

mosaik_peers::util::pinned::shapes!("leases of locks": LockLease);
