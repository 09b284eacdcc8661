//! [`ReceiveWindow`]: how much unread data a peer may send on one connection.

use {
    crate::transport::endpoint::UNREAD_BYTES,
    iroh::endpoint::{Connection, VarInt},
    parking_lot::Mutex,
    std::sync::Arc,
};

/// Grows a connection's receive window with its sub-streams, so that one whose reader has stalled
/// does not block the others.
///
/// The window never shrinks, because QUIC cannot revoke flow control credit. After a shrink
/// the peer would keep its credit, and growing the window again would grant it more.
#[derive(Debug)]
pub(super) struct ReceiveWindow {
    connection: Connection,
    substream_bytes: u32,
    parts: Mutex<Parts>,
}

#[derive(Debug, Default)]
struct Parts {
    substreams: u32,
    /// Peak number of concurrent sub-streams.
    peak: u32,
    segment_bytes: u32,
}

impl ReceiveWindow {
    pub(super) fn new(connection: Connection, substream_bytes: u32) -> Arc<Self> {
        Arc::new(Self {
            connection,
            substream_bytes,
            parts: Mutex::default(),
        })
    }

    /// Grows the window, if needed, for one more sub-stream.
    pub(super) fn reserve(self: &Arc<Self>) -> Reservation {
        let mut parts = self.parts.lock();
        parts.substreams += 1;
        if parts.substreams > parts.peak {
            parts.peak = parts.substreams;
            self.announce(&parts);
        }
        Reservation(Arc::clone(self))
    }

    /// Grows the window to hold `bytes` of segments, for all sub-streams together.
    pub(super) fn reserve_for_segments(&self, bytes: u32) {
        let mut parts = self.parts.lock();
        if bytes > parts.segment_bytes {
            parts.segment_bytes = bytes;
            self.announce(&parts);
        }
    }

    fn announce(&self, parts: &Parts) {
        let substreams = u64::from(parts.peak) * u64::from(self.substream_bytes);
        let bytes = UNREAD_BYTES + substreams + u64::from(parts.segment_bytes);
        let window = VarInt::from_u64(bytes).unwrap_or(VarInt::MAX);
        self.connection.set_receive_window(window);
    }
}

/// A sub-stream's part of its connection's receive window.
#[derive(Debug)]
pub(super) struct Reservation(Arc<ReceiveWindow>);

impl Drop for Reservation {
    fn drop(&mut self) {
        self.0.parts.lock().substreams -= 1;
    }
}
