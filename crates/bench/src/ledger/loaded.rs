//! [`Loaded`]: a ledger that has taken its transfers, and the cases that need such a ledger.

use {
    super::{
        Arguments,
        cluster::{Cluster, mebibytes},
        load::{BATCH, Latencies, Load, Sender, Workload, begun_in},
    },
    crate::{end::job::Result, servers::uploads::uploaded_bytes},
    core::time::Duration,
    std::{fs, time::Instant},
    tokio::time::sleep,
};

const PROBE_INTERVAL: Duration = Duration::from_millis(5);
const COPY_TIMEOUT: Duration = Duration::from_mins(30);

pub(super) struct Loaded<'a> {
    arguments: &'a Arguments,
    pub(super) cluster: Cluster,
    pub(super) sender: Sender,
}

impl<'a> Loaded<'a> {
    pub(super) async fn start(
        arguments: &'a Arguments,
        machine: &str,
        workload: Workload,
    ) -> Result<Self> {
        let cluster = Cluster::start(machine).await?;
        let sender = Sender::new(&cluster.client, workload);
        // This also waits until the client has reached the machine.
        sender.verify().await?;
        Ok(Self {
            arguments,
            cluster,
            sender,
        })
    }

    pub(super) async fn close(self) -> Result<()> {
        self.sender.verify().await?;
        self.cluster.close().await;
        Ok(())
    }

    /// Sends `count` transfers at full speed, prints their cost, and returns their rate.
    pub(super) async fn fill(&self, name: &str, count: u64) -> Result<f64> {
        let (before, began) = (self.cluster.fleet.processor_times()?, Instant::now());
        let samples = self.sender.fill(count, self.arguments.callers).await?;
        let rate = count as f64 / began.elapsed().as_secs_f64();
        self.sender.verify().await?;
        let times = self.cluster.fleet.processor_times()?.into_iter();
        let micros: Vec<_> = times
            .zip(before)
            .map(|(now, then)| now.saturating_sub(then).as_secs_f64() * 1e6 / count as f64)
            .collect();
        println!("{name}: {count} transfers at {rate:.0} a second");
        println!("  a batch: {}", Latencies::of(&samples)?);
        println!("  processor µs a transfer {micros:.2?}");
        println!("  {}", self.cluster.usage()?);
        Ok(rate)
    }

    fn pace(&self, rate: f64) -> Load {
        let interval = Duration::from_secs_f64(BATCH as f64 / rate);
        self.sender.pace(BATCH, interval, self.arguments.callers)
    }

    /// Describes the latencies of single transfers beside batches of `rate` transfers a second.
    async fn probe(&self, rate: f64) -> Result<String> {
        let (load, began) = (self.pace(rate), Instant::now());
        let probes = self.sender.pace(1, PROBE_INTERVAL, 1);
        sleep(self.arguments.window()).await;
        let latencies = Latencies::of(&probes.stop().await?)?;
        let sent = load.stop().await?.len() as u64 * BATCH;
        let reached = sent as f64 / began.elapsed().as_secs_f64();
        Ok(format!("{latencies}, beside {reached:.0} a second"))
    }

    /// A single command also waits for batches and the disk. The ledger without tables shows for
    /// how long, under the same load.
    pub(super) async fn checkpoints(&self, full_rate: f64) -> Result<()> {
        println!("checkpoints: single transfers (goal: delayed by at most 100 ms)");
        println!("  with tables: {}", self.probe(full_rate / 2.0).await?);
        let plain = Self::start(self.arguments, "balances", Workload::USUAL).await?;
        println!("  only balances: {}", plain.probe(full_rate / 2.0).await?);
        plain.close().await
    }

