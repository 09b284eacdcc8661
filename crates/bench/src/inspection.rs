//! Benchmarks what inspection costs a stream whose producer and consumer are both inspected.

use {
    crate::{
        measure::{Counter, abort, median_of},
        report::{Benchmark, Figure, Goal, Outcome},
        streams::Stage,
    },
    core::time::Duration,
    mosaik::{Bytes, inspect::local_nodes},
};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::new(
        "inspected",
        "1 KiB items, both ends inspected once a second",
        "items/s",
    )
    .against("not inspected")
    .with_goal(Goal::RatioAtLeast(0.98))
    .by(|runtime, window| runtime.block_on(compare(Duration::from_secs(1), window))),
    // The cost of one report a second is below the noise, so this figure magnifies it.
    Figure::new(
        "inspected-100",
        "1 KiB items, both ends inspected 100 times a second",
        "items/s",
    )
    .against("not inspected")
    .by(|runtime, window| runtime.block_on(compare(Duration::from_millis(10), window))),
];

/// The measurements with and without inspection take turns this often.
const TURNS: usize = 5;

async fn compare(interval: Duration, window: Duration) -> Outcome {
    let stage = Stage::set(1, 1_024).await;
    let take_turns = async |counter: Counter| {
        let (mut with, mut without) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            without.push(counter.rate(window).await.a_second);
            let inspecting = tokio::spawn(inspect(interval));
            with.push(counter.rate(window).await.a_second);
            abort([inspecting]).await;
        }
        Outcome::against(median_of(&mut with), median_of(&mut without))
    };
    stage
        .flowing(Bytes::from(vec![7; 1 << 10]), take_turns)
        .await
}

/// Asks this process's nodes for their reports over their sockets, as the tool does.
async fn inspect(interval: Duration) {
    let mut nodes = local_nodes();
    nodes.retain(|node| node.process() == std::process::id());
    assert!(nodes.len() >= 2, "the runtime directory lists both nodes");
    let mut ticks = tokio::time::interval(interval);
    loop {
        ticks.tick().await;
        for node in &nodes {
            node.report().await.expect("the node answers");
        }
    }
}
