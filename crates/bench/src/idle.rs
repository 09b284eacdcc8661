//! `mosaik-bench idle`: processes that find each other by the network's name, and then do nothing.

use {
    crate::{child::Child, end::job::Result, measure::processor_time},
    mosaik::{Network, network::Preset},
    std::{
        env,
        thread::sleep,
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, Namespace, without_key},
};

const TIMEOUT: Duration = Duration::from_mins(2);
/// Long enough for the connections of the start to be closed.
const SETTLE: Duration = Duration::from_secs(50);
const WINDOW: Duration = Duration::from_secs(45);
const OVERLOAD: Duration = Duration::from_secs(20);
const BUSY_LOOPS_PER_PROCESSOR: usize = 16;

/// Prints a line when the catalog is complete, and one more whenever it loses a peer.
#[tokio::main]
pub(crate) async fn node(count: usize) -> Result<()> {
    let network = Network::builder("idle")
        .with_preset(Preset::Local)
        .build()
        .await?;
    let mut catalog = network.discovery().catalog_watch();
    catalog
        .wait_for(|catalog| catalog.peers_count() + 1 == count)
        .await?;
    loop {
        println!();
        catalog
            .wait_for(|catalog| catalog.peers_count() + 1 == count)
            .await?;
        catalog
            .wait_for(|catalog| catalog.peers_count() + 1 < count)
            .await?;
    }
}

pub(crate) fn measure(count: usize) -> Result<()> {
    let (host, directory) = (Namespace::hub()?, tempfile::tempdir()?);
    host.ip("link set lo up\n")?;
    let mut command = host.enter();
    without_key(&mut command)
        .arg(env::current_exe()?)
        .args(["idle-node", &count.to_string()])
        .env("MOSAIK_RUNTIME_DIR", directory.path());
    let started = Instant::now();
    let mut nodes: Vec<_> = (0..count).map(|_| Child::start(&mut command)).collect();
    let wait_for_all = |nodes: &[Child]| {
        nodes
            .iter()
            .try_for_each(|node| node.line(TIMEOUT).map(drop))
    };
    wait_for_all(&nodes)?;
    println!(
        "{count} processes: all know all after {:.1?}",
        started.elapsed()
    );
    sleep(SETTLE);

    let totals = || -> Result<_> {
        let times = nodes.iter().map(|node| processor_time(node.process.id()));
        let seconds = times.sum::<Result<Duration>>()?.as_secs_f64();
        Ok((seconds, host.packets(|_| true)?.1 as f64, Instant::now()))
    };
    let report = |state: &str, time| -> Result<()> {
        let before = totals()?;
        sleep(time);
        let after = totals()?;
        let each = count as f64 * (after.2 - before.2).as_secs_f64();
        let lost: usize = nodes.iter().map(|node| node.lines.try_iter().count()).sum();
        println!(
            "  {state}: {:.3} % of a processor and {:.1} packets/s each, {lost} false departures",
            100.0 * (after.0 - before.0) / each,
            (after.1 - before.1) / each
        );
        Ok(())
    };
    report("idle", WINDOW)?;
    let loops = BUSY_LOOPS_PER_PROCESSOR * std::thread::available_parallelism()?.get();
    let busy: Vec<_> = (0..loops)
        .map(|_| ChildGuard::spawn(host.enter().args(["sh", "-c", "while :; do :; done"])))
        .collect();
    report("overloaded machine", OVERLOAD)?;
    drop(busy);

    drop(nodes.pop());
    let killed = Instant::now();
    wait_for_all(&nodes)?;
    println!(
        "  a killed process has left every catalog after {:.1?}",
        killed.elapsed()
    );
    Ok(())
}
