//! A large topic's cost in memory and restart time, and the effect of copying it on a map's commits.

use {
    super::{
        job::{Job, Measured, Result, VOTING},
        method, topics,
    },
    crate::{
        load::{repeat, timed},
        measure::{memory_kib, percentile},
    },
    mosaik::{Bytes, Network, collections::Map},
    std::{
        fs,
        net::SocketAddr,
        process::Command,
        time::{Duration, Instant},
    },
    testkit::{Process, piped},
};

const ITEM_BYTES: usize = 4 << 10;
const READY_TIMEOUT: Duration = Duration::from_hours(1);

fn is_ready(server: &Process) -> bool {
    server.lines().iter().any(|line| line == VOTING)
}

/// Returns the process's peak resident memory in MiB.
fn peak(server: &Process) -> Result<u64> {
    Ok(memory_kib(server.id(), "VmHWM")? as u64 >> 10)
}

/// Returns the 99th percentile of consecutive writes until `is_over`.
async fn commits(network: &Network, is_over: impl Fn(Duration) -> bool) -> Result<Duration> {
    let map = Map::<u8, Bytes>::client(network, "beside");
    map.online().await?;
    let started = Instant::now();
    let write = async || {
        if started.elapsed() > READY_TIMEOUT {
            return Err("the copy does not end".into());
        }
        Ok(timed(async { map.insert(0, method::payload(256)).await }).await?)
    };
    Ok(percentile(&mut repeat(is_over, write).await?, 99))
}

/// Starts three servers on the next ports, and fills a topic with `--bytes`.
pub(super) async fn run(network: &Network, job: &Job) -> Result<Measured> {
    let (program, directory) = (std::env::current_exe()?, job.directory.join("large-topic"));
    fs::create_dir(&directory)?;
    let addresses = [1, 2, 3].map(|step| SocketAddr::new(job.bind.ip(), job.bind.port() + step));
    let start = |at: usize| {
        let mut command = Command::new(&program);
        command.args([
            "end",
            "keep",
            "--bind",
            &addresses[at].to_string(),
            "--peer",
            &job.bind.to_string(),
        ]);
        Process::start(piped(command.arg("--directory").arg(&directory)))
    };
    let (mut servers, topic) = ([0, 1, 2].map(start), topics::open(network));
    topic.publisher().online().await?;
    let (items, started) = (
        (job.bytes / ITEM_BYTES).next_multiple_of(method::FILL_BATCH),
        Instant::now(),
    );
    topics::fill(&topic, items, ITEM_BYTES).await?;
    eprintln!(
        "published {:.0} items/s",
        items as f64 / started.elapsed().as_secs_f64()
    );
    eprintln!(
        "replayed {:.0} items/s",
        topics::replay(&topic, items).await?
    );
    eprintln!(
        "peak memory {:?} MiB",
        servers.iter().map(peak).collect::<Result<Vec<_>>>()?
    );

    servers[2].kill();
    let started = Instant::now();
    servers[2] = start(2);
    testkit::poll(READY_TIMEOUT, 10, || is_ready(&servers[2]).then_some(())).ok_or("no restart")?;
    eprintln!(
        "ready after a kill in {:.2?}, with {} MiB",
        started.elapsed(),
        peak(&servers[2])?
    );

    let before = commits(network, |time| time > 5 * job.window).await?;
    servers[2].kill();
    fs::remove_dir_all(directory.join(addresses[2].port().to_string()))?;
    let started = Instant::now();
    servers[2] = start(2);
    let during = commits(network, |_| is_ready(&servers[2])).await?;
    eprintln!(
        "copied in {:.1?}; a map's p99 was {before:.2?} before, and {during:.2?} meanwhile",
        started.elapsed()
    );
    drop(servers);
    fs::remove_dir_all(directory)?;
    Ok(Measured::new(during.div_duration_f64(before)))
}
