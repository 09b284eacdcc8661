//! Acquires a `Lock`, or with a key one of a set of `Locks`.

use {
    super::leases::{self, Lease},
    crate::{
        caller::Context,
        objects,
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{LOCK_KEY, WAIT},
    },
    core::time::Duration,
    mosaik::{
        collections::{
            Error, Guard, Lock, Locks,
            client::{LockClient, LocksClient},
        },
        gateway::{Action, LeaseId, LockLease},
    },
    std::sync::Arc,
    tokio::time::timeout,
};

pub(super) enum Client {
    Single(LockClient),
    Set(LocksClient),
}

pub(super) async fn open(
    context: &Context,
    name: &str,
    key: Option<&str>,
    creates: bool,
) -> Result<Arc<Client>, Problem> {
    let kind = if key.is_some() { "locks" } else { "lock" };
    let opening = async {
        let choice = Box::pin(objects::choose(context, kind, name, creates)).await?;
        let (network, config) = (&context.caller.network, choice.config);
        let client = match key {
            Some(_) => Client::Set(Locks::client_with_config(network, name, config)),
            None => Client::Single(Lock::client_with_config(network, name, config)),
        };
        Ok((client, choice.is_provisional))
    };
    context.handle(kind, &[name], opening).await
}

impl Client {
    pub(super) fn with_id(&self, id: Option<LeaseId>) -> Self {
        match self {
            Self::Single(lock) => Self::Single(lock.clone().with_lease_id(id)),
            Self::Set(locks) => Self::Set(locks.clone().with_lease_id(id)),
        }
    }

    async fn acquire(
        &self,
        key: &str,
        lease: Duration,
        waits: bool,
    ) -> Result<Option<Guard>, Error<()>> {
        match self {
            Self::Single(it) if waits => it.clone().with_lease(lease).acquire().await.map(Some),
            Self::Single(it) => it.clone().with_lease(lease).try_acquire().await,
            Self::Set(it) if waits => it.clone().with_lease(lease).acquire(key).await.map(Some),
            Self::Set(it) => it.clone().with_lease(lease).try_acquire(key).await,
        }
    }

    pub(super) async fn settle(
        &self,
        key: &str,
        lease: &LockLease,
        action: &Action,
    ) -> Result<bool, Error<()>> {
        match self {
            Self::Single(it) => it.settle(lease, action).await,
            Self::Set(it) => it.settle(key.as_bytes(), lease, action).await,
        }
    }
}

pub(crate) async fn claim(request: &Request) -> Result<Reply, Problem> {
    let (context, name, key) = (
        &request.context,
        &request.names[0],
        request.params.get(&LOCK_KEY),
    );
    let id = leases::id(request, &[key.unwrap_or_default()])?;
    let failed = |error| leases::failed(error, id);
    let (lock, length) = (
        open(context, name, key, true).await?.with_id(id),
        leases::length(request),
    );
    let acquire = |waits| Box::pin(lock.acquire(key.unwrap_or_default(), length, waits));
    let mut guard = None;
    if let Some(wait) = request.params.millis(&WAIT).filter(|it| !it.is_zero()) {
        let waiting = context
            .shared
            .stopping
            .run_until_cancelled(timeout(wait, acquire(true)));
        guard = waiting
            .await
            .and_then(Result::ok)
            .transpose()
            .map_err(failed)?
            .flatten();
    }
    // After a wait, this tells a lock that is held from servers that are down.
    if guard.is_none() {
        guard = acquire(false).await.map_err(failed)?;
    }
    let held = || Kind::Held.because(format_args!("lock {name:?} has another holder"));
    let (lease, left) = guard.ok_or_else(held)?.detach();
    Ok(Lease::Lock(name.clone(), key.map(str::to_owned), lease).granted(left, Vec::new()))
}
