//! Benchmarks of command and query latency and throughput.

use {
    super::members::{COMMAND, Count, Members},
    crate::{
        measure::{Counter, Rate, abort, median},
        raw::raw_round_trip,
        report::Outcome,
    },
    core::time::Duration,
    mosaik::groups::{Consistency, Group},
    std::{
        fs::File,
        io::{Seek, Write},
        path::Path,
        time::Instant,
    },
    tokio::task::JoinHandle,
};

const CONCURRENCY: usize = 64;
/// Number of commands per `execute_many` call.
pub(super) const MANY: usize = 1_000;

pub(super) async fn execute(group: Group<Count>) {
    group.execute(COMMAND).await.expect("executed");
}

pub(super) async fn execute_many(group: Group<Count>) {
    let commands = std::iter::repeat_n(COMMAND, MANY);
    group.execute_many(commands).await.expect("executed");
}

pub(super) async fn read(group: Group<Count>) {
    group
        .query((), Consistency::Strong)
        .await
        .expect("answered");
}

/// Measures the median latency of sequential calls, relative to raw iroh's round-trip time.
pub(super) async fn one_by_one<F>(
    window: Duration,
    at_leader: bool,
    call: fn(Group<Count>) -> F,
) -> Outcome
where
    F: Future<Output = ()> + Send + 'static,
{
    let raw = raw_round_trip(window).await;
    let members = Members::form(3).await;
    let group = members.at(at_leader).clone();
    for _ in 0..200 {
        call(group.clone()).await;
    }
    let (started, mut samples) = (Instant::now(), Vec::new());
    while started.elapsed() < window {
        let before = Instant::now();
        call(group.clone()).await;
        samples.push(before.elapsed());
    }
    drop(group);
    members.close().await;
    Outcome::against(median(&mut samples), raw)
}

/// Measures the throughput of a group of `count` members under concurrent calls, with
/// `each` commands per call.
pub(super) async fn waiting<F>(
    (count, at_leader, each): (usize, bool, usize),
    window: Duration,
    call: fn(Group<Count>) -> F,
) -> Outcome
where
    F: Future<Output = ()> + Send + 'static,
{
    let members = Members::form(count).await;
    let group = members.at(at_leader).clone();
    let tasks = if each > 1 { 4 } else { CONCURRENCY };
    let rate = calls(&group, tasks, window, call, each).await;
    drop(group);
    members.close().await;
    Outcome::alone(rate.a_second)
}

async fn calls<F>(
    group: &Group<Count>,
    tasks: usize,
    window: Duration,
    call: fn(Group<Count>) -> F,
    each: usize,
) -> Rate
where
    F: Future<Output = ()> + Send + 'static,
{
    let running = Running::start(group, tasks, call, each);
    let rate = running.counter.rate(window).await;
    running.stop().await;
    rate
}

/// Tasks that make calls until they are stopped.
pub(super) struct Running {
    /// Commands executed.
    pub(super) counter: Counter,
    tasks: Vec<JoinHandle<()>>,
}

impl Running {
    pub(super) fn start<F>(
        group: &Group<Count>,
        tasks: usize,
        call: fn(Group<Count>) -> F,
        each: usize,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let counter = Counter::default();
        let tasks = (0..tasks).map(|_| {
            let (group, counter) = (group.clone(), counter.clone());
            tokio::spawn(async move {
                loop {
                    call(group.clone()).await;
                    counter.add(each);
                }
            })
        });
        Self {
            tasks: tasks.collect(),
            counter,
        }
    }

    pub(super) async fn stop(self) {
        abort(self.tasks).await;
    }
}

/// Measures a durable group's commands per second. The baseline assumes that each fsync commits
/// `CONCURRENCY` commands.
pub(super) async fn durable(window: Duration) -> Outcome {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let syncs = fsyncs(directory.path(), window);
    let members = Members::form_in(3, Some(directory.path())).await;
    let group = members.leader().clone();
    let rate = calls(&group, CONCURRENCY, window, execute, 1).await;
    drop(group);
    members.close().await;
    Outcome::against(rate.a_second, syncs * CONCURRENCY as f64)
}

/// Measures how many 4 KiB writes per second the disk can sync.
fn fsyncs(directory: &Path, window: Duration) -> f64 {
    let mut file = File::create(directory.join("fsyncs")).expect("a file can be made");
    file.write_all(&vec![0; 1 << 20]).expect("written");
    file.sync_all().expect("synced");
    let (started, mut count) = (Instant::now(), 0_u32);
    while started.elapsed() < window {
        file.seek(std::io::SeekFrom::Start(u64::from(count % 200) * 4_096))
            .expect("found");
        file.write_all(&[1; 4_096]).expect("written");
        file.sync_data().expect("synced");
        count += 1;
    }
    f64::from(count) / started.elapsed().as_secs_f64()
}
