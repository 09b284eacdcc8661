//! [`Bbr`]: congestion control that sends at the path's measured bandwidth.
//!
//! This follows Cardwell et al., "BBR: Congestion-Based Congestion Control" (2016), with four changes.
//! Heavy loss limits the window, as in later versions of BBR. A probe that finds more bandwidth is
//! repeated at once. A sender with little data is hardly paced, so that calls and commits do not
//! wait. And the queue is not drained while another sender fills it, or while the path reorders
//! packets (ADR 38). ADR 20 says why we do not use the BBR of iroh's QUIC library.

use {
    super::delivery::{Delivery, Sample},
    core::time::Duration,
    std::time::Instant,
};

/// The initial and the smallest window (RFC 9002, section 7.2).
pub(super) const MIN_WINDOW_BYTES: u64 = 14_720;
/// Enough packets to keep acknowledgements coming.
const FEW_PACKETS_BYTES: u64 = 3 * 1_472;
/// The window is this multiple of the bandwidth-delay product.
const WINDOW_GAIN: f64 = 2.0;
/// Replaces `WINDOW_GAIN` on a path that reorders packets.
const REORDERED_WINDOW_GAIN: f64 = 2.4;
/// The window also covers this much delay from timers and delayed acknowledgements.
const SLACK: Duration = Duration::from_millis(4);
/// The pacing gain with which the rate doubles in each round trip.
const STARTUP_GAIN: f64 = 2.77;
/// Startup ends after this many rounds in which the bandwidth grew by less than a quarter.
const STARTUP_FLAT_ROUNDS: u32 = 3;
/// A round that delivers this much can end startup even if the sender lacked data. Otherwise a
/// stream that is limited by its own window would always be sent in bursts, and iroh drops outgoing
/// packets while it works through a burst.
const LARGE_ROUND_BYTES: u64 = 2 << 20;
/// The pacing gains for probing for more bandwidth, and for draining the queue that this builds.
const PROBE_GAIN: f64 = 1.25;
const DRAIN_GAIN: f64 = 0.7;
/// The pacing gain between probes while another sender fills the queue.
const CONTENDED_GAIN: f64 = 1.1;
/// Rounds at the estimated bandwidth between two probes.
const CRUISE_ROUNDS: u32 = 4;
/// A probe has found more bandwidth if the estimate grew by this factor.
const PROBE_SUCCESS: f64 = 1.1;
/// The bandwidth is the highest rate of this many rounds.
const BANDWIDTH_ROUNDS: usize = 10;
/// A round counts as congested if it loses more than this fraction of its bytes, and at least
/// `CONGESTED_PACKETS`. Less loss counts as noise on the link.
const CONGESTED_LOSS: f64 = 0.05;
const CONGESTED_PACKETS: u32 = 6;
/// The tolerated loss on a path that reorders packets, where QUIC reports late packets as lost.
const REORDERED_LOSS: f64 = 0.4;
/// Loss is counted over as many rounds as it takes to deliver this much.
const LOSS_SAMPLE_BYTES: u64 = 100_000;
/// A queue that lasts this many rounds has outlasted our draining, so another sender must be
/// filling it.
const CONTENDED_ROUNDS: u32 = 8;
/// For how many rounds a path counts as reordering after a packet was overtaken.
const REORDERED_ROUNDS: u32 = 4;
/// After a congested round, the window is limited to this fraction of the bytes that the round
/// delivered.
const BACKOFF: f64 = 0.8;
/// A round without congestion raises that limit by this fraction, plus a fixed part of up to
/// `RECOVERY_BYTES`. The fixed part lets a slow sender catch up with a fast one.
const RECOVERY: f64 = 0.02;
const RECOVERY_BYTES: u64 = 12_000;
/// The fixed part in bytes per second, with and without a queue. More would keep overrunning a policer.
const QUEUED_RECOVERY_RATE: f64 = 300_000.0;
const RECOVERY_RATE: f64 = 15_000.0;
/// Draining ends after this many rounds at the latest, because the queue may be another sender's.
const DRAIN_ROUNDS: u32 = 4;
/// The shortest round-trip time is measured again after this long, for `PROBE_RTT_TIME` and a round.
const MIN_RTT_LIFETIME: Duration = Duration::from_secs(10);
const PROBE_RTT_TIME: Duration = Duration::from_millis(200);
/// The lowest pacing rate of a sender that lacks data, in bytes per second. Its window still applies.
const APP_LIMITED_RATE: f64 = 8e6;

