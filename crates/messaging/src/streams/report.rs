//! Progress reports (acknowledgements) from a consumer to its producer.
//!
//! A report is the number of items received on the subscription, as a little-endian `u64`.
//! It has three uses:
//!
//! - **Confirmation.** A lossless producer keeps items until a report covers them, and a
//!   closing producer waits until reports cover all its items.
//! - **Heartbeat.** A consumer whose queue is full repeats its report as long as the
//!   application is taking items, to show that it has not stalled.
//! - **A bound on small writes.** iroh buffers unread data as at least one chunk per
//!   packet, and closes the whole connection if a sub-stream exceeds 1,024 chunks. Flow
//!   control counts only bytes, so many small items sent to a stalled consumer would break
//!   the link. A producer therefore allows at most [`MAX_SMALL_WRITES`] unacknowledged writes
//!   that are smaller than [`FULL_WRITE_BYTES`]. This keeps the total below 910 chunks: the
//!   receive window ([`Limits::substream_window_bytes`]) holds about 570 full packets at
//!   the minimum MTU, and each write, small or large, can add one partly filled packet.
//!
//! A consumer reports after [`REPORT_ITEMS`] items, to unblock a producer that has reached
//! that limit; after [`REPORT_BYTES`], to limit the data that the producer must keep; and
//! after [`IDLE_DELAY`] without new items.
//!
//! [`Limits::substream_window_bytes`]: mosaik_peers::primitives::Limits::substream_window_bytes

use {
    core::time::Duration,
    iroh::endpoint::WriteError,
    mosaik_peers::transport::links::{RecvStream, SendStream},
    std::{
        collections::VecDeque,
        sync::atomic::{AtomicU64, Ordering},
    },
    tokio::sync::watch,
};

/// Writes of at least this many bytes do not count towards the `MAX_SMALL_WRITES` limit.
pub(super) const FULL_WRITE_BYTES: usize = 8 << 10;
/// How many writes below `FULL_WRITE_BYTES` may be unacknowledged before the producer pauses.
const MAX_SMALL_WRITES: usize = 256;
/// A consumer acknowledges after this many items. Must be below `MAX_SMALL_WRITES`, the number of
/// unacknowledged small writes (of at least one item each) at which a producer pauses.
const REPORT_ITEMS: u64 = 128;
/// A consumer reports after receiving this many bytes.
const REPORT_BYTES: usize = 256 << 10;
const _: () = assert!(
    REPORT_ITEMS < MAX_SMALL_WRITES as u64,
    "a blocked producer would never get a report"
);
/// A consumer reports after receiving nothing for this long.
pub(super) const IDLE_DELAY: Duration = Duration::from_millis(20);
/// How often a consumer with a full queue repeats its report, if the application is still reading.
pub(super) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);

/// The latest report that a producer has received from a consumer.
#[derive(Default)]
pub(super) struct Reported {
    items: AtomicU64,
    /// Notified on every report. The value is `true` once the reports have ended.
    ended: watch::Sender<bool>,
}

impl Reported {
    /// Reads reports until the stream ends, calling `on_report` for each.
    pub(super) async fn listen(&self, recv: &mut RecvStream, mut on_report: impl FnMut(u64)) {
        let mut report = [0; 8];
        while recv.read_exact(&mut report).await.is_ok() {
            // The count needs no validation: a consumer that lies harms only its own connection.
            let items = u64::from_le_bytes(report);
            self.items.store(items, Ordering::Release);
            on_report(items);
            self.ended.send_replace(false);
        }
        self.ended.send_replace(true);
    }

    /// Returns a receiver that is notified of each report, and holds `true` once no more can come.
    pub(super) fn updates(&self) -> watch::Receiver<bool> {
        self.ended.subscribe()
    }
}

/// Tracks the writes below `FULL_WRITE_BYTES` that the consumer has not acknowledged yet.
#[derive(Default)]
pub(super) struct SmallWrites {
    /// For each small write, the total number of items sent up to and including that write.
    ends: VecDeque<u64>,
    sent: u64,
}

impl SmallWrites {
    pub(super) fn wrote(&mut self, items: u64, bytes: usize) {
        self.sent += items;
        if bytes < FULL_WRITE_BYTES && items > 0 {
            self.ends.push_back(self.sent);
        }
    }

    /// Returns whether `MAX_SMALL_WRITES` or more small writes await the consumer's
    /// acknowledgement.
    pub(super) fn are_too_many(&mut self, reported: &Reported) -> bool {
        if self.ends.len() >= MAX_SMALL_WRITES {
            let items = reported.items.load(Ordering::Acquire);
            let read = self.ends.partition_point(|end| *end <= items);
            self.ends.drain(..read);
        }
        self.ends.len() >= MAX_SMALL_WRITES
    }
}

pub(super) struct Reporter {
    send: SendStream,
    reported: u64,
    bytes: usize,
}

impl Reporter {
    pub(super) const fn new(send: SendStream) -> Self {
        Self {
            send,
            reported: 0,
            bytes: 0,
        }
    }

    /// Returns whether `items`, the total received, exceeds the count last sent to the producer.
    pub(super) const fn is_behind(&self, items: u64) -> bool {
        items > self.reported
    }

    pub(super) const fn add_received_bytes(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Reports the total `items` if enough has arrived since the last report.
    pub(super) async fn report(&mut self, items: u64) -> Result<(), WriteError> {
        if items - self.reported < REPORT_ITEMS && self.bytes < REPORT_BYTES {
            return Ok(());
        }
        self.report_now(items).await
    }

    /// Reports the total `items` unconditionally, which also serves as a heartbeat.
    pub(super) async fn report_now(&mut self, items: u64) -> Result<(), WriteError> {
        self.reported = items;
        self.bytes = 0;
        self.send.write_all(&items.to_le_bytes()).await
    }

    /// Sends the final report and waits until the producer has received it or is gone.
    pub(super) async fn end(mut self, items: u64) {
        if self.report_now(items).await.is_ok() && self.send.finish().is_ok() {
            // An error only means that the producer is gone.
            let _ = self.send.stopped().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_writes_are_bounded_until_they_are_reported() {
        let (mut writes, reported) = (SmallWrites::default(), Reported::default());
        for _ in 0..MAX_SMALL_WRITES {
            assert!(!writes.are_too_many(&reported));
            writes.wrote(2, 100);
        }
        assert!(writes.are_too_many(&reported));
        writes.wrote(1_000, FULL_WRITE_BYTES);
        reported.items.store(1, Ordering::Release);
        assert!(
            writes.are_too_many(&reported),
            "a partly reported write still counts"
        );
        reported.items.store(2, Ordering::Release);
        assert!(!writes.are_too_many(&reported));
    }
}
