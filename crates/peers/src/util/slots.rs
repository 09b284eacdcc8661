//! [`Slots`]: a semaphore whose permits no single peer can exhaust.

use {crate::util::PeerId, mosaik_state::cluster::Shares, parking_lot::Mutex, tokio::sync::Notify};

pub struct Slots {
    shares: Mutex<Shares<PeerId>>,
    freed: Notify,
}

pub struct Slot<'a>(&'a Slots, PeerId);

impl Slots {
    /// See [`Shares`].
    pub fn new(common: usize, own: usize) -> Self {
        Self {
            shares: Mutex::new(Shares::new(common, own)),
            freed: Notify::new(),
        }
    }

    pub async fn acquire(&self, peer: PeerId) -> Slot<'_> {
        loop {
            let freed = self.freed.notified();
            if self.shares.lock().take(peer) {
                return Slot(self, peer);
            }
            freed.await;
        }
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        self.0.shares.lock().release(&self.1);
        self.0.freed.notify_waiters();
    }
}
