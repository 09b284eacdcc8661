//! [`Gate`]: keeps a handle from using a collection that is sealed, half copied, or held by an
//! unverified server.

use {
    crate::{
        Error, Token, Version,
        machine::{Machine, Store},
        state::{State, snapshot::Content, succession::Phase},
        when::{Conditions, Pending},
    },
    core::time::Duration,
    mosaik_groups::{Consistency, Group, Halted, Index, Shared},
    mosaik_peers::util::texts,
    mosaik_state::cluster::grants::Need,
    std::sync::Arc,
    tokio::{
        sync::watch,
        time::{sleep, timeout},
    },
};

/// How long a call waits for a migration or a keeper before it fails with `Offline`.
const WAIT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(20);

pub struct Gate<S: State> {
    pub(crate) store: Arc<Store<S>>,
    pub(crate) group: Group<Machine>,
    /// Whether the handle has a migration, and so must not use the collection before that has
    /// begun.
    pub(crate) expects_migration: bool,
    /// On a client, whether it has verified a keeper. This is needed because a replica joins any
    /// node that has the group's key.
    pub(crate) keepers: Option<watch::Receiver<bool>>,
}

/// Returns the result of the operation at `index`, which has carried `token`.
pub(crate) fn outcome<S: State>(
    content: &Content<S>,
    index: Index,
    token: Option<Token>,
) -> Result<Version, Error<()>> {
    let succession = &content.succession;
    match content.had_effect(index.as_u64()) {
        // This includes earlier operations that merely had no effect, which are just as safe to
        // repeat.
        Some(false) if index.as_u64() <= succession.last_blocked => {
            Err(match succession.migration() {
                Some(seal) => Error::Migrated((), seal.successor),
                None if succession.is_full && succession.seal.is_none() => Error::Full(()),
                None => Error::Offline(()),
            })
        }
        // The token may have become stale only afterwards, but a retry is just as futile then.
        Some(false) if token.is_some_and(|token| content.fences.is_stale(token.stored())) => {
            Err(Error::Fenced(()))
        }
        Some(applied) => Ok(Version::new(index, applied)),
        None => Err(Error::Unknown(())),
    }
}

/// Returns an error if the servers have given the name to another collection. A replica that
/// `is_kept` gets none: it asks the keepers, who know whether the other collection has content.
fn name_lost_error<S: State>(store: &Store<S>, is_kept: bool) -> Option<Error<()>> {
    let why = "the servers have given this name to a collection with other types or settings; see `mosaik ls`";
    (!is_kept && store.read().succession.handover().is_some())
        .then(|| Error::NotKept((), why.to_owned()))
}

/// Returns the cause if the replica has stopped, or could not start.
pub(super) fn halted(group: &Shared) -> Option<Error<()>> {
    Some(Error::Halted((), group.status.lock().halted.clone()?))
}

impl<S: State> Store<S> {
    fn is_waiting(&self, expects_migration: bool) -> bool {
        let succession = &self.read().succession;
        succession.is_arriving() || expects_migration && !succession.has_arrived()
    }

    /// Resolves when `condition` holds, and checks it again whenever `standing` is notified.
    pub(crate) async fn until(&self, condition: impl Fn() -> bool) {
        let mut standing = self.standing.subscribe();
        while !condition() {
            // `self` keeps the channel open.
            let _ = standing.changed().await;
        }
    }

    /// Returns the error if the collection is sealed or its migration has failed, which waiting
    /// does not resolve.
    fn unusable_reason(&self, expects_migration: bool) -> Option<Error<()>> {
        let seal = self.read().succession.migration();
        seal.map(|seal| Error::Migrated((), seal.successor))
            .or_else(|| {
                let failure = self
                    .is_waiting(expects_migration)
                    .then(|| self.failure.lock().clone())?;
                Some(Error::MigrationFailed((), failure?))
            })
    }

    async fn arrived(&self, expects_migration: bool) -> Result<(), Error<()>> {
        let is_decided = || !self.is_waiting(expects_migration) || self.failure.lock().is_some();
        if !is_decided() {
            Box::pin(timeout(WAIT_TIMEOUT, self.until(is_decided)))
                .await
                .map_err(|_| Error::Offline(()))?;
        }
        self.unusable_reason(expects_migration).map_or(Ok(()), Err)
    }
}

impl<S: State> Gate<S> {
    pub(crate) fn is_waiting(&self) -> bool {
        self.store.is_waiting(self.expects_migration) || self.unverified().is_some()
    }

    fn unverified(&self) -> Option<watch::Receiver<bool>> {
        self.keepers
            .as_ref()
            .filter(|verified| !*verified.borrow())
            .cloned()
    }

    fn verified(&self) -> impl Future<Output = Result<(), Error<()>>> + Send + Sync + use<S> {
        let unverified = self.unverified();
        async move {
            let Some(mut keepers) = unverified else {
                return Ok(());
            };
            let answered = Box::pin(timeout(
                WAIT_TIMEOUT,
                keepers.wait_for(|is_verified| *is_verified),
            ))
            .await;
            answered
                .map_err(|_| Error::Offline(()))?
                .map(drop)
                .map_err(|_| Error::NetworkDown)
        }
    }

