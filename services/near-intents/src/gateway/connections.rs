//! [`Connections`]: keeps strangers, and any one client, from taking all of the gateway's connections.

use {
    super::guard::Client,
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, OnceLock, Weak},
    },
    tokio::{
        sync::{OwnedSemaphorePermit, Semaphore},
        task::JoinHandle,
    },
};

type Shares = Arc<HashMap<Client, Arc<Semaphore>>>;

pub(super) struct Connections {
    free: Arc<Semaphore>,
    shares: Shares,
    /// The connections that may have shown no valid key yet, oldest first.
    anonymous: VecDeque<(Weak<Slot>, JoinHandle<()>)>,
}

/// The right to keep one connection open.
pub(super) struct Slot {
    _permit: OwnedSemaphorePermit,
    shares: Shares,
    share: OnceLock<OwnedSemaphorePermit>,
}

impl Connections {
    /// Allows `max` connections. If there are several clients, each may have half of them.
    pub(super) fn new(max: usize, clients: &[Client]) -> Self {
        let each = if clients.len() > 1 { max / 2 } else { max };
        let share = |client: &Client| (*client, Arc::new(Semaphore::new(each)));
        Self {
            free: Arc::new(Semaphore::new(max)),
            shares: Arc::new(clients.iter().map(share).collect()),
            anonymous: VecDeque::new(),
        }
    }

    /// Returns a slot. If none is free, closes the oldest connection that no client has claimed.
    pub(super) async fn reserve(&mut self) -> Option<Arc<Slot>> {
        let is_anonymous = |slot: Arc<Slot>| slot.share.get().is_none();
        (self.anonymous).retain(|(slot, _)| slot.upgrade().is_some_and(is_anonymous));
        if self.free.available_permits() == 0 {
            let (_, task) = self.anonymous.pop_front()?;
            task.abort();
            // However the task ends, it has then dropped its slot.
            let _ = task.await;
        }
        Some(Arc::new(Slot {
            _permit: Arc::clone(&self.free).try_acquire_owned().ok()?,
            shares: Arc::clone(&self.shares),
            share: OnceLock::new(),
        }))
    }

    /// Spawns the task that serves a slot's connection.
    pub(super) fn spawn<F>(&mut self, slot: Arc<Slot>, serve: impl FnOnce(Arc<Slot>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let entry = (Arc::downgrade(&slot), tokio::spawn(serve(slot)));
        self.anonymous.push_back(entry);
    }
}

impl Slot {
    /// Counts the connection for the first client that uses it. Returns `false` if that client has
    /// too many.
    pub(super) fn claim(&self, client: &Client) -> bool {
        self.share.get().is_some() || {
            let permit = Arc::clone(&self.shares[client]).try_acquire_owned();
            permit.is_ok_and(|permit| self.share.set(permit).is_ok())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn idle_strangers_and_a_greedy_client_leave_room_for_another() {
        let (greedy, other) = ([1; 32], [2; 32]);
        let mut connections = Connections::new(4, &[greedy, other]);
        let mut connect = async |client: Option<Client>| {
            let slot = connections.reserve().await?;
            let is_claimed = client.is_some_and(|client| slot.claim(&client));
            connections.spawn(slot, |slot| async move {
                std::future::pending::<()>().await;
                drop(slot);
            });
            Some(is_claimed)
        };
        for number in 0..10 {
            assert_eq!(connect(None).await, Some(false));
            assert_eq!(connect(Some(greedy)).await, Some(number < 2));
        }
        for expected in [Some(true), Some(true), None] {
            assert_eq!(connect(Some(other)).await, expected);
        }
    }
}
