//! The transfers that a client sends, and its callers.

use {
    super::books::{self, Ledger, Transfer},
    crate::{end::job::Result, measure::percentile},
    core::{ops::Range, time::Duration},
    mosaik::Network,
    std::{
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::{task::JoinHandle, time::sleep_until},
};

pub(super) const BATCH: u64 = 8_189;
/// As long as the baseline's ids, which begin with the time.
const FIRST_ID: u128 = 1 << 120;
const TIMEOUT: Duration = Duration::from_mins(10);

#[derive(Clone, Copy)]
pub(super) enum Ids {
    Sequential,
    Random,
}

#[derive(Clone, Copy)]
pub(super) struct Workload {
    pub(super) accounts: u128,
    pub(super) ids: Ids,
}

impl Workload {
    pub(super) const USUAL: Self = Self {
        accounts: 10_000,
        ids: Ids::Sequential,
    };

    fn transfer(self, number: u64) -> Transfer {
        let id = FIRST_ID + u128::from(number);
        let random = id.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) >> 16;
        let debit = random % self.accounts;
        Transfer {
            id: match self.ids {
                Ids::Sequential => id,
                // The factor is odd, so no two numbers get the same id.
                Ids::Random => id.wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645),
            },
            debit,
            credit: (debit + 1 + (random >> 32) % (self.accounts - 1)) % self.accounts,
            amount: (random >> 64) % 10_000,
            note: random,
            time: random as u64,
            code: 1,
        }
    }
}

/// One command's start and latency.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    began: Instant,
    pub(super) latency: Duration,
}

/// Returns the samples of the commands that began in `period`.
pub(super) fn begun_in(samples: &[Sample], period: &Range<Instant>) -> Vec<Sample> {
    let is_inside = |sample: &Sample| period.contains(&sample.began);
    samples.iter().copied().filter(is_inside).collect()
}

pub(super) struct Latencies {
    pub(super) median: Duration,
    pub(super) p99: Duration,
    pub(super) longest: Duration,
}

impl Latencies {
    pub(super) fn of(samples: &[Sample]) -> Result<Self> {
        let mut times: Vec<_> = samples.iter().map(|sample| sample.latency).collect();
        if times.is_empty() {
            return Err("no command was sent; raise --seconds or --transfers".into());
        }
        let [median, p99, longest] = [50, 99, 100].map(|percent| percentile(&mut times, percent));
        Ok(Self {
            median,
            p99,
            longest,
        })
    }
}

impl core::fmt::Display for Latencies {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(
            f,
            "p50 {:.1?}, p99 {:.1?}, longest {:.1?}",
            self.median, self.p99, self.longest
        )
    }
}

/// Sends transfers. Its clones share the numbers, so that no transfer is repeated.
#[derive(Clone)]
pub(super) struct Sender {
    ledger: Ledger,
    workload: Workload,
    sent: Arc<AtomicU64>,
}

impl Sender {
    pub(super) fn new(network: &Network, workload: Workload) -> Self {
        Self {
            ledger: Ledger::new(network, books::NAME).with_timeout(TIMEOUT),
            workload,
            sent: Arc::default(),
        }
    }

    pub(super) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    /// Sends one command with `count` new transfers.
    pub(super) async fn send(&self, count: u64) -> Result<Sample> {
        let first = self.sent.fetch_add(count, Ordering::Relaxed);
        let batch = (first..first + count).map(|number| self.workload.transfer(number));
        let (batch, began) = (batch.collect(), Instant::now());
        let refused = self.ledger.execute(batch).await?;
        let latency = began.elapsed();
        match refused.len() {
            0 => Ok(Sample { began, latency }),
            count => Err(format!("the ledger has refused {count} transfers").into()),
        }
    }

    /// Fails unless the ledger has every transfer once. No command may be under way.
    pub(super) async fn verify(&self) -> Result<()> {
        match (self.ledger.query(()).await?, self.sent()) {
            (count, sent) if count == sent => Ok(()),
            (count, sent) => Err(format!("the ledger has {count} of {sent} transfers").into()),
        }
    }

    /// Sends `count` transfers as fast as the ledger takes them.
    pub(super) async fn fill(&self, count: u64, callers: usize) -> Result<Vec<Sample>> {
        let load = self.start(count, BATCH, Duration::ZERO, callers);
        load.finish().await
    }

    /// Sends a command with `batch` transfers in every `interval`, until the load is stopped.
    /// Callers that fall behind send without a pause until they have caught up.
    pub(super) fn pace(&self, batch: u64, interval: Duration, callers: usize) -> Load {
        self.start(u64::MAX, batch, interval, callers)
    }

    fn start(&self, count: u64, batch: u64, interval: Duration, callers: usize) -> Load {
        let (limit, turns) = (Arc::new(AtomicU64::new(count)), Arc::new(AtomicU64::new(0)));
        let began = tokio::time::Instant::now();
        let spawn = |_| {
            let (sender, limit, turns) = (self.clone(), Arc::clone(&limit), Arc::clone(&turns));
            tokio::spawn(async move {
                let mut samples = Vec::new();
                loop {
                    let turn = turns.fetch_add(1, Ordering::Relaxed);
                    if !interval.is_zero() {
                        sleep_until(began + interval * turn as u32).await;
                    }
                    let left = limit.load(Ordering::Relaxed).saturating_sub(turn * batch);
                    if left == 0 {
                        return Result::Ok(samples);
                    }
                    samples.push(sender.send(left.min(batch)).await?);
                }
            })
        };
        let callers = (0..callers).map(spawn).collect();
        Load { callers, limit }
    }
}

/// Callers in tasks of their own, which continue while the main task blocks.
pub(super) struct Load {
    callers: Vec<JoinHandle<Result<Vec<Sample>>>>,
    /// The number of transfers after which the callers end.
    limit: Arc<AtomicU64>,
}

impl Load {
    /// Waits for the commands that are under way, and returns the samples of all.
    pub(super) async fn stop(self) -> Result<Vec<Sample>> {
        self.limit.store(0, Ordering::Relaxed);
        self.finish().await
    }

    async fn finish(self) -> Result<Vec<Sample>> {
        let mut samples = Vec::new();
        for caller in self.callers {
            samples.extend(caller.await??);
        }
        Ok(samples)
    }
}
