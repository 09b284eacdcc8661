//! Benchmarks of many groups on the same nodes.

use {
    super::members::{all_join, join, online},
    crate::{measure::processor_time, nodes},
    core::time::Duration,
    std::time::Instant,
};

const GROUPS: usize = 1_000;

/// Runs the measurement named `what` in the child process. Returns the seconds to form all
/// groups, the memory per group member in KiB, or the idle CPU use in percent.
pub(crate) async fn many_here(what: &str) -> f64 {
    const SETTLE_TIME: Duration = Duration::from_secs(8);
    let nodes = nodes::nodes_that_know_each_other(3, None).await;
    let _first = all_join(&nodes, "first").await;
    let before = nodes::resident_kib();
    let started = Instant::now();
    let groups: Vec<_> = (0..GROUPS)
        .flat_map(|number| nodes.iter().map(move |node| (node, number)))
        .map(|(node, number)| join(node, &format!("bench {number}")))
        .collect();
    for group in &groups {
        online(group).await;
    }
    let took = started.elapsed().as_secs_f64();
    if what == "group-1000" {
        return took;
    }
    tokio::time::sleep(SETTLE_TIME).await;
    if what == "group-memory" {
        return (nodes::resident_kib() - before) / (GROUPS * 3) as f64;
    }
    let used =
        || processor_time(std::process::id()).expect("measuring processor time requires /proc");
    let (before, started) = (used(), Instant::now());
    tokio::time::sleep(Duration::from_secs(10)).await;
    100.0
        * used()
            .saturating_sub(before)
            .div_duration_f64(started.elapsed())
}
