//! [`Delivery`]: measures the rate at which a path delivers data.
//!
//! The method is that of draft-cheng-iccrg-delivery-rate-estimation. It keeps one record for all
//! packets that leave at the same time, so an acknowledgement takes constant time.

use {
    core::time::Duration,
    std::{collections::VecDeque, time::Instant},
};

/// What one acknowledgement says about the path.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) rtt: Duration,
    pub(super) bytes_per_second: f64,
    /// Whether the sender lacked data meanwhile. The path may then be faster than the sample says.
    pub(super) is_app_limited: bool,
    /// Whether this sample starts a round: a whole round trip has passed since the last one that
    /// did.
    pub(super) starts_round: bool,
}

/// The state of the path when packets were sent.
#[derive(Clone, Copy, Debug)]
struct Sent {
    at: Instant,
    progress: Progress,
    is_app_limited: bool,
}

#[derive(Clone, Copy, Debug)]
struct Progress {
    delivered: u64,
    /// When the last delivered packet was acknowledged, and when it was sent.
    acked_at: Instant,
    sent_at: Instant,
}

#[derive(Clone, Debug)]
pub(super) struct Delivery {
    sent: VecDeque<Sent>,
    progress: Progress,
    in_flight: u64,
    /// When the newest packet of the current acknowledgement was sent.
    newest_acked: Option<Instant>,
    /// Packets count as limited by the application until more than this has been delivered.
    app_limited_until: u64,
    round_ends_at: u64,
}

impl Delivery {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            sent: VecDeque::new(),
            progress: Progress {
                delivered: 0,
                acked_at: now,
                sent_at: now,
            },
            in_flight: 0,
            newest_acked: None,
            app_limited_until: 0,
            round_ends_at: 0,
        }
    }

    pub(super) const fn in_flight(&self) -> u64 {
        self.in_flight
    }

    pub(super) const fn is_app_limited(&self) -> bool {
        self.progress.delivered <= self.app_limited_until
    }

    pub(super) fn on_sent(&mut self, now: Instant, bytes: u64) {
        if self.in_flight == 0 {
            // The pause before this packet says nothing about the path.
            (self.progress.acked_at, self.progress.sent_at) = (now, now);
        }
        self.in_flight += bytes;
        if self.sent.back().is_none_or(|last| last.at < now) {
            self.sent.push_back(Sent {
                at: now,
                progress: self.progress,
                is_app_limited: self.is_app_limited(),
            });
        }
    }

    /// Returns how much later than `sent_at` the newest packet of earlier acknowledgements was sent.
    pub(super) fn overtaken_by(&self, sent_at: Instant) -> Duration {
        self.progress.sent_at.saturating_duration_since(sent_at)
    }

    pub(super) fn on_acked(&mut self, sent_at: Instant, bytes: u64) {
        self.progress.delivered += bytes;
        self.newest_acked = self.newest_acked.max(Some(sent_at));
    }

    /// Ends an acknowledgement. Returns `None` if it covers only packets that were overtaken.
    pub(super) fn sample(
        &mut self,
        now: Instant,
        in_flight: u64,
        is_app_limited: bool,
    ) -> Option<Sample> {
        self.in_flight = in_flight;
        if is_app_limited {
            self.app_limited_until = self.progress.delivered + in_flight;
        }
        let newest = self.newest_acked.take()?;
        while self.sent.front().is_some_and(|sent| sent.at < newest) {
            self.sent.pop_front();
        }
        let sent = *self.sent.front().filter(|sent| sent.at == newest)?;
        if in_flight == 0 {
            self.sent.clear();
            self.sent.shrink_to(8);
        }
        (self.progress.acked_at, self.progress.sent_at) = (now, sent.at);
        let starts_round = sent.progress.delivered >= self.round_ends_at;
        if starts_round {
            self.round_ends_at = self.progress.delivered;
        }
        // Acknowledgements can arrive in a burst, but data cannot arrive faster than it was sent.
        let sending = sent.at.saturating_duration_since(sent.progress.sent_at);
        let acking = now.saturating_duration_since(sent.progress.acked_at);
        let interval = sending.max(acking).max(Duration::from_micros(1));
        let bytes = self.progress.delivered - sent.progress.delivered;
        Some(Sample {
            rtt: now.saturating_duration_since(sent.at),
            bytes_per_second: bytes as f64 / interval.as_secs_f64(),
            is_app_limited: sent.is_app_limited,
            starts_round,
        })
    }
}
