//! [`Waiters`]: wakes the tasks that wait for news about an id.

use {
    near_intents_core::Hash,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::sync::watch,
};

/// The last task that waits for an id removes its entry.
#[derive(Clone, Default)]
pub(crate) struct Waiters(Arc<Mutex<HashMap<Hash, watch::Sender<()>>>>);

/// Stays registered until it is dropped.
pub(crate) struct Waiter<'w> {
    waiters: &'w Waiters,
    id: Hash,
    news: Option<watch::Receiver<()>>,
}

impl Waiters {
    pub(crate) fn register(&self, id: Hash) -> Waiter<'_> {
        let news = Some(self.0.lock().entry(id).or_default().subscribe());
        Waiter {
            waiters: self,
            id,
            news,
        }
    }

    pub(crate) fn wake(&self, id: &Hash) {
        if let Some(news) = self.0.lock().get(id) {
            news.send_replace(());
        }
    }
}

impl Waiter<'_> {
    /// Resolves once there has been news since the registration or the previous call.
    pub(crate) async fn woken(&mut self) {
        if let Some(news) = &mut self.news {
            // The sender outlives its receivers.
            let _ = news.changed().await;
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.news = None;
        let mut all = self.waiters.0.lock();
        if all.get(&self.id).is_some_and(watch::Sender::is_closed) {
            all.remove(&self.id);
        }
    }
}
