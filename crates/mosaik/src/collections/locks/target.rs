//! [`Target`]: identifies the lock being acquired or held, either standalone or in a collection.

use {
    super::{disposal::Disposal, turns::View},
    crate::{
        collections::{
            Error, Version,
            replicated::Replicated,
            state::{Lease, LeaseOperation, Leases},
        },
        transport::tasks::Tasks,
    },
    futures::future::Either,
    mosaik_primitives::Digest,
};

#[derive(Clone)]
pub(crate) enum Target {
    /// A standalone lock, replicated by its own consensus group.
    Single(Replicated<Lease>, Option<Disposal>),
    Named(Replicated<Leases>, Digest),
}

impl Target {
    /// Returns the lock's id, as stored in its fencing tokens.
    pub(crate) fn id(&self) -> Digest {
        match self {
            Self::Single(shared, _) => *shared.id(),
            Self::Named(_, id) => *id,
        }
    }

    pub(crate) const fn tasks(&self) -> &Tasks {
        match self {
            Self::Single(shared, _) => &shared.tasks,
            Self::Named(shared, _) => &shared.tasks,
        }
    }

    /// Returns the lock as the acquisition attempt with id `attempt` sees it.
    pub(crate) fn view(&self, attempt: &[u8]) -> View {
        match self {
            Self::Single(shared, _) => {
                let content = shared.store.read();
                View {
                    is_free: content.state.held.is_none(),
                    turn: content.state.turn(attempt),
                    version: content.version,
                }
            }
            Self::Named(shared, id) => {
                let content = shared.store.read();
                View {
                    is_free: content.state.holder(id.as_bytes()).is_none(),
                    turn: content.state.turn(id.as_bytes(), attempt),
                    version: content.version,
                }
            }
        }
    }

    /// Returns the fencing token if the acquisition attempt with id `attempt` holds the lock.
    pub(crate) fn token(&self, attempt: &[u8]) -> Option<u64> {
        match self {
            Self::Single(shared, _) => shared.store.read().state.token(attempt),
            Self::Named(shared, id) => shared.store.read().state.token(id.as_bytes(), attempt),
        }
    }

    pub(crate) fn submit(
        &self,
        operation: LeaseOperation<'_>,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<> {
        match self {
            Self::Single(shared, _) => Either::Left(shared.submit((), Ok(operation))),
            Self::Named(shared, id) => {
                Either::Right(shared.submit((), Ok((*id.as_bytes(), operation))))
            }
        }
    }
}
