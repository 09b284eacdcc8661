//! How soon blank servers replace destroyed ones, and what writers notice.

use {
    super::{
        ToolOptions,
        writers::{ITEM_BYTES, Writers, fill_map, fill_topic},
    },
    crate::{
        end::job::Result,
        fleet::{Fleet, POLL_INTERVAL, READY_TIMEOUT, Server},
    },
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::{Network, network::control},
    std::time::{Duration, Instant},
    tokio::time::{sleep, timeout},
};

const FILLED_AT_ONCE: usize = 8;
/// Time for the servers to finish the work that new objects cause.
const SETTLE: Duration = Duration::from_secs(4);

/// Destroys each server as soon as the replacement of the one before is ready.
pub(super) async fn churn(
    network: &Network,
    options: &ToolOptions,
    fleet: &mut Fleet,
) -> Result<()> {
    let writers = Writers::start(network).await?;
    sleep(SETTLE).await;
    let mut rounds = Vec::new();
    for number in 1..=options.replacements {
        let began = Instant::now();
        fleet.destroy_oldest()?;
        fleet.add()?;
        println!(
            "replacement {number} is ready after {:.1?}",
            began.elapsed()
        );
        rounds.push(began..Instant::now());
    }
    for (object, writes) in Box::pin(writers.finish(network)).await? {
        let pauses = rounds.iter().map(|round| writes.percentile(100, round));
        let pauses = pauses.collect::<Result<Vec<_>>>()?;
        let longest = pauses.iter().max().ok_or("no replacement")?;
        println!(
            "{object}: longest pause {longest:.2?} (goal: at most 2.5s); in each round {pauses:.1?}"
        );
    }
    Ok(())
}

/// Fills topics and maps of equal size.
pub(super) async fn fill(network: &Network, options: &ToolOptions) -> Result<()> {
    let items = (options.data_mib << 20).div_ceil(ITEM_BYTES * options.objects);
    let fills = stream::iter(0..options.objects).map(|number| async move {
        let name = format!("object-{number}");
        if number.is_multiple_of(2) {
            fill_topic(network, &name, items).await
        } else {
            fill_map(network, &name, items).await
        }
    });
    fills.buffer_unordered(FILLED_AT_ONCE).try_collect().await
}

/// Replaces one server of a filled cluster, and then adds a spare, which does nothing but copy.
pub(super) async fn copy(
    network: &Network,
    options: &ToolOptions,
    fleet: &mut Fleet,
) -> Result<()> {
    fill(network, options).await?;
    let writers = Writers::start(network).await?;
    sleep(SETTLE).await;
    fleet.wait_all_ready()?;

    let began = Instant::now();
    sleep(Duration::from_secs(options.seconds as u64)).await;
    let usual = began..Instant::now();

    fleet.destroy_oldest()?;
    let began = Instant::now();
    let blank = fleet.add()?;
    let repair = began..Instant::now();
    timeout(READY_TIMEOUT, wait_resilient(blank, options.objects))
        .await
        .map_err(|_| "the server is ready, but a group cannot lose a voter")??;
    println!(
        "a blank server is ready after {:.1?}, and every group can lose a voter after {:.1?} (goal: at most 30s)",
        repair.end - began,
        began.elapsed()
    );

    let began = Instant::now();
    fleet.add()?;
    let spare = began..Instant::now();
    println!("a spare is complete after {:.1?}", began.elapsed());

    for (object, writes) in Box::pin(writers.finish(network)).await? {
        let before = writes.percentile(99, &usual)?;
        for (state, window) in [("the repair", &repair), ("the spare's copy", &spare)] {
            let during = writes.percentile(99, window)?;
            println!(
                "{object}: p99 {before:.2?} before and {during:.2?} during {state}, ratio {:.2} (goal: at most 3)",
                during.div_duration_f64(before)
            );
        }
    }
    Ok(())
}

/// Asks the groups themselves, so that the figure does not rest on the server's idea of readiness.
async fn wait_resilient(server: &Server, objects: usize) -> Result<()> {
    let is_resilient = |group: &control::GroupOverview| {
        let mut members = group.members.iter();
        group.can_lose >= Some(1)
            && members.any(|member| member.is_self && member.standing == "voter")
    };
    loop {
        let groups = control::status(&server.data).await?.groups;
        if groups.len() > objects && groups.iter().all(is_resilient) {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}
