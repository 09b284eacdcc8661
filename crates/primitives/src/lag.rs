//! [`Lag`]: measures this process's scheduling delay, in order to extend timeouts for peers.
//!
//! A node that lacks processor time receives everything late, and must not conclude that its peers
//! are dead. This follows the local health of Lifeguard (Dadgar, Phillips, Currey: "Lifeguard:
//! Local Health Awareness for More Accurate Failure Detection", DSN-W 2018).

use {crate::time::Instant, core::time::Duration};

/// The time after which a measured delay counts half as much.
const HALF_LIFE: Duration = Duration::from_secs(2);
/// A measured delay is multiplied by this factor to get the timeout extension. A request
/// and its response pass through this many queues, and may be delayed in each.
const QUEUES: u32 = 8;
/// The maximum timeout extension. Without it, a process that was suspended for minutes
/// would extend its timeouts by minutes, although it runs normally as soon as it resumes.
const GRACE_MAX: Duration = Duration::from_secs(3);

/// Tracks how late this process's timers fire. Holds the longest recent delay, which decays
/// over time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Lag {
    worst: Duration,
    at: Instant,
}

impl Lag {
    /// Records that a timer that was due at `due` fired at `now`.
    pub fn woke(&mut self, due: Instant, now: Instant) {
        let late = now.since(due);
        if late >= self.remaining(now) {
            self.worst = late;
            self.at = now;
        }
    }

    /// How much longer than usual to wait for peers: zero if this process runs on time, and at most
    /// three seconds.
    pub fn grace(&self, now: Instant) -> Duration {
        (self.remaining(now) * QUEUES).min(GRACE_MAX)
    }

    fn remaining(&self, now: Instant) -> Duration {
        let halvings = now.since(self.at).as_nanos() / HALF_LIFE.as_nanos();
        let halvings = u32::try_from(halvings).unwrap_or(u32::MAX);
        self.worst.min(GRACE_MAX) / 1_u32.checked_shl(halvings).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_lag_gives_no_grace() {
        let mut lag = Lag::default();
        let now = Instant::from_millis(1_000);
        lag.woke(now, now);
        assert_eq!(lag.grace(now), Duration::ZERO);
    }

    #[test]
    fn grace_follows_the_worst_lag_and_decays() {
        let mut lag = Lag::default();
        let at = Instant::from_millis;
        lag.woke(at(1_000), at(1_100));
        lag.woke(at(1_200), at(1_201));
        assert_eq!(lag.grace(at(1_300)), Duration::from_millis(800));
        assert_eq!(lag.grace(at(3_200)), Duration::from_millis(400));
        assert_eq!(lag.grace(Instant::FAR_FUTURE), Duration::ZERO);
    }

    #[test]
    fn grace_is_capped_after_a_long_pause() {
        let mut lag = Lag::default();
        lag.woke(Instant::ZERO, Instant::from_millis(3_600_000));
        assert_eq!(lag.grace(Instant::from_millis(3_600_000)), GRACE_MAX);
    }
}
