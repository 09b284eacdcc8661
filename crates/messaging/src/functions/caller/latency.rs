//! [`Latencies`]: recent call latencies, which decide when a slow call is also sent elsewhere.

use {
    core::time::Duration, mosaik_peers::util::push_bounded, parking_lot::Mutex,
    std::collections::VecDeque,
};

const MAX_SAMPLES: usize = 256;
/// Percentiles are recomputed each time that this many new samples have been recorded.
const SORT_INTERVAL: usize = 32;

/// A ring buffer of one caller's latency samples.
#[derive(Default)]
pub(super) struct Latencies(Mutex<Latest>);

#[derive(Default)]
struct Latest {
    took_us: VecDeque<u32>,
    since: usize,
    sorted: Vec<u32>,
}

impl Latencies {
    pub(super) fn add(&self, took: Duration) {
        let took_us = u32::try_from(took.as_micros()).unwrap_or(u32::MAX);
        let mut latest = self.0.lock();
        push_bounded(&mut latest.took_us, took_us, MAX_SAMPLES);
        latest.since += 1;
        if latest.since >= SORT_INTERVAL {
            latest.since = 0;
            latest.sorted = latest.took_us.iter().copied().collect();
            latest.sorted.sort_unstable();
        }
    }

    /// Returns the latency at quantile `quantile`, once there are enough samples.
    pub(super) fn percentile(&self, quantile: f64) -> Option<Duration> {
        let latest = self.0.lock();
        let last = latest.sorted.len().checked_sub(1)?;
        let at = (last as f64 * quantile.clamp(0.0, 1.0)).round() as usize;
        Some(Duration::from_micros(latest.sorted[at].into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentile_needs_enough_samples_and_tracks_recent_ones() {
        let latencies = Latencies::default();
        let ms = Duration::from_millis;
        (0..SORT_INTERVAL - 1).for_each(|_| latencies.add(ms(1)));
        assert_eq!(latencies.percentile(0.5), None);
        (0..MAX_SAMPLES as u64).for_each(|n| latencies.add(ms(n)));
        (0..SORT_INTERVAL).for_each(|_| latencies.add(ms(1_000)));
        assert_eq!(latencies.percentile(1.0), Some(ms(1_000)));
        let half = latencies.percentile(0.5).unwrap();
        assert!((ms(120)..ms(170)).contains(&half), "{half:?}");
    }
}
