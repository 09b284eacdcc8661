//! How data spreads when a filled cluster grows from three servers to nine, and what writers notice.

use {
    super::{ToolOptions, repairs::fill, writers::Writers},
    crate::{end::job::Result, fleet::Fleet},
    mosaik::{
        Network,
        keepers::{Cluster, Plan, PlanState, Selection},
    },
    std::{
        collections::BTreeMap,
        time::{Duration, Instant},
    },
    tokio::time::sleep,
};

const SERVERS: usize = 9;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_mins(20);

/// Returns whether the objects have spread over all servers, and nothing moves.
pub(crate) fn has_spread(plan: &Plan, servers: usize) -> bool {
    let holders = plan.servers.iter().filter(|server| server.is_holder);
    plan.state == PlanState::Steady && holders.count() == servers
}

pub(super) async fn run(network: &Network, options: &ToolOptions, fleet: &mut Fleet) -> Result<()> {
    fill(network, options).await?;
    let (writers, cluster) = (Writers::start(network).await?, Cluster::new(network));
    let first: Vec<_> = cluster.plan().await?.servers;
    let began = Instant::now();
    fleet.grow(SERVERS);
    // Each appearance of a server among an object's holders is one copy.
    let (mut holders, mut moved) = (BTreeMap::new(), 0);
    let (plan, total) = loop {
        let (plan, mut total) = (cluster.plan().await?, 0);
        for object in cluster.list(Selection::all()).await?.objects {
            let Some(bytes) = object.bytes.filter(|_| !object.servers.is_empty()) else {
                continue;
            };
            let names = || first.iter().map(|server| server.name.clone()).collect();
            let before: &mut Vec<_> = holders.entry(object.id).or_insert_with(names);
            let new = object.servers.iter().filter(|name| !before.contains(name));
            moved += bytes * new.count() as u64;
            (*before, total) = (object.servers, total + bytes);
        }
        if has_spread(&plan, SERVERS) {
            break (plan, total);
        }
        if began.elapsed() > TIMEOUT {
            return Err(format!("the data has not spread: {}", plan.summary).into());
        }
        sleep(POLL_INTERVAL).await;
    };
    let growth = began..Instant::now();
    let largest = plan.servers.iter().filter_map(|server| server.bytes).max();
    let largest = largest.ok_or("no server holds data")?;
    println!(
        "{} MiB have spread after {:.0?} (goal: at most 300s); the fullest server has {:.1}% (goal: at most 40%)",
        total >> 20,
        began.elapsed(),
        100.0 * largest as f64 / total as f64
    );
    // Each of the first servers must give up at least what it has beyond the fullest one.
    let least = first.len() as u64 * total.saturating_sub(largest);
    println!(
        "{} MiB have moved, {:.2} times the least (goal: at most 1.3)",
        moved >> 20,
        moved as f64 / least as f64
    );
    sleep(Duration::from_secs(options.seconds as u64)).await;
    let mut steps = cluster.plan().await?.steps;
    steps.retain(|step| !plan.steps.contains(step));
    println!(
        "{} steps in the next {} s (goal: none)",
        steps.len(),
        options.seconds
    );
    for (object, writes) in Box::pin(writers.finish(network)).await? {
        let longest = writes.percentile(100, &growth)?;
        println!("{object}: longest pause {longest:.2?} (goal: at most 2.5s)");
    }
    Ok(())
}
