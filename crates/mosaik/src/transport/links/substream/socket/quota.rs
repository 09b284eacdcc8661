//! [`Sockets`]: limits and counts the sockets of one connection.

use {
    crate::transport::links::substream::load::Demand,
    core::sync::atomic::{AtomicU64, Ordering},
    mosaik_primitives::Limits,
    std::sync::Arc,
    tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit},
};

/// The sockets of all nodes in this process. Some systems allow a process only 256 open files.
static IN_PROCESS: Semaphore = Semaphore::const_new(64);

#[derive(Debug)]
pub(in crate::transport::links::substream) struct Sockets {
    limit: usize,
    sending: Arc<Semaphore>,
    receiving: Arc<Semaphore>,
    /// The bytes that may be unread on a socket.
    pub(super) window_bytes: u32,
    pub(super) opened: metrics::Counter,
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
}

/// The right to hold one socket.
pub(super) struct Permit {
    pub(super) sockets: Arc<Sockets>,
    _of_connection: OwnedSemaphorePermit,
    _of_process: SemaphorePermit<'static>,
}

impl Sockets {
    pub(crate) fn new(limits: &Limits, opened: metrics::Counter) -> Arc<Self> {
        let limit = limits.sockets_per_peer;
        Arc::new(Self {
            limit,
            sending: Arc::new(Semaphore::new(limit)),
            receiving: Arc::new(Semaphore::new(limit)),
            window_bytes: limits.substream_window_bytes,
            opened,
            sent: AtomicU64::new(0),
            received: AtomicU64::new(0),
        })
    }

    /// Returns the bytes sent and received.
    pub(crate) fn bytes(&self) -> (u64, u64) {
        let load = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed);
        (load(&self.sent), load(&self.received))
    }

    pub(super) fn for_sending(self: &Arc<Self>, demand: Demand) -> Option<Permit> {
        // Half of the sockets are kept for bulk data, which gains most from them.
        if demand == Demand::Chatty && self.sending.available_permits() <= self.limit / 2 {
            return None;
        }
        self.permit(&self.sending)
    }

    pub(super) fn for_receiving(self: &Arc<Self>) -> Option<Permit> {
        self.permit(&self.receiving)
    }

    fn permit(self: &Arc<Self>, direction: &Arc<Semaphore>) -> Option<Permit> {
        Some(Permit {
            sockets: Arc::clone(self),
            _of_connection: Arc::clone(direction).try_acquire_owned().ok()?,
            _of_process: IN_PROCESS.try_acquire().ok()?,
        })
    }

    #[cfg(test)]
    pub(crate) fn held(&self) -> usize {
        2 * self.limit - self.sending.available_permits() - self.receiving.available_permits()
    }
}