#[derive(Clone, Copy, Debug)]
enum Phase {
    Startup { flat_rounds: u32 },
    Probe,
    Drain { rounds: u32 },
    Cruise { rounds: u32 },
}

/// What happened in the current round trip.
#[derive(Clone, Copy, Debug, Default)]
struct Round {
    acked_bytes: u64,
    /// Whether a router has reported congestion (ECN).
    is_marked: bool,
    /// Whether the round's packets were sent before the last backoff, so that their loss must not
    /// cause another.
    precedes_backoff: bool,
    /// Whether some sample was limited by the path rather than by the application.
    is_saturated: bool,
}

/// The traffic of the last rounds. One round of a slow path has too few packets to judge its loss.
#[derive(Clone, Copy, Debug, Default)]
struct Losses {
    acked_bytes: u64,
    lost_bytes: u64,
    lost_packets: u32,
}

impl Losses {
    fn exceed(&self, tolerance: f64) -> bool {
        let fraction = self.lost_bytes as f64 / (self.acked_bytes + self.lost_bytes) as f64;
        self.lost_packets >= CONGESTED_PACKETS && fraction > tolerance
    }
}

#[derive(Clone, Debug)]
pub(super) struct Bbr {
    delivery: Delivery,
    phase: Phase,
    /// The bandwidth with which the current one is compared, to see whether it has grown.
    earlier_bandwidth: f64,
    round: Round,
    losses: Losses,
    /// Rises in each round with a queue, and falls twice as fast in the others.
    queued_rounds: u32,
    /// The rounds for which the path still counts as reordering.
    reordered_rounds: u32,
    /// The best rates of the last saturated rounds, newest first, in bytes per second.
    rates: [f64; BANDWIDTH_ROUNDS],
    min_rtt: Option<(Duration, Instant)>,
    /// While the round-trip time is measured again: the end of the measurement, and its shortest
    /// time so far.
    probe_rtt: Option<(Instant, Duration)>,
    window: u64,
    /// The limit on the window that congestion has set.
    loss_limit: u64,
    pacing_rate: f64,
}

