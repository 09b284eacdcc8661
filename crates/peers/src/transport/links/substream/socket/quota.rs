//! [`Sockets`]: limits and counts the sockets of one connection.

use {
    crate::transport::links::substream::load::Demand,
    core::{
        sync::atomic::{AtomicU64, Ordering},
        time::Duration,
    },
    iroh::endpoint::StreamId,
    mosaik_primitives::Limits,
    parking_lot::Mutex,
    std::{sync::Arc, time::Instant},
    tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit},
};

/// The sockets of all nodes in this process. Some systems allow a process only 256 open files.
static PROCESS_PERMITS: Semaphore = Semaphore::const_new(64);

/// How long a sub-stream counts as chatty after it has asked for a socket.
const CHATTY_DURATION: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(in crate::transport::links::substream) struct Sockets {
    limit: usize,
    sending: Arc<Semaphore>,
    receiving: Arc<Semaphore>,
    /// The last chatty sub-streams that asked for a socket, oldest first.
    chatty: Mutex<Vec<(StreamId, Instant)>>,
    /// The bytes that may be unread on a socket.
    pub(super) window_bytes: u32,
    pub(super) opened: metrics::Counter,
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
}

/// The right to hold one socket.
pub(super) struct Permit {
    pub(super) sockets: Arc<Sockets>,
    is_chatty: bool,
    _of_connection: OwnedSemaphorePermit,
    _of_process: SemaphorePermit<'static>,
}

impl Permit {
    /// Returns whether the sub-stream would now be better off on QUIC.
    pub(super) fn is_revoked(&self) -> bool {
        self.is_chatty && self.sockets.is_crowded()
    }
}

impl Sockets {
    pub(crate) fn new(limits: &Limits, opened: metrics::Counter) -> Arc<Self> {
        let limit = limits.sockets_per_peer;
        Arc::new(Self {
            limit,
            sending: Arc::new(Semaphore::new(limit)),
            receiving: Arc::new(Semaphore::new(limit)),
            chatty: Mutex::default(),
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

    pub(super) fn for_sending(
        self: &Arc<Self>,
        stream: StreamId,
        demand: Demand,
    ) -> Option<Permit> {
        let is_chatty = demand == Demand::Chatty;
        if is_chatty {
            self.note_chatty(stream);
            // Half of the sockets are kept for bulk data, which gains most from them.
            if self.is_crowded() || self.sending.available_permits() <= self.limit / 2 {
                return None;
            }
        }
        let permit = self.permit(&self.sending)?;
        Some(Permit {
            is_chatty,
            ..permit
        })
    }

    fn note_chatty(&self, stream: StreamId) {
        let mut chatty = self.chatty.lock();
        chatty.retain(|(other, _)| *other != stream);
        if chatty.len() > self.limit.div_ceil(2) {
            chatty.remove(0);
        }
        chatty.push((stream, Instant::now()));
    }

    /// Returns whether more sub-streams are chatty than can have a socket. QUIC then fills its packets
    /// with writes of several, which costs less than a system call for each write.
    fn is_crowded(&self) -> bool {
        let chatty = self.chatty.lock();
        chatty.len() > self.limit.div_ceil(2) && chatty[0].1.elapsed() < CHATTY_DURATION
    }

    pub(super) fn for_receiving(self: &Arc<Self>) -> Option<Permit> {
        self.permit(&self.receiving)
    }

    fn permit(self: &Arc<Self>, direction: &Arc<Semaphore>) -> Option<Permit> {
        Some(Permit {
            sockets: Arc::clone(self),
            is_chatty: false,
            _of_connection: Arc::clone(direction).try_acquire_owned().ok()?,
            _of_process: PROCESS_PERMITS.try_acquire().ok()?,
        })
    }

    #[cfg(test)]
    pub(crate) fn held(&self) -> usize {
        2 * self.limit - self.sending.available_permits() - self.receiving.available_permits()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        iroh::endpoint::{Dir, Side},
    };

    #[test]
    fn many_chatty_substreams_all_stay_on_quic_and_bulk_data_does_not() {
        let sockets = Sockets::new(&Limits::DEFAULT, metrics::Counter::noop());
        let ask = |index, demand| {
            sockets.for_sending(StreamId::new(Side::Client, Dir::Bi, index), demand)
        };
        let few: Vec<_> = (0..4)
            .map(|index| ask(index, Demand::Chatty).unwrap())
            .collect();
        assert!(!few.iter().any(Permit::is_revoked));
        assert!((4..64).all(|index| ask(index, Demand::Chatty).is_none()));
        assert!(few.iter().all(Permit::is_revoked));
        drop(few);
        assert!(ask(0, Demand::Chatty).is_none());
        assert!(!ask(64, Demand::Bulk).unwrap().is_revoked());
    }
}
