//! [`Lock`] and [`Guard`]. The library's own tasks renew the leases.

use {
    super::finding::{Client, Opened, Settings, Wanted},
    crate::{
        failure::{Failure, Kind, Result},
        job::Token,
        node::Node,
        operation::{Operation, Seconds},
        runtime::{self, Owned, in_background},
    },
    futures::FutureExt,
    mosaik::{
        Network,
        collections::{
            self, CollectionConfig, Locks,
            client::{LockClient, LocksClient},
            dynamic::CollectionType,
        },
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::sync::Arc,
    tokio::sync::oneshot,
    tokio_util::sync::DropGuard,
};

/// How `Locks` describes itself, which is part of its id.
const LOCKS: &str = "locks of one holder per name";

macro_rules! client {
    ($client:ty, $replica:ty) => {
        impl Client for $client {
            type Replica = $replica;

            fn open(
                network: &Network,
                name: &str,
                of: &CollectionType,
                config: CollectionConfig,
            ) -> Opened<Self> {
                Ok(<$replica>::client_with_config(
                    network,
                    name,
                    config.with_version(of.version()),
                ))
            }

            fn keep(
                network: &Network,
                name: &str,
                of: &CollectionType,
                config: CollectionConfig,
            ) -> Opened<$replica> {
                Ok(<$replica>::new_with_config(
                    network,
                    name,
                    config.with_version(of.version()),
                ))
            }

            async fn online(&self) -> Opened<()> {
                self.online().await
            }

            /// Whether it is held or not, a lock excludes no user of another.
            async fn is_empty(&self) -> Opened<bool> {
                Ok(true)
            }
        }
    };
}
client!(LockClient, collections::Lock);
client!(LocksClient, Locks);

enum Handle {
    One(LockClient),
    Many(LocksClient),
}

#[pyclass(frozen)]
pub(crate) struct Lock {
    node: Node,
    handle: Arc<Owned<Handle>>,
}

#[pymethods]
impl Lock {
    #[staticmethod]
    fn open(node: &Node, is_many: bool, lease: Seconds, settings: Settings) -> Operation {
        let (owner, wanted) = (node.clone(), Wanted::from);
        node.ask(in_background(async move {
            let (node, handle) = if is_many {
                let wanted = wanted(CollectionType::from_description(LOCKS));
                let (node, locks, _) = wanted
                    .connect::<LocksClient>(&owner, &settings, None)
                    .await?;
                (node, Handle::Many(locks.with_lease(lease.0)))
            } else {
                let wanted = wanted(CollectionType::lock());
                let (node, lock, _) = wanted
                    .connect::<LockClient>(&owner, &settings, None)
                    .await?;
                (node, Handle::One(lock.with_lease(lease.0)))
            };
            Ok(Self {
                node,
                handle: Arc::new(Owned::new(handle)),
            })
        }))
    }

    fn acquire(&self, name: String, waits: bool) -> Operation {
        let (node, handle) = (self.node.clone(), Arc::clone(&self.handle));
        self.node.read(
            "the lock",
            in_background(async move {
                let guard = match &**handle {
                    Handle::One(lock) if waits => Some(lock.acquire().await?),
                    Handle::One(lock) => lock.try_acquire().await?,
                    Handle::Many(locks) if waits => Some(locks.acquire(name).await?),
                    Handle::Many(locks) => locks.try_acquire(name).await?,
                };
                Ok(guard.map(|guard| (Token(guard.token()), Guard::new(&node, guard))))
            }),
        )
    }
}

/// Dropping the first part starts the release, and the second receives its outcome.
type Release = (DropGuard, oneshot::Receiver<Result<()>>);

#[pyclass(frozen)]
pub(crate) struct Guard {
    node: Node,
    held: Owned<Arc<Mutex<Option<collections::Guard>>>>,
    release: Owned<Mutex<Option<Release>>>,
}

impl Guard {
    fn new(node: &Node, guard: collections::Guard) -> Self {
        let (held, (answer, answered)) = (Arc::new(Mutex::new(Some(guard))), oneshot::channel());
        let shared = Arc::clone(&held);
        let ending = node.hold(|ending| async move {
            ending.cancelled().await;
            let Some(guard) = shared.lock().take() else {
                return;
            };
            let outcome = if guard.is_held() {
                guard.release().await.map_err(Failure::from)
            } else {
                Err(Kind::LeaseLost
                    .of("the lock was lost, so another holder may have run meanwhile"))
            };
            if let Err(Err(failure)) = answer.send(outcome) {
                tracing::warn!(why = failure.message, "failed to release a lock");
            }
        });
        Self {
            node: node.unrestricted(),
            held: Owned::new(held),
            release: Owned::new(Mutex::new(Some((ending.drop_guard(), answered)))),
        }
    }
}

#[pymethods]
impl Guard {
    fn is_held(&self) -> bool {
        self.node.enter().is_ok()
            && self.release.lock().is_some()
            && self
                .held
                .lock()
                .as_ref()
                .is_some_and(collections::Guard::is_held)
    }

    fn lost(&self) -> Result<Operation> {
        let (_runtime, lost) = (
            runtime::enter()?,
            self.held.lock().as_ref().map(collections::Guard::lost),
        );
        Ok(Operation::new(
            "the loss of the lock",
            Some(false),
            futures::future::OptionFuture::from(lost).map(|_| Ok(())),
        ))
    }

    /// Starts the release at once. Returns `None` if an earlier call has done that.
    fn release(&self) -> Result<Option<Operation>> {
        let _runtime = runtime::enter()?;
        Ok(self.release.lock().take().map(|(_, answered)| {
            self.node
                .write(async { answered.await.map_err(Failure::unknown)? })
        }))
    }
}
