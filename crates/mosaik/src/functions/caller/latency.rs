//! [`Latencies`]: how long calls took lately.

use {core::time::Duration, parking_lot::Mutex};

/// Number of samples kept.
const CALLS: usize = 256;
/// Samples between recomputations of the percentile, and before the first.
const EVERY: usize = 32;

/// The latest calls of one caller.
pub(super) struct Latencies(Mutex<Latest>);

struct Latest {
    took_us: Vec<u32>,
    next: usize,
    since: usize,
    sorted: Vec<u32>,
}

impl Latencies {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(Latest {
            took_us: Vec::new(),
            next: 0,
            since: 0,
            sorted: Vec::new(),
        }))
    }

    pub(super) fn add(&self, took: Duration) {
        let took_us = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        let mut latest = self.0.lock();
        let next = latest.next;
        if latest.took_us.len() < CALLS {
            latest.took_us.push(took_us);
        } else {
            latest.took_us[next] = took_us;
        }
        latest.next = (next + 1) % CALLS;
        latest.since += 1;
        if latest.since >= EVERY {
            latest.since = 0;
            let mut sorted = latest.took_us.clone();
            sorted.sort_unstable();
            latest.sorted = sorted;
        }
    }

    /// Returns the latency at quantile `share`, once there are enough samples.
    pub(super) fn percentile(&self, share: f64) -> Option<Duration> {
        let latest = self.0.lock();
        let last = latest.sorted.len().checked_sub(1)?;
        let at = (last as f64 * share.clamp(0.0, 1.0)).round() as usize;
        Some(Duration::from_micros(latest.sorted[at].into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_known_after_some_calls_and_follows_the_latest() {
        let latencies = Latencies::new();
        let ms = Duration::from_millis;
        (0..EVERY - 1).for_each(|_| latencies.add(ms(1)));
        assert_eq!(latencies.percentile(0.5), None);
        (0..CALLS as u64).for_each(|n| latencies.add(ms(n)));
        (0..EVERY).for_each(|_| latencies.add(ms(1_000)));
        assert_eq!(latencies.percentile(1.0), Some(ms(1_000)));
        let half = latencies.percentile(0.5).unwrap();
        assert!((ms(120)..ms(170)).contains(&half), "{half:?}");
    }
}
