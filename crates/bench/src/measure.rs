//! Counting, percentiles, and the processor time and memory of processes.

use {
    crate::end::job::Result,
    core::time::Duration,
    std::{
        fs, process,
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::task::JoinHandle,
};

/// Delay before measuring a rate, to exclude slow start, path discovery and initial allocations.
pub(crate) const WARM_UP: Duration = Duration::from_millis(300);
/// The unit of processor time in `/proc`: `USER_HZ` is 100 on current Linux systems.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Default)]
pub(crate) struct Counter(Arc<AtomicU64>);

impl Counter {
    pub(crate) fn add(&self, count: usize) {
        self.0.fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Measures the counter's rate over `window`, after a warm-up.
    pub(crate) async fn rate(&self, window: Duration) -> Rate {
        tokio::time::sleep(WARM_UP).await;
        let (before, started, used) = (self.get(), Instant::now(), own_ticks());
        tokio::time::sleep(window).await;
        let added = (self.get() - before) as f64;
        let ticks = own_ticks().zip(used).map(|(now, then)| now - then);
        Rate {
            a_second: added / started.elapsed().as_secs_f64(),
            a_tick: ticks
                .filter(|ticks| *ticks > 0)
                .map(|ticks| added / f64::from(ticks)),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Rate {
    /// Events per second of wall-clock time.
    pub(crate) a_second: f64,
    /// Events per clock tick of CPU time used by this process, if CPU time is available. Unlike
    /// the wall-clock rate, this stays comparable when other programs load the machine.
    pub(crate) a_tick: Option<f64>,
}

impl Rate {
    /// Converts the rate to multiples of `unit`, for example from bytes to megabytes.
    pub(crate) fn per(self, unit: f64) -> Self {
        Self {
            a_second: self.a_second / unit,
            a_tick: self.a_tick.map(|rate| rate / unit),
        }
    }
}

/// Returns the user and system time of a process in clock ticks.
fn processor_ticks(process: u32) -> Result<u32> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat"))?;
    // Count fields from the last `)`, because the program name before it may contain spaces.
    let fields = stat.rsplit_once(')').ok_or("no name in stat")?.1;
    let times = fields.split_whitespace().skip(11).take(2);
    times.map(|ticks| Ok(ticks.parse::<u32>()?)).sum()
}

fn own_ticks() -> Option<u32> {
    processor_ticks(process::id()).ok()
}

/// Returns the processor time that all threads of a process have used.
pub(crate) fn processor_time(process: u32) -> Result<Duration> {
    Ok(TICK * processor_ticks(process)?)
}

/// Returns a size from a process's status, such as `VmRSS`, in KiB.
pub(crate) fn memory_kib(process: u32, field: &str) -> Result<f64> {
    let status = fs::read_to_string(format!("/proc/{process}/status"))?;
    let size = status
        .lines()
        .find_map(|line| line.strip_prefix(field)?.split_whitespace().nth(1));
    Ok(size
        .ok_or_else(|| format!("no {field} in status"))?
        .parse()?)
}

/// Sorts `samples`, and returns the one that has `percent` of them before it, or the last one.
pub(crate) fn percentile<T: Copy + Ord>(samples: &mut [T], percent: usize) -> T {
    assert!(!samples.is_empty(), "a percentile needs samples");
    samples.sort_unstable();
    samples[(samples.len() * percent / 100).min(samples.len() - 1)]
}

/// Sorts `samples` and returns the median in microseconds.
pub(crate) fn median(samples: &mut [Duration]) -> f64 {
    percentile(samples, 50).as_secs_f64() * 1e6
}

/// Sorts `figures` and returns the median.
pub(crate) fn median_of(figures: &mut [f64]) -> f64 {
    assert!(!figures.is_empty(), "a median needs figures");
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

pub(crate) async fn abort(tasks: impl IntoIterator<Item = JoinHandle<()>>) {
    for task in tasks {
        task.abort();
        if let Err(error) = task.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_middle_sample() {
        let mut samples = [9, 1, 5].map(Duration::from_micros);
        assert!((median(&mut samples) - 5.0).abs() < 1e-9);
        assert!((median_of(&mut [3.0, 1.0, 2.0]) - 2.0).abs() < f64::EPSILON);
    }

    #[test]
    fn the_last_percentile_is_the_largest_sample() {
        let mut samples: Vec<_> = (0..200).rev().collect();
        let found = [0, 99, 100].map(|percent| percentile(&mut samples, percent));
        assert_eq!(found, [0, 198, 199]);
    }

    #[test]
    fn memory_is_read_where_available() {
        if testkit::or_skip("/proc", own_ticks().ok_or("unreadable")).is_some() {
            assert!(memory_kib(process::id(), "VmRSS").unwrap() > 100.0);
            assert!(memory_kib(process::id(), "Nothing").is_err());
        }
    }

    #[test]
    fn cpu_ticks_advance_where_available() {
        let Some(before) = testkit::or_skip("/proc", own_ticks().ok_or("unreadable")) else {
            return;
        };
        while own_ticks() == Some(before) {
            std::hint::spin_loop();
        }
    }
}
