//! [`Waiters`]: wakes the tasks that wait for news about an id.

use {
    near_intents_core::Hash,
    std::{
        collections::HashMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
    },
    tokio::sync::Notify,
};

/// One waiting task per id. Each task removes its own entry.
#[derive(Clone, Default)]
pub(crate) struct Waiters(Arc<Mutex<HashMap<Hash, Arc<Notify>>>>);

/// Stays registered until it is dropped.
pub(crate) struct Waiter<'w> {
    waiters: &'w Waiters,
    id: Hash,
    notify: Arc<Notify>,
}

impl Waiters {
    fn lock(&self) -> MutexGuard<'_, HashMap<Hash, Arc<Notify>>> {
        // Ignore poisoning, because nothing can panic while the lock is held.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn register(&self, id: Hash) -> Waiter<'_> {
        let notify = Arc::new(Notify::new());
        self.lock().insert(id, Arc::clone(&notify));
        Waiter {
            waiters: self,
            id,
            notify,
        }
    }

    pub(crate) fn wake(&self, id: &Hash) {
        if let Some(notify) = self.lock().get(id) {
            notify.notify_one();
        }
    }
}

impl Waiter<'_> {
    /// Resolves once there has been news since the registration or the previous call.
    pub(crate) async fn woken(&self) {
        self.notify.notified().await;
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.waiters.lock().remove(&self.id);
    }
}
