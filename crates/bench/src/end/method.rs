//! The load and the measurements of a comparison.
//!
//! The other systems' clients in `compare/` include this file, so all are measured by the same code.

use {
    super::job::{BEGUN, ENDED, Job, Measured, Result},
    bytes::Bytes,
    futures::{Stream, TryStreamExt},
    std::{
        sync::{
            Arc, Mutex,
            atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        },
        time::{Duration, Instant},
    },
    tokio::{task::JoinSet, time::sleep},
};

/// Item numbers start again after this many, so that publishers need not allocate. It is a prime,
/// so that the loss of whole batches does not go unnoticed.
const NUMBERS: u64 = 4_093;

pub(crate) const WORKERS: usize = 4;
/// How many publishes are in flight while a topic is filled.
pub(crate) const FILL_BATCH: usize = 1_000;
/// How many creations are timed.
const CREATIONS: usize = 40;
const KEYS_PER_CALLER: usize = 1_000;

/// Returns the items that a publisher sends in a cycle. Each starts with its number.
pub(crate) fn items(job: &Job) -> Vec<Bytes> {
    let mut numbers: Vec<u8> = (0..NUMBERS).flat_map(u64::to_le_bytes).collect();
    numbers.resize(numbers.len() + job.bytes, 0);
    let numbers = Bytes::from(numbers);
    let starts = (0..NUMBERS as usize).map(|number| number * size_of::<u64>());
    starts
        .map(|start| numbers.slice(start..start + job.bytes))
        .collect()
}

pub(crate) fn payload(bytes: usize) -> Bytes {
    Bytes::from(vec![7; bytes])
}

/// Returns the key that a caller reads in place of `key`. There is one for each caller.
pub(crate) fn read_key(key: &str) -> &str {
    key.split('-').next().unwrap_or(key)
}

/// Returns every [`read_key`].
pub(crate) fn read_keys(job: &Job) -> impl Iterator<Item = String> + use<> {
    (0..job.callers).map(|caller| format!("k{caller}"))
}

/// Counts received items or acknowledged writes.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    count: AtomicU64,
    lost_items: AtomicBool,
    times: Mutex<Vec<Duration>>,
}

/// Returns the median and the 99th percentile in microseconds.
fn latencies(mut times: Vec<Duration>) -> Option<[f64; 2]> {
    times.sort_unstable();
    let at = |percent: usize| Some(times.get(times.len() * percent / 100)?.as_secs_f64() * 1e6);
    Some([at(50)?, at(99)?])
}

impl Meter {
    /// Counts one of [`items`], given at least its first eight bytes, and checks its number.
    pub(crate) fn received(&self, item: &[u8]) {
        let expected = self.count.fetch_add(1, Relaxed) % NUMBERS;
        if !item.starts_with(&expected.to_le_bytes()) {
            self.lost();
        }
    }

    pub(crate) fn lost(&self) {
        self.lost_items.store(true, Relaxed);
    }

    fn timed(&self, started: Instant) {
        self.count.fetch_add(1, Relaxed);
        let mut times = self.times.lock().expect("no holder panics");
        times.push(started.elapsed());
    }

    fn take_times(&self) -> Vec<Duration> {
        std::mem::take(&mut self.times.lock().expect("no holder panics"))
    }

    /// Waits for the first count and the warm-up, and measures the rate.
    pub(crate) async fn rate(&self, job: &Job) -> Result<Measured> {
        while self.count.load(Relaxed) == 0 {
            sleep(Duration::from_millis(5)).await;
        }
        sleep(job.warm_up).await;
        println!("{BEGUN}");
        self.take_times();
        let (before, started) = (self.count.load(Relaxed), Instant::now());
        sleep(job.window).await;
        let count = self.count.load(Relaxed) - before;
        let lost_items = self.lost_items.load(Relaxed);
        if count == 0 && !lost_items {
            return Err("there was no progress during the measurement".into());
        }
        let value = count as f64 / started.elapsed().as_secs_f64();
        println!("{ENDED}");
        Ok(Measured {
            value,
            lost_items,
            operations: count,
            latencies: latencies(self.take_times()),
        })
    }

    /// Measures the rate while the calling task runs `receive`, which returns if the stream ends.
    pub(crate) async fn rate_of(
        self: &Arc<Self>,
        job: &Job,
        receive: impl Future<Output = ()>,
    ) -> Result<Measured> {
        // A task of its own keeps time however busy the receiver is.
        let (meter, job) = (Arc::clone(self), job.clone());
        let rate = tokio::spawn(async move { meter.rate(&job).await });
        tokio::select! {
            rate = rate => rate?,
            () = receive => Err("the stream ended".into()),
        }
    }
}

