//! [`Registry`]: routes messages to the queues of connected clients.

use {
    crate::metrics::Metrics,
    bytes::Bytes,
    core::sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    mosaik_primitives::Digest,
    parking_lot::RwLock,
    std::{collections::HashMap, sync::Arc},
    tokio::sync::mpsc,
};

/// Limits of a client's outgoing queue. Excess messages are dropped, as delivery is best effort.
const MAX_QUEUED_MESSAGES: usize = 512;
const MAX_QUEUED_BYTES: usize = 1 << 20;
/// Maximum number of simultaneous connections per client. More than one is allowed, because
/// a client may reconnect before the relay notices that the previous connection is dead.
const MAX_CONNECTIONS_PER_CLIENT: usize = 4;

/// A client's routing address: its network and its public key.
pub(crate) type Name = (Digest, [u8; 32]);

#[derive(Debug, Default)]
pub(crate) struct Registry {
    /// Each client's connections, oldest first. Only the newest receives messages.
    clients: RwLock<HashMap<Name, Vec<Arc<Mailbox>>>>,
    next: AtomicU64,
}

#[derive(Debug)]
struct Mailbox {
    number: u64,
    sender: mpsc::Sender<Outgoing>,
    bytes: Arc<AtomicUsize>,
}

#[derive(Debug)]
pub(crate) enum Outgoing {
    Message(Bytes),
    /// Reports whether this connection is now the one that receives the client's messages.
    Active(bool),
}

/// The receiving end of a mailbox. Dropping it unregisters the connection.
#[derive(Debug)]
pub(crate) struct Registration {
    registry: Arc<Registry>,
    name: Name,
    number: u64,
    receiver: mpsc::Receiver<Outgoing>,
    bytes: Arc<AtomicUsize>,
}

impl Registry {
    /// Registers a connection, which from now on receives the messages sent to `name`.
    pub(crate) fn enter(self: &Arc<Self>, name: Name) -> Registration {
        let (sender, receiver) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let bytes = Arc::new(AtomicUsize::new(0));
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let mailbox = Arc::new(Mailbox {
            number,
            sender,
            bytes: Arc::clone(&bytes),
        });
        let mut clients = self.clients.write();
        let same = clients.entry(name).or_default();
        if let Some(last) = same.last() {
            // Best effort: a connection with a full queue is probably about to close.
            let _ = last.sender.try_send(Outgoing::Active(false));
        }
        if same.len() >= MAX_CONNECTIONS_PER_CLIENT {
            // Evict the client's oldest connection. Dropping its queue's sender makes it close.
            same.remove(0);
        }
        same.push(mailbox);
        drop(clients);
        Registration {
            registry: Arc::clone(self),
            name,
            number,
            receiver,
            bytes,
        }
    }

    pub(crate) fn has(&self, name: &Name) -> bool {
        self.clients.read().contains_key(name)
    }

    /// Queues a message for a client. Drops it if the client is not connected or its queue is full.
    pub(crate) fn send(&self, to: &Name, message: Bytes, metrics: &Metrics) {
        let clients = self.clients.read();
        let Some(mailbox) = clients.get(to).and_then(|same| same.last()) else {
            metrics.unroutable_total.add(1);
            return;
        };
        let len = message.len();
        let queued = mailbox.bytes.fetch_add(len, Ordering::Relaxed);
        if queued + len > MAX_QUEUED_BYTES
            || mailbox.sender.try_send(Outgoing::Message(message)).is_err()
        {
            mailbox.bytes.fetch_sub(len, Ordering::Relaxed);
            metrics.overflowed_total.add(1);
        } else {
            metrics.sent_bytes_total.add(len);
        }
    }
}

impl Registration {
    /// Waits for the next item. Returns `None` if newer connections have evicted this one.
    pub(crate) async fn next(&mut self) -> Option<Outgoing> {
        let item = self.receiver.recv().await;
        self.taken(item.as_ref());
        item
    }

    pub(crate) fn try_next(&mut self) -> Option<Outgoing> {
        // Treat a closed queue as empty here. The caller detects the closure when it calls `next`.
        let item = self.receiver.try_recv().ok();
        self.taken(item.as_ref());
        item
    }

    fn taken(&self, item: Option<&Outgoing>) {
        if let Some(Outgoing::Message(message)) = item {
            self.bytes.fetch_sub(message.len(), Ordering::Relaxed);
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let mut clients = self.registry.clients.write();
        let Some(same) = clients.get_mut(&self.name) else {
            return;
        };
        let was_last = same.last().is_some_and(|last| last.number == self.number);
        same.retain(|mailbox| mailbox.number != self.number);
        match same.last() {
            None => drop(clients.remove(&self.name)),
            Some(last) if was_last => {
                // Best effort: a connection with a full queue is probably about to close.
                let _ = last.sender.try_send(Outgoing::Active(true));
            }
            Some(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(network: &str, key: u8) -> Name {
        (network.into(), [key; 32])
    }

    #[tokio::test]
    async fn messages_go_to_the_newest_connection_within_the_network() {
        let (registry, metrics) = (Arc::new(Registry::default()), Metrics::default());
        let mut first = registry.enter(name("a", 1));
        let mut other = registry.enter(name("b", 1));
        let mut second = registry.enter(name("a", 1));
        assert!(matches!(first.next().await, Some(Outgoing::Active(false))));
        registry.send(&name("a", 1), Bytes::from_static(b"x"), &metrics);
        assert!(matches!(second.next().await, Some(Outgoing::Message(_))));
        assert!(first.try_next().is_none() && other.try_next().is_none());
        drop(second);
        assert!(matches!(first.next().await, Some(Outgoing::Active(true))));
        drop(first);
        registry.send(&name("a", 1), Bytes::from_static(b"x"), &metrics);
        assert_eq!(metrics.unroutable_total.get(), 1);
        drop(other);
        assert!(registry.clients.read().is_empty());
    }

    #[test]
    fn a_stalled_clients_queue_is_bounded() {
        let (registry, metrics) = (Arc::new(Registry::default()), Metrics::default());
        let mut registration = registry.enter(name("a", 1));
        let message = Bytes::from(vec![0; 60_000]);
        for _ in 0..100 {
            registry.send(&name("a", 1), message.clone(), &metrics);
        }
        let held = MAX_QUEUED_BYTES / message.len();
        assert_eq!(metrics.overflowed_total.get(), 100 - held as u64);
        assert!((0..held).all(|_| registration.try_next().is_some()));
        assert!(registration.try_next().is_none());
        registry.send(&name("a", 1), message, &metrics);
        assert!(registration.try_next().is_some(), "there is room again");
    }

    #[tokio::test]
    async fn reconnecting_evicts_a_clients_oldest_connections() {
        let registry = Arc::new(Registry::default());
        let mut registrations: Vec<_> = (0..10).map(|_| registry.enter(name("a", 1))).collect();
        let (old, new) = registrations.split_at_mut(10 - MAX_CONNECTIONS_PER_CLIENT);
        for registration in old {
            assert!(matches!(
                registration.next().await,
                Some(Outgoing::Active(false))
            ));
            assert!(registration.next().await.is_none(), "it is told to end");
        }
        assert!(new[0].try_next().is_some() && new[0].try_next().is_none());
    }
}
