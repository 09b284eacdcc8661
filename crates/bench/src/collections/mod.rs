//! Collection benchmarks: write, read and watch performance, and the cost of large maps.

mod large;
mod maps;
mod restart;
mod writing;

use crate::report::{Benchmark, Figure, Goal, Outcome};
use writing::on_three_nodes;
pub(crate) use {
    large::here as large_here,
    maps::Numbers,
    restart::keep_until_killed,
    writing::{EXTENDS, INSERTS, rate as write_rate},
};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::new(
        "collections-insert",
        "map of 3 writers' nodes, 64 waiting insert of 64 B",
        "entries/s",
    )
    .by(|runtime, window| runtime.block_on(on_three_nodes(INSERTS, false, window))),
    Figure::new(
        "collections-insert-leader",
        "the same, all of them at the leader",
        "entries/s",
    )
    .by(|runtime, window| runtime.block_on(on_three_nodes(INSERTS, true, window))),
    Figure::new(
        "collections-extend",
        "map of 3 writers' nodes, extend by 1,000",
        "entries/s",
    )
    .by(|runtime, window| runtime.block_on(on_three_nodes(EXTENDS, true, window))),
    Figure::new(
        "collections-get",
        "get, 1,000,000 entries, while 50,000 a second are written",
        "ns",
    )
    .with_goal(Goal::AtMost(200.0))
    .by(|runtime, window| Outcome::alone(runtime.block_on(large::get(window)))),
    Figure::new(
        "collections-late",
        "late reader gets 1,000,000 entries while others write",
        "s",
    )
    .with_goal(Goal::AtMost(4.0))
    .by(|runtime, window| Outcome::alone(runtime.block_on(large::late(window)).0)),
    Figure::new(
        "collections-late-others",
        "what others write meanwhile, 16 waiting",
        "entries/s",
    )
    .against("before")
    .with_goal(Goal::RatioAtLeast(0.8))
    .by(|runtime, window| runtime.block_on(large::late(window)).1),
    Figure::new(
        "collections-memory",
        "memory of a replica, 1,000,000 entries",
        "MiB",
    )
    .against("the content")
    .with_goal(Goal::RatioAtMost(2.5))
    .by(|_, _| large::memory()),
    Figure::new(
        "collections-watch",
        "64 waiting insert, 4 watchers",
        "entries/s",
    )
    .against("unwatched")
    .with_goal(Goal::RatioAtLeast(0.9))
    .by(|runtime, window| runtime.block_on(writing::watched(window))),
    Figure::new(
        "collections-restart",
        "3 durable nodes killed, 1,000,000 entries: to serving",
        "s",
    )
    .with_goal(Goal::AtMost(5.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(restart::restarting()))),
    Figure::new(
        "collections-ten-memory",
        "memory of a replica, 10,000,000 entries",
        "MiB",
    )
    .against("ten times that of 1,000,000")
    .with_goal(Goal::RatioAtMost(1.0))
    .by(|_, _| large::tenfold_memory()),
    Figure::new(
        "collections-ten-time",
        "10,000,000 entries written, and got by a late reader",
        "s",
    )
    .against("ten times that of 1,000,000")
    .with_goal(Goal::RatioAtMost(1.0))
    .by(|_, _| large::tenfold_time()),
];
