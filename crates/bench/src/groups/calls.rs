//! Benchmarks of command and query latency and throughput.

use {
    super::members::{COMMAND, Count, Members},
    crate::{
        load::{Load, Sampler},
        raw::raw_round_trip,
        report::Outcome,
    },
    core::time::Duration,
    futures::FutureExt,
    mosaik::groups::{Consistency, Group},
    std::{
        fs::File,
        io::{Seek, Write},
        path::Path,
        time::Instant,
    },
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
    let members = Members::form(3, None).await;
    let group = members.at(at_leader);
    let mut sampler = Sampler::new(window);
    while sampler.needs_more() {
        let before = Instant::now();
        call(group.clone()).await;
        sampler.push(before.elapsed());
    }
    members.close().await;
    Outcome::against(sampler.median_us(), raw)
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
    let members = Members::form(count, None).await;
    let tasks = if each > 1 { 4 } else { CONCURRENCY };
    let rate = load(members.at(at_leader), tasks, call, each)
        .measure(window)
        .await;
    members.close().await;
    Outcome::alone(rate.a_second)
}

/// Starts `tasks` callers, and counts `each` commands per call.
pub(super) fn load<F>(
    group: &Group<Count>,
    tasks: usize,
    call: fn(Group<Count>) -> F,
    each: usize,
) -> Load
where
    F: Future<Output = ()> + Send + 'static,
{
    let group = group.clone();
    Load::start(tasks, move |_| call(group.clone()).map(move |()| each))
}

/// Measures a durable group's commands per second. The baseline assumes that each fsync commits
/// `CONCURRENCY` commands.
pub(super) async fn durable(window: Duration) -> Outcome {
    let directory = tempfile::tempdir().expect("a directory can be made");
    let syncs = fsyncs(directory.path(), window);
    let members = Members::form(3, Some(directory.path())).await;
    let rate = load(members.leader(), CONCURRENCY, execute, 1)
        .measure(window)
        .await;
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