/// Measures the median time of calls that are made one after another.
pub(crate) async fn calls(job: &Job, call: impl AsyncFn() -> Result<()>) -> Result<Measured> {
    call().await?;
    let (started, mut times) = (Instant::now(), Vec::new());
    while times.is_empty() || started.elapsed() < job.warm_up + job.window {
        let before = Instant::now();
        call().await?;
        if before - started >= job.warm_up {
            times.push(before.elapsed());
        }
    }
    times.sort_unstable();
    Ok(Measured::new(times[times.len() / 2].as_secs_f64() * 1e6))
}

/// Measures the rate of concurrent callers that each wait for one write of a key and a value. The
/// first argument of `write` is one of the job's objects, which each caller takes in turn.
pub(crate) async fn writes<W, F>(job: &Job, write: W) -> Result<Measured>
where
    W: Fn(usize, String, Bytes) -> F + Clone + Send + 'static,
    F: Future<Output = Result<()>> + Send,
{
    let meter = Arc::new(Meter::default());
    let mut callers = JoinSet::<Result<()>>::new();
    for caller in 0..job.callers {
        let (write, meter, value) = (write.clone(), Arc::clone(&meter), payload(job.bytes));
        let objects = job.objects;
        callers.spawn(async move {
            for key in (0..KEYS_PER_CALLER).cycle() {
                let (object, started) = ((caller + key) % objects, Instant::now());
                write(object, format!("k{caller}-{key}"), value.clone()).await?;
                meter.timed(started);
            }
            Ok(())
        });
    }
    tokio::select! {
        rate = meter.rate(job) => rate,
        Some(ended) = callers.join_next() => ended?.and(Err("a caller stopped".into())),
    }
}

/// Measures the median time to create further objects, one after another.
pub(crate) async fn creations(
    job: &Job,
    create: impl AsyncFn(usize) -> Result<()>,
) -> Result<Measured> {
    sleep(job.warm_up).await;
    println!("{BEGUN}");
    let mut times = Vec::new();
    for number in job.objects..job.objects + CREATIONS {
        let started = Instant::now();
        create(number).await?;
        times.push(started.elapsed());
    }
    println!("{ENDED}");
    let latencies = latencies(times);
    Ok(Measured {
        operations: CREATIONS as u64,
        latencies,
        ..Measured::new(latencies.ok_or("nothing was timed")?[0])
    })
}

/// Measures how fast workers finish `items`. Each yields acknowledgements, and waits for `at_once` of them to be confirmed.
pub(crate) async fn work<S, F>(
    workers: impl IntoIterator<Item = S>,
    items: usize,
    at_once: usize,
) -> Result<Measured>
where
    S: Stream<Item = Result<F>> + Send + 'static,
    F: Future<Output = Result<()>> + Send + 'static,
{
    println!("{BEGUN}");
    let (meter, started, mut tasks) = (Arc::new(Meter::default()), Instant::now(), JoinSet::new());
    for worker in workers {
        let meter = Arc::clone(&meter);
        tasks.spawn(
            worker
                .try_buffer_unordered(at_once)
                .try_for_each(move |()| {
                    meter.count.fetch_add(1, Relaxed);
                    std::future::ready(Ok(()))
                }),
        );
    }
    while meter.count.load(Relaxed) < items as u64 {
        if let Some(ended) = tasks.try_join_next() {
            return ended?.and(Err("a worker stopped".into()));
        }
        sleep(Duration::from_millis(2)).await;
    }
    println!("{ENDED}");
    Ok(Measured {
        operations: items as u64,
        ..Measured::new(items as f64 / started.elapsed().as_secs_f64())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_item_is_noticed_and_the_end_of_a_cycle_is_not() {
        let words = "publish --bind 127.0.0.1:1 --bytes 100".split(' ');
        let items = items(&Job::parse(words.map(String::from)).unwrap());
        let meter = Meter::default();
        for item in items.iter().chain(&items) {
            assert_eq!(item.len(), 100);
            meter.received(item);
        }
        assert!(!meter.lost_items.load(Relaxed));
        meter.received(&items[1]);
        assert!(meter.lost_items.load(Relaxed));
    }
}
