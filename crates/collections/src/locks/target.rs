//! [`LockTarget`]: identifies the lock being acquired or held, and how it is reached.

use {
    super::disposal::Disposal,
    crate::{
        Error, Token, Version,
        machine::Served,
        remote::Remote,
        replicated::Replicated,
        state::{Lease, LeaseOperation, Leases, timers::millis},
        when::Pending,
        wire::{Read, Request, View},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_peers::{
        transport::tasks::Tasks,
        util::{GroupId, leases::LeaseId},
    },
    tokio::sync::watch,
};

#[derive(Clone)]
pub(crate) enum LockTarget {
    /// A standalone lock, replicated by its own consensus group.
    Single(Replicated<Lease>, Option<Disposal>),
    Named(Replicated<Leases>, Bytes),
    /// A standalone or named lock on a server.
    Remote(Remote, Option<Bytes>),
}

/// The status of a lock, as seen by one attempt to acquire it.
pub(crate) struct LockStatus {
    pub(crate) view: View,
    /// Set if the attempt holds the lock.
    pub(crate) token: Option<Token>,
    /// Whether a recovery may have erased the record of a holder whose lease is still running.
    pub(crate) is_waiting_out: bool,
}

fn look<S: Served>(
    shared: &Replicated<S>,
    name: &[u8],
    attempt: &[u8],
    lease: Duration,
) -> LockStatus {
    let (view, token) = S::lock_status(&shared.store.read(), shared.id(), name, attempt);
    LockStatus {
        view,
        token,
        is_waiting_out: shared.is_waiting_out(lease),
    }
}

async fn changed<S: Served>(shared: &Replicated<S>, seen: u64) -> Result<(), Error<()>> {
    let updated = shared.when.updated();
    if shared.version().as_u64() == seen {
        updated.await;
    }
    Ok(())
}

impl LockTarget {
    pub(crate) fn id(&self) -> &GroupId {
        match self {
            Self::Single(shared, _) => shared.id(),
            Self::Named(shared, _) => shared.id(),
            Self::Remote(remote, _) => remote.id(),
        }
    }

    /// Returns a target for one command, which takes effect at most once if there is an id.
    pub(crate) fn with_id(self, id: Option<LeaseId>) -> Self {
        match (self, id) {
            (Self::Remote(remote, name), Some(id)) => {
                Self::Remote(remote.with_write_id(&id.bytes()), name)
            }
            (target, _) => target,
        }
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        match self {
            Self::Single(shared, _) => &shared.tasks,
            Self::Named(shared, _) => &shared.tasks,
            Self::Remote(remote, _) => remote.tasks(),
        }
    }

    /// Fires when a node with credentials may have lost its right to the lock.
    pub(crate) fn grants(&self) -> Option<watch::Receiver<bool>> {
        let shared = match self {
            Self::Single(replica, _) => replica.group.shared(),
            Self::Named(replica, _) => replica.group.shared(),
            Self::Remote(remote, _) => return remote.grants(),
        };
        Some(shared.grants()?.are_known.subscribe())
    }

    pub(crate) async fn look(
        &self,
        attempt: &[u8],
        lease: Duration,
    ) -> Result<LockStatus, Error<()>> {
        Ok(match self {
            Self::Single(shared, _) => look(shared, &[], attempt, lease),
            Self::Named(shared, name) => look(shared, name, attempt, lease),
            Self::Remote(remote, name) => {
                let (name, attempt) = (
                    name.clone().unwrap_or_default(),
                    Bytes::copy_from_slice(attempt),
                );
                let answer = remote
                    .read(Read::Lock {
                        name,
                        attempt,
                        lease: millis(lease),
                    })
                    .await?;
                LockStatus {
                    view: answer.view.unwrap_or_default(),
                    token: answer.token,
                    is_waiting_out: answer.is_waiting_out,
                }
            }
        })
    }

    /// Resolves when the lock's version may differ from `seen`.
    pub(crate) async fn changed(&self, seen: u64) -> Result<(), Error<()>> {
        match self {
            Self::Single(shared, _) => changed(shared, seen).await,
            Self::Named(shared, _) => changed(shared, seen).await,
            Self::Remote(remote, _) => remote.call(Request::Wait(seen)).await.map(drop),
        }
    }

    pub(crate) fn submit(
        &self,
        operation: LeaseOperation<'_>,
    ) -> Pending<Result<Version, Error<()>>> {
        let key = |name: &[u8]| *self.id().derive(name).as_bytes();
        match self {
            Self::Single(shared, _) => Box::pin(shared.submit((), Ok(operation))),
            Self::Named(shared, name) => Box::pin(shared.submit((), Ok((key(name), operation)))),
            Self::Remote(remote, name) => {
                let encoded = match name {
                    Some(name) => postcard::to_stdvec(&(key(name), operation)),
                    None => postcard::to_stdvec(&operation),
                };
                let sent = remote.send(encoded, None, false);
                Box::pin(async move { Ok(sent.await?.version()) })
            }
        }
    }
}