impl Bbr {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            delivery: Delivery::new(now),
            phase: Phase::Startup { flat_rounds: 0 },
            earlier_bandwidth: 0.0,
            round: Round::default(),
            losses: Losses::default(),
            queued_rounds: 0,
            reordered_rounds: 0,
            rates: [0.0; BANDWIDTH_ROUNDS],
            min_rtt: None,
            probe_rtt: None,
            window: MIN_WINDOW_BYTES,
            loss_limit: u64::MAX,
            pacing_rate: APP_LIMITED_RATE,
        }
    }

    /// Returns the bytes that may be in flight.
    pub(super) fn window(&self) -> u64 {
        if self.probe_rtt.is_none() || self.delivery.is_app_limited() {
            return self.window;
        }
        // With this little in flight, the path's queue empties.
        self.window.min(self.path_bytes(0.5).max(FEW_PACKETS_BYTES))
    }

    /// Returns the rate at which to send, in bytes per second.
    pub(super) const fn pacing_rate(&self) -> u64 {
        self.pacing_rate as u64
    }

    /// Returns the estimated bandwidth, in bytes per second.
    pub(super) fn bandwidth(&self) -> f64 {
        self.rates.into_iter().fold(0.0, f64::max)
    }

    fn min_rtt(&self) -> Duration {
        self.min_rtt.map_or(Duration::ZERO, |(rtt, _)| rtt)
    }

    const fn is_contended(&self) -> bool {
        self.queued_rounds >= CONTENDED_ROUNDS
    }

    /// Returns `gain` times the bytes that the path holds without a queue.
    fn path_bytes(&self, gain: f64) -> u64 {
        (gain * self.bandwidth() * self.min_rtt().as_secs_f64()) as u64
    }

    pub(super) fn on_sent(&mut self, now: Instant, bytes: u64) {
        self.delivery.on_sent(now, bytes);
    }

    pub(super) fn on_acked(&mut self, sent_at: Instant, bytes: u64) {
        if self.delivery.overtaken_by(sent_at) > self.min_rtt() / 8 && self.min_rtt.is_some() {
            self.reordered_rounds = REORDERED_ROUNDS;
        }
        self.delivery.on_acked(sent_at, bytes);
        self.losses.acked_bytes += bytes;
        self.round.acked_bytes += bytes;
        if self.window < self.target_window() {
            self.window += bytes;
        }
    }

    pub(super) const fn on_lost(&mut self, bytes: u64) {
        self.losses.lost_bytes += bytes;
        self.losses.lost_packets = self.losses.lost_packets.saturating_add(1);
    }

    pub(super) const fn on_marked(&mut self) {
        self.round.is_marked = true;
    }

    /// Updates the model after [`Bbr::on_acked`] was called for each packet of an acknowledgement.
    pub(super) fn on_end_acks(&mut self, now: Instant, in_flight: u64, is_app_limited: bool) {
        if let Some(sample) = self.delivery.sample(now, in_flight, is_app_limited) {
            self.on_sample(now, sample);
        }
        let gain = match self.phase {
            Phase::Startup { .. } => STARTUP_GAIN,
            // Do not probe or drain while the path reorders packets. QUIC waits for a late packet
            // for a fraction of the round trip, which a queue makes longer.
            _ if self.reordered_rounds > 0 => WINDOW_GAIN,
            Phase::Probe => PROBE_GAIN,
            _ if self.is_contended() => CONTENDED_GAIN,
            Phase::Drain { .. } => DRAIN_GAIN,
            Phase::Cruise { .. } => 1.0,
        };
        if !matches!(self.phase, Phase::Startup { .. }) {
            self.window = self.window.min(self.target_window());
        }
        let rtt = self.min_rtt() + SLACK;
        let lowest = if self.delivery.is_app_limited() {
            APP_LIMITED_RATE
        } else {
            // Keep a minimum rate, so that the sender can disprove an estimate that is too low.
            FEW_PACKETS_BYTES as f64 / rtt.as_secs_f64()
        };
        self.pacing_rate = lowest.max(gain * self.bandwidth());
    }

    fn target_window(&self) -> u64 {
        let slack = (self.bandwidth() * SLACK.as_secs_f64()) as u64;
        let gain = if self.reordered_rounds > 0 {
            REORDERED_WINDOW_GAIN
        } else {
            WINDOW_GAIN
        };
        let target = MIN_WINDOW_BYTES + self.path_bytes(gain) + slack;
        target.min(self.loss_limit)
    }

    fn on_sample(&mut self, now: Instant, sample: Sample) {
        self.update_min_rtt(now, sample.rtt);
        self.track_queue(sample);
        if sample.starts_round {
            self.end_round();
        }
        self.round.is_saturated |= !sample.is_app_limited && self.probe_rtt.is_none();
        self.rates[0] = self.rates[0].max(sample.bytes_per_second);
        let is_drained = self.delivery.in_flight() <= self.path_bytes(1.0) + FEW_PACKETS_BYTES;
        if is_drained && matches!(self.phase, Phase::Drain { .. }) {
            self.phase = Phase::Cruise { rounds: 0 };
        }
    }

    fn track_queue(&mut self, sample: Sample) {
        let is_queued = sample.rtt > self.min_rtt() + SLACK.max(self.min_rtt() / 4);
        if !is_queued && self.probe_rtt.is_some() {
            // The queue may have been our own.
            self.queued_rounds = 0;
        } else if sample.starts_round && (!is_queued || !self.round.is_saturated) {
            self.queued_rounds = self.queued_rounds.saturating_sub(2);
        } else if sample.starts_round && !matches!(self.phase, Phase::Startup { .. }) {
            self.queued_rounds = (self.queued_rounds + 1).min(3 * CONTENDED_ROUNDS);
        }
    }

    fn update_min_rtt(&mut self, now: Instant, rtt: Duration) {
        let (min_rtt, measured_at) = self.min_rtt.get_or_insert((rtt, now));
        if rtt <= *min_rtt {
            (*min_rtt, *measured_at) = (rtt, now);
        }
        self.probe_rtt = match self.probe_rtt {
            Some((until, shortest)) if now < until => Some((until, shortest.min(rtt))),
            Some((_, shortest)) => {
                (*min_rtt, *measured_at) = (shortest.min(rtt), now);
                None
            }
            None if now - *measured_at < MIN_RTT_LIFETIME => None,
            // The queue needs one round trip to empty, and the result another to arrive.
            None => Some((now + PROBE_RTT_TIME.max(rtt) + rtt, rtt)),
        };
    }

    fn end_round(&mut self) {
        let round = core::mem::take(&mut self.round);
        let tolerance = if self.reordered_rounds > 0 {
            REORDERED_LOSS
        } else {
            CONGESTED_LOSS
        };
        let is_congested = round.is_marked || self.losses.exceed(tolerance);
        if is_congested || round.precedes_backoff || self.losses.acked_bytes >= LOSS_SAMPLE_BYTES {
            self.losses = Losses::default();
        }
        self.reordered_rounds = self.reordered_rounds.saturating_sub(1);

        if is_congested && !round.precedes_backoff {
            let limit = (BACKOFF * round.acked_bytes as f64) as u64;
            self.loss_limit = limit.max(self.window / 4).max(MIN_WINDOW_BYTES);
            self.round.precedes_backoff = true;
        } else if round.is_saturated || self.loss_limit < 2 * round.acked_bytes {
            let rate = if self.queued_rounds > 0 || self.reordered_rounds > 0 {
                QUEUED_RECOVERY_RATE
            } else {
                RECOVERY_RATE
            };
            let fixed = RECOVERY_BYTES.min((rate * self.min_rtt().as_secs_f64()) as u64);
            let step = (RECOVERY * self.loss_limit as f64) as u64 + fixed;
            self.loss_limit = self.loss_limit.saturating_add(step);
        }
        // Rounds in which the sender lacked data do not age the estimate.
        if round.is_saturated {
            self.rates.rotate_right(1);
            self.rates[0] = 0.0;
        }
        let bandwidth = self.bandwidth();
        let has_grown = |factor| bandwidth > factor * self.earlier_bandwidth;
        let is_conclusive = round.is_saturated || round.acked_bytes >= LARGE_ROUND_BYTES;
        let next = match self.phase {
            Phase::Startup { .. } if is_congested => Phase::Drain { rounds: 0 },
            Phase::Startup { .. } if has_grown(PROBE_GAIN) => Phase::Startup { flat_rounds: 0 },
            Phase::Startup { flat_rounds } => match flat_rounds + u32::from(is_conclusive) {
                STARTUP_FLAT_ROUNDS => Phase::Drain { rounds: 0 },
                flat_rounds => Phase::Startup { flat_rounds },
            },
            Phase::Probe => Phase::Drain { rounds: 0 },
            Phase::Drain {
                rounds: DRAIN_ROUNDS,
            } => Phase::Cruise { rounds: 0 },
            Phase::Drain { rounds } => Phase::Drain { rounds: rounds + 1 },
            Phase::Cruise { rounds } if rounds == CRUISE_ROUNDS || has_grown(PROBE_SUCCESS) => {
                Phase::Probe
            }
            Phase::Cruise { rounds } => Phase::Cruise { rounds: rounds + 1 },
        };
        if matches!(next, Phase::Probe)
            || (matches!(next, Phase::Startup { .. }) && has_grown(PROBE_GAIN))
        {
            self.earlier_bandwidth = bandwidth;
        }
        self.phase = next;
    }
}
