//! Measures how far each subscription has come, for finding slow consumers.

use {
    super::{Fanout, Subscription, SubscriptionId},
    std::sync::atomic::{AtomicU64, Ordering},
    tokio::sync::Notify,
};

/// State shared by the queue and the task that writes to a consumer. Usable without locking.
#[derive(Debug, Default)]
pub(in crate::streams::producer) struct WriterState {
    /// Interrupts the writer while it is blocked on writing to the consumer.
    pub(in crate::streams::producer) interrupt: Notify,
    written_bytes: AtomicU64,
    reports: AtomicU64,
}

impl WriterState {
    /// Records that the consumer sent a progress report, which shows that it is still active.
    pub(in crate::streams::producer) fn on_report(&self) {
        self.reports.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns a counter that changes whenever the consumer makes progress.
    pub(in crate::streams::producer) fn activity(&self) -> u64 {
        let reports = self.reports.load(Ordering::Relaxed);
        reports.wrapping_add(self.written_bytes.load(Ordering::Relaxed))
    }

    /// Counts written bytes as progress, even if they are only part of an item.
    pub(in crate::streams::producer) fn wrote(&self, bytes: usize) {
        self.written_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

/// A snapshot of a subscription's progress, for detecting slow consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::streams::producer) struct Progress {
    pub(in crate::streams::producer) id: SubscriptionId,
    /// Number of items not yet completely written.
    pub(in crate::streams::producer) lag: usize,
    /// The size in bytes of the items that are not yet completely written.
    pub(in crate::streams::producer) lag_bytes: usize,
    /// The part of `lag_bytes` that is already written.
    pub(in crate::streams::producer) part_bytes: usize,
    /// A counter that changes whenever the consumer makes progress, even partway through an item.
    pub(in crate::streams::producer) activity: u64,
}

impl Fanout {
    pub(in crate::streams::producer) fn progress_snapshots(&self) -> Vec<Progress> {
        let progress = |(id, one): (&SubscriptionId, &Subscription)| {
            let shared = if one.is_filtered {
                0
            } else {
                self.head - one.cursor
            };
            let taken_bytes = one.writer_state.written_bytes.load(Ordering::Relaxed);
            Progress {
                id: *id,
                lag: shared as usize + one.own.len(),
                lag_bytes: self.waiting_bytes(*id),
                part_bytes: taken_bytes.saturating_sub(one.passed_bytes) as usize,
                activity: one.writer_state.activity(),
            }
        };
        let served = self.subscriptions.iter().filter(|(_, one)| one.served);
        served.map(progress).collect()
    }
}