    pub(crate) fn unusable_reason(&self) -> Option<Error<()>> {
        name_lost_error(&self.store, self.group.is_founded_once())
            .or_else(|| self.store.unusable_reason(self.expects_migration))
    }

    /// Fails if this node is known to lack the grant for `need`. The servers would discard the
    /// command, and its outcome would be unknown.
    pub(crate) fn check_grant(&self, need: Need) -> Result<(), Error<()>> {
        self.group
            .shared()
            .grants()
            .and_then(|grants| grants.refusal(need))
            .map_or(Ok(()), |why| Err(Error::Denied((), why)))
    }

    /// Returns whether the prefix's limit lets one write add this many bytes.
    pub(crate) fn has_capacity(&self, bytes: usize) -> bool {
        bytes == 0
            || self
                .group
                .shared()
                .grants()
                .is_none_or(|grants| grants.has_room(bytes))
    }

    /// Resolves once [`Self::check_grant`] may answer otherwise than at the time of this call.
    pub(crate) fn grants_changed(&self) -> impl Future<Output = ()> + Send + Sync + use<S> {
        let shared = self.group.shared();
        let known = shared.grants().map(|grants| grants.are_known.subscribe());
        async move {
            if let Some(mut known) = known
                && known.changed().await.is_ok()
            {
                return;
            }
            core::future::pending::<()>().await;
        }
    }

    /// Like [`Self::check_grant`], but first waits until the servers have told this node its
    /// grants.
    pub(crate) async fn check_grants(&self, needs: &[Need]) -> Result<(), Error<()>> {
        if self.group.shared().grants().is_some() {
            self.verified().await?;
        }
        needs.iter().try_for_each(|need| self.check_grant(*need))
    }

    pub(crate) async fn arrived(&self) -> Result<(), Error<()>> {
        self.verified().await?;
        self.store.arrived(self.expects_migration).await
    }

    /// Returns a function that replaces `Offline` with the reason why the collection is not
    /// created, if there is one by then.
    pub(crate) fn error_explainer<T>(&self) -> impl FnOnce(Error<T>) -> Error<T> + use<S, T> {
        let refusal = self.group.refusal();
        move |error| match (error, refusal()) {
            (Error::Offline(item), Some(why)) => Error::of_keepers(item, why),
            (Error::NotAllowed(item), Some(why)) if texts::is_denial(&why) => {
                Error::Denied(item, why)
            }
            (error, _) => error,
        }
    }

    /// Resolves when the replica has every command committed before the call, even if it is sealed.
    pub fn barrier(&self) -> impl Future<Output = Result<(), Error<()>>> + Send + Sync + use<S> {
        let (answer, explain) = (
            self.group.query((), Consistency::Strong),
            self.error_explainer(),
        );
        let (verified, group) = (self.verified(), self.group.shared());
        async move {
            verified.await?;
            answer
                .await
                .map(drop)
                .map_err(|error| halted(&group).unwrap_or_else(|| explain(Error::of_query(error))))
        }
    }

    pub(crate) fn refreshed(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + use<S> {
        let (barrier, store, expects_migration) = (
            self.barrier(),
            Arc::clone(&self.store),
            self.expects_migration,
        );
        let is_kept = self.group.is_founded_once();
        async move {
            barrier.await?;
            name_lost_error(&store, is_kept).map_or(Ok(()), Err)?;
            store.arrived(expects_migration).await?;
            Ok(Version::new(Index::from(store.read().version), true))
        }
    }

    /// Resolves with the result of `check` on a replica that has caught up. A replica that replays
    /// its log may pass through a seal that has been lifted since.
    async fn confirmed<T>(&self, check: impl Fn() -> Option<T>) -> T {
        loop {
            self.store.until(|| check().is_some()).await;
            self.group.when().online().await;
            if self.barrier().await.is_ok()
                && let Some(found) = check()
            {
                return found;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

impl<S: State> Conditions for Gate<S> {
    fn usable(self: Arc<Self>) -> Pending<()> {
        Box::pin(async move {
            while self.verified().await.is_err() {
                sleep(RETRY_DELAY).await;
            }
            self.confirmed(|| {
                (!self.is_waiting() && self.unusable_reason().is_none()).then_some(())
            })
            .await;
        })
    }

    fn unusable(self: Arc<Self>) -> Pending<Error<()>> {
        Box::pin(async move {
            // The voters of a migrated collection stop, so a final seal must not need a majority.
            let is_final = || {
                self.store
                    .read()
                    .succession
                    .seal
                    .is_some_and(|seal| seal.phase != Phase::Pending)
            };
            let stopped = async {
                self.group.ended().await;
                match halted(&self.group.shared()) {
                    Some(error @ Error::Halted((), Halted::FeatureLevel { .. })) => error,
                    Some(error) if self.group.config().refusal.is_some() => error,
                    _ => core::future::pending().await,
                }
            };
            let mut stopped = core::pin::pin!(stopped);
            loop {
                tokio::select! {
                    error = &mut stopped => return error,
                    error = self.confirmed(|| self.unusable_reason()) => return error,
                    () = self.store.until(is_final) => if let Some(error) = self.unusable_reason() { return error; },
                }
            }
        })
    }
}
