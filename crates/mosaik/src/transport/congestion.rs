//! Congestion control: BBR on long paths, and Cubic on short ones.
//!
//! Cubic takes every lost packet for congestion, and regains its rate one round trip at a time. With
//! 80 ms and 1 % loss it stays below 1 MB/s. BBR sends at the rate that it measures, but costs more
//! processor time, which is what limits a short path.

use {
    core::{any::Any, time::Duration},
    iroh::endpoint::{Controller, ControllerFactory, ControllerMetrics, PathStats, RttEstimator},
    noq_proto::congestion::{Bbr3Config, CubicConfig},
    std::{sync::Arc, time::Instant},
};

/// A path is short once one round trip has taken less than this.
const SHORT_RTT: Duration = Duration::from_millis(2);

/// Returns whether a path is short. Its smoothed round-trip time cannot tell, because that includes
/// the time in queues, and iroh does not report the minimum.
pub(super) const fn is_short(path: &PathStats) -> bool {
    path.bandwidth_estimate.is_none()
}

pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(ByDistance {
            inner: Arc::new(Bbr3Config::default()).build(now, mtu),
            is_short: false,
            mtu,
        })
    }
}

/// Starts with BBR, and changes to Cubic for good when the path turns out to be short.
#[derive(Debug)]
struct ByDistance {
    inner: Box<dyn Controller>,
    is_short: bool,
    mtu: u16,
}

impl Controller for ByDistance {
    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        packet: u64,
        is_app_limited: bool,
        rtt: &RttEstimator,
    ) {
        if !self.is_short && rtt.min() < SHORT_RTT {
            self.inner = Arc::new(CubicConfig::default()).build(now, self.mtu);
            self.is_short = true;
        }
        self.inner
            .on_ack(now, sent, bytes, packet, is_app_limited, rtt);
    }

    fn metrics(&self) -> ControllerMetrics {
        let mut metrics = self.inner.metrics();
        // `is_short` reads this.
        let estimate = metrics.bandwidth_estimate.unwrap_or(0);
        metrics.bandwidth_estimate = (!self.is_short).then_some(estimate);
        metrics
    }

    fn on_mtu_update(&mut self, mtu: u16) {
        self.mtu = mtu;
        self.inner.on_mtu_update(mtu);
    }

    fn on_sent(&mut self, now: Instant, bytes: u64, last_packet: u64) {
        self.inner.on_sent(now, bytes, last_packet);
    }

    fn on_packet_sent(&mut self, now: Instant, bytes: u16, packet: u64) {
        self.inner.on_packet_sent(now, bytes, packet);
    }

    fn on_cwnd_limited(&mut self) {
        self.inner.on_cwnd_limited();
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        is_app_limited: bool,
        last_packet: Option<u64>,
    ) {
        self.inner
            .on_end_acks(now, in_flight, is_app_limited, last_packet);
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        is_ecn: bool,
        lost_bytes: u64,
        last_packet: u64,
    ) {
        self.inner
            .on_congestion_event(now, sent, is_persistent, is_ecn, lost_bytes, last_packet);
    }

    fn on_packet_lost(&mut self, bytes: u16, packet: u64, now: Instant) {
        self.inner.on_packet_lost(bytes, packet, now);
    }

    fn on_spurious_congestion_event(&mut self) {
        self.inner.on_spurious_congestion_event();
    }

    fn on_ack_frequency_update(&mut self, threshold: u64, max_delay: Duration) {
        self.inner.on_ack_frequency_update(threshold, max_delay);
    }

    fn window(&self) -> u64 {
        self.inner.window()
    }

    fn initial_window(&self) -> u64 {
        self.inner.initial_window()
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(Self {
            inner: self.inner.clone_box(),
            ..*self
        })
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
