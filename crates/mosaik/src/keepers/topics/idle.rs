//! Lets a topic's background tasks sleep until something happens, so that an idle topic has no
//! timers (ADR 51).
//!
//! Only damage to the files and a lack of space arrive unannounced. The server finds them by
//! reviewing its topics in turn.

use {
    super::{TopicServer, machine::Store, replica::Replica},
    core::{convert::Infallible, ops::Bound, sync::atomic::Ordering::Relaxed, time::Duration},
    tokio::{
        sync::watch,
        time::{sleep, timeout},
    },
};

/// How long tasks wait after a change, so that one pass serves many commands.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);
/// How often a topic's directory is listed, and the free space is measured.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between the reviews of two topics. Many topics stretch `REVIEW_INTERVAL`.
const REVIEW_GAP: Duration = Duration::from_millis(250);

/// One task's subscription to the changes of a topic.
pub(super) struct Wakeup {
    changed: watch::Receiver<()>,
    reviews: Option<u64>,
}

impl Wakeup {
    pub(super) fn new(store: &Store) -> Self {
        Self {
            changed: store.changed.subscribe(),
            reviews: None,
        }
    }

    /// Waits until `pause` after the next change. With a `limit`, waits at most that long, or
    /// `pause` if that is longer.
    pub(super) async fn wait(&mut self, pause: Duration, limit: Option<Duration>) {
        let news = async {
            // The store outlives its tasks, and keeps the channel open.
            let _ = self.changed.changed().await;
            sleep(pause).await;
        };
        match limit {
            Some(limit) => drop(timeout(limit.max(pause), news).await),
            None => news.await,
        }
        self.changed.mark_unchanged();
    }

    /// Waits for `pause`, and before that for a change, unless the task `is_busy`.
    pub(super) async fn pause(&mut self, pause: Duration, is_busy: bool) {
        self.wait(pause, is_busy.then_some(pause)).await;
    }

    /// Returns whether a review is due, and counts it as done. The first is due at once.
    pub(super) fn takes_review(&mut self, store: &Store) -> bool {
        let reviews = store.reviews.load(Relaxed);
        self.reviews.replace(reviews) != Some(reviews)
    }
}

impl Replica {
    /// Wakes the tasks whenever the group's leader, or this member's standing, changes.
    pub(super) async fn follow_leadership(&self) {
        let mut leadership = self.group.shared().leadership.subscribe();
        while leadership.changed().await.is_ok() {
            self.store.wake();
        }
    }
}

impl TopicServer {
    pub(super) async fn review_in_turn(&self) -> Infallible {
        let mut last = String::new();
        loop {
            let count = self.topics.lock().len().max(1) as u32;
            sleep((REVIEW_INTERVAL / count).max(REVIEW_GAP)).await;
            let topics = self.topics.lock();
            let later = topics.range::<str, _>((Bound::Excluded(&*last), Bound::Unbounded));
            if let Some((name, (replica, _))) = later.chain(&*topics).next() {
                replica.store.reviews.fetch_add(1, Relaxed);
                replica.store.wake();
                last.clone_from(name);
            }
        }
    }
}
