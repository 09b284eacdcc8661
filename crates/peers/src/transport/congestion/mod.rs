//! Congestion control: BBR on long paths, and Cubic on short ones.
//!
//! Cubic takes every lost packet for congestion, and regains its rate one round trip at a time. With
//! 80 ms and 1 % loss it stays below 1 MB/s. BBR sends at the rate that it measures, but paces its
//! packets with timers, which are too coarse for a short path.

mod bbr;
mod delivery;
#[cfg(test)]
mod tests;

use {
    bbr::Bbr,
    core::{any::Any, time::Duration},
    iroh::endpoint::{Controller, ControllerFactory, ControllerMetrics, PathStats, RttEstimator},
    noq_proto::congestion::{Cubic, CubicConfig},
    std::{sync::Arc, time::Instant},
};

/// A path is short once one round trip has taken less than this.
const SHORT_RTT: Duration = Duration::from_millis(2);

/// A short path is long again once every round trip has taken more than this, for `GROWN_TIME` and
/// `GROWN_PACKETS`. A busy machine causes shorter episodes.
const GROWN_RTT: Duration = Duration::from_millis(5);
const GROWN_TIME: Duration = Duration::from_secs(1);
const GROWN_PACKETS: u32 = 32;

/// Returns whether a path is short. Its smoothed round-trip time cannot tell, because that includes
/// the time in queues, and iroh does not report the minimum.
pub(super) const fn is_short(path: &PathStats) -> bool {
    path.bandwidth_estimate.is_none()
}

pub(super) struct Factory;

impl ControllerFactory for Factory {
    fn build(self: Arc<Self>, now: Instant, mtu: u16) -> Box<dyn Controller> {
        Box::new(ByDistance::Long {
            bbr: Box::new(Bbr::new(now)),
            mtu,
            was_short: false,
        })
    }
}

/// Starts with BBR, and uses Cubic while the path is short.
#[derive(Clone, Debug)]
enum ByDistance {
    Long {
        bbr: Box<Bbr>,
        mtu: u16,
        was_short: bool,
    },
    Short {
        cubic: Cubic,
        mtu: u16,
        /// Since when, and for how many packets, round trips have exceeded [`GROWN_RTT`].
        slow: Option<(Instant, u32)>,
    },
}

impl ByDistance {
    /// Chooses the algorithm by the `latest` round trip and the `shortest` in the path's lifetime.
    fn on_round_trip(&mut self, now: Instant, latest: Duration, shortest: Duration) {
        match self {
            Self::Long { mtu, was_short, .. } => {
                if latest < SHORT_RTT || (shortest < SHORT_RTT && !*was_short) {
                    *self = Self::Short {
                        cubic: Cubic::new(Arc::new(CubicConfig::default()), now, *mtu),
                        mtu: *mtu,
                        slow: None,
                    };
                }
            }
            Self::Short { slow, .. } if latest <= GROWN_RTT => *slow = None,
            Self::Short { slow, mtu, .. } => {
                let (since, packets) = slow.get_or_insert((now, 0));
                *packets += 1;
                if *packets >= GROWN_PACKETS && now - *since >= GROWN_TIME {
                    *self = Self::Long {
                        bbr: Box::new(Bbr::new(now)),
                        mtu: *mtu,
                        was_short: true,
                    };
                }
            }
        }
    }
}

impl Controller for ByDistance {
    fn on_packet_sent(&mut self, now: Instant, bytes: u16, packet: u64) {
        match self {
            Self::Long { bbr, .. } => bbr.on_sent(now, bytes.into()),
            Self::Short { cubic, .. } => cubic.on_packet_sent(now, bytes, packet),
        }
    }

    fn on_ack(
        &mut self,
        now: Instant,
        sent: Instant,
        bytes: u64,
        packet: u64,
        is_app_limited: bool,
        rtt: &RttEstimator,
    ) {
        // Only the smoothed time leaves out how long the peer has delayed its acknowledgement.
        self.on_round_trip(now, rtt.get().min(now - sent), rtt.min());
        match self {
            Self::Long { bbr, .. } => bbr.on_acked(sent, bytes),
            Self::Short { cubic, .. } => {
                cubic.on_ack(now, sent, bytes, packet, is_app_limited, rtt);
            }
        }
    }

    fn on_end_acks(
        &mut self,
        now: Instant,
        in_flight: u64,
        is_app_limited: bool,
        last: Option<u64>,
    ) {
        match self {
            Self::Long { bbr, .. } => bbr.on_end_acks(now, in_flight, is_app_limited),
            Self::Short { cubic, .. } => cubic.on_end_acks(now, in_flight, is_app_limited, last),
        }
    }

    fn on_packet_lost(&mut self, bytes: u16, packet: u64, now: Instant) {
        match self {
            // Packets that carry only acknowledgements are reported with size 0.
            Self::Long { .. } if bytes == 0 => {}
            Self::Long { bbr, .. } => bbr.on_lost(bytes.into()),
            Self::Short { cubic, .. } => cubic.on_packet_lost(bytes, packet, now),
        }
    }

    fn on_congestion_event(
        &mut self,
        now: Instant,
        sent: Instant,
        is_persistent: bool,
        is_ecn: bool,
        lost_bytes: u64,
        last: u64,
    ) {
        match self {
            // Nothing got through for several round trips, so the old measurements are worthless.
            Self::Long { bbr, .. } if is_persistent => **bbr = Bbr::new(now),
            Self::Long { bbr, .. } if is_ecn => bbr.on_marked(),
            Self::Long { .. } => {}
            Self::Short { cubic, .. } => {
                cubic.on_congestion_event(now, sent, is_persistent, is_ecn, lost_bytes, last);
            }
        }
    }

    fn on_spurious_congestion_event(&mut self) {
        if let Self::Short { cubic, .. } = self {
            cubic.on_spurious_congestion_event();
        }
    }

    fn on_mtu_update(&mut self, new: u16) {
        match self {
            Self::Long { mtu, .. } => *mtu = new,
            Self::Short { cubic, mtu, .. } => {
                *mtu = new;
                cubic.on_mtu_update(new);
            }
        }
    }

    fn window(&self) -> u64 {
        match self {
            Self::Long { bbr, .. } => bbr.window(),
            Self::Short { cubic, .. } => cubic.window(),
        }
    }

    fn metrics(&self) -> ControllerMetrics {
        match self {
            Self::Long { bbr, .. } => {
                let mut metrics = ControllerMetrics::default();
                metrics.congestion_window = bbr.window();
                metrics.pacing_rate = Some(bbr.pacing_rate());
                // In bits per second. `is_short` relies on Cubic having no estimate.
                metrics.bandwidth_estimate = Some((8.0 * bbr.bandwidth()) as u64);
                metrics
            }
            Self::Short { cubic, .. } => cubic.metrics(),
        }
    }

    fn initial_window(&self) -> u64 {
        bbr::MIN_WINDOW_BYTES
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}