    pub(super) async fn restart(&mut self) -> Result<()> {
        let (count, began) = (self.sender.sent(), Instant::now());
        self.cluster.fleet.kill_and_restart_all();
        self.sender.send(1).await?;
        println!(
            "restart: with {count} transfers, a command succeeds after {:.1?} (goal: 10 s)",
            began.elapsed()
        );
        self.cluster.fleet.wait_all_ready()?;
        println!("  all servers are ready after {:.1?}", began.elapsed());
        self.sender.verify().await
    }

    pub(super) async fn catch_up(&mut self, full_rate: f64) -> Result<()> {
        let load = self.pace(full_rate / 2.0);
        sleep(self.arguments.window()).await;
        // The loss may cause an election, which is no cost of the copy. So the load ends before the
        // loss, and begins again once the remaining servers answer.
        let before = Latencies::of(&load.stop().await?)?;
        self.cluster.fleet.destroy_oldest()?;
        self.sender.send(1).await?;

        let (count, began) = (self.sender.sent(), Instant::now());
        let load = self.pace(full_rate / 2.0);
        self.cluster.fleet.grow(3);
        self.cluster.fleet.wait_ready_within(2, COPY_TIMEOUT)?;
        let (took, copying) = (began.elapsed(), began..Instant::now());
        let samples = begun_in(&load.stop().await?, &copying);
        let during = Latencies::of(&samples)?;
        println!(
            "catch-up: from {count} transfers, a blank server is ready after {took:.1?}, beside {:.0} a second (half the full load: {:.0})",
            (samples.len() as u64 * BATCH) as f64 / took.as_secs_f64(),
            full_rate / 2.0
        );
        println!("  a batch before: {before}\n  a batch meanwhile: {during}");
        println!(
            "  p99 is {:.2} times as long (goal: at most 3)",
            during.p99.div_duration_f64(before.p99)
        );
        println!("  {}", self.cluster.usage()?);
        self.sender.verify().await
    }

    pub(super) async fn backup(&mut self) -> Result<()> {
        let (fleet, seconds) = (&mut self.cluster.fleet, self.arguments.backup_seconds);
        // The servers get the location only now, so that their first backup has all transfers.
        let location = fleet.directory.path().join("backups");
        fs::create_dir(&location)?;
        let usual_count = fleet.program.arguments.len();
        fleet.program.arguments.extend([
            format!("--backup-to={}", location.display()),
            format!("--backup-every={seconds}s"),
        ]);
        let (began, interval) = (Instant::now(), Duration::from_secs(seconds as u64));
        fleet.kill_and_restart_all();
        let first = uploaded_bytes(fleet, 1, COPY_TIMEOUT)?;
        let count = self.sender.sent();
        println!(
            "backup: with {count} transfers, the first has uploaded {:.1} MiB, {:.1?} after a restart",
            mebibytes(first),
            began.elapsed()
        );

        let added = count.div_ceil(100);
        self.sender.fill(added, self.arguments.callers).await?;
        if began.elapsed() >= interval {
            return Err("the second backup may lack new transfers; raise --backup-seconds".into());
        }
        let second = uploaded_bytes(fleet, 2, interval + COPY_TIMEOUT)? - first;
        println!(
            "  after {added} more, the second has uploaded {:.1} MiB, or {:.1} % (goal: under 5)",
            mebibytes(second),
            100.0 * second as f64 / first as f64
        );
        // Further backups would disturb the next case.
        fleet.program.arguments.truncate(usual_count);
        fleet.kill_and_restart_all();
        fs::remove_dir_all(location)?;
        fleet.wait_all_ready()
    }

    /// Doubles the `first` transfers. Those of other cases count for up to half of the new ones,
    /// because a restarted server needs load to reach its peak.
    pub(super) async fn memory(&self, first: u64) -> Result<()> {
        let missing = (2 * first).saturating_sub(self.sender.sent());
        self.fill("memory", missing.max(first.div_ceil(2))).await?;
        println!(
            "  that is with {} transfers (goal: a peak of 512 MiB, as with {first})",
            self.sender.sent()
        );
        Ok(())
    }
}
