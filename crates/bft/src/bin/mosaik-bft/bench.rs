//! Measures four durable validators on this machine. `docs/internals/measurements.md` has the method.

use {
    crate::{
        Failure,
        cluster::{Cluster, SIZE},
        ledger::Ledger,
    },
    core::time::Duration,
    futures::future::try_join_all,
    mosaik::Bytes,
    mosaik_bft::{Client, ExecuteError, Seal},
    std::time::{Instant, SystemTime},
};

const COMMAND: Bytes = Bytes::from_static(&[7; 256]);
const WARM_UP: Duration = Duration::from_secs(3);
const SEALED_FOR: Duration = Duration::from_secs(1);
/// How long after a validator's death the rate is measured.
const RECOVERY: Duration = Duration::from_secs(10);

pub(crate) async fn run(length: Duration) -> Result<(), Failure> {
    let mut cluster = Cluster::new().await?;
    (0..SIZE).try_for_each(|index| cluster.start(index, false))?;
    let (network, client) = cluster.client().await?;
    let (plain, ordered) = (|| Seal::None, || Seal::UntilOrdered);
    let timed = || Seal::Until(SystemTime::now() + SEALED_FOR);
    let load =
        |name, callers, seal, warm_up| measure(&client, name, callers, seal, (warm_up, length));
    println!(
        "{:<28} {:>7} {:>10} {:>10} {:>8}",
        "case", "callers", "per second", "median ms", "expired"
    );
    load("signed", 1, plain as fn() -> Seal, WARM_UP).await?;
    load("sealed until ordered", 1, ordered, WARM_UP).await?;
    load("signed", 1_500, plain, WARM_UP).await?;
    load("sealed until ordered", 48, ordered, WARM_UP).await?;
    load("sealed for 1 s", 240, timed, WARM_UP).await?;
    cluster.kill(0)?;
    load("signed, one validator dead", 1_500, plain, RECOVERY).await?;
    network.close().await;
    Ok(())
}

/// Each caller sends its next envelope when it has the receipt of the last.
async fn measure(
    client: &Client<Ledger>,
    name: &str,
    callers: usize,
    seal: fn() -> Seal,
    (warm_up, length): (Duration, Duration),
) -> Result<(), Failure> {
    let start = Instant::now() + warm_up;
    let caller = |_| {
        let client = client.clone();
        tokio::spawn(async move {
            let mut latencies = Vec::new();
            loop {
                let sent = Instant::now();
                let latency = match client.execute_sealed(COMMAND, seal()).await {
                    Ok(_) => Some(sent.elapsed()),
                    Err(ExecuteError::Expired) => None,
                    Err(error) => return Err(error),
                };
                match Instant::now().checked_duration_since(start) {
                    Some(since) if since >= length => return Ok(latencies),
                    Some(_) => latencies.push(latency),
                    None => {}
                }
            }
        })
    };
    let mut all = Vec::new();
    for latencies in try_join_all((0..callers).map(caller)).await? {
        all.extend(latencies?);
    }
    let mut latencies: Vec<_> = all.iter().flatten().collect();
    latencies.sort_unstable();
    let median = latencies
        .get(latencies.len() / 2)
        .ok_or("no command was applied")?;
    let rate = latencies.len() as f64 / length.as_secs_f64();
    let (median, expired) = (median.as_secs_f64() * 1e3, all.len() - latencies.len());
    println!("{name:<28} {callers:>7} {rate:>10.0} {median:>10.1} {expired:>8}");
    Ok(())
}
