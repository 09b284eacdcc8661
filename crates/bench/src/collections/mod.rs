//! Collection benchmarks: write, read and watch performance, and the cost of large maps.

mod large;
mod maps;
mod restart;
mod writing;

use {
    crate::report::{Figure, Goal, Outcome},
    core::time::Duration,
    tokio::runtime::Runtime,
};
pub(crate) use {
    large::here as large_here, maps::Numbers, restart::keep_until_killed,
    writing::rate as write_rate,
};

pub(crate) const FIGURES: &[Figure] = &[
    Figure::new(
        "collections-insert",
        "map of 3 writers' nodes, 64 waiting insert of 64 B",
        "entries/s",
    ),
    Figure::new(
        "collections-insert-leader",
        "the same, all of them at the leader",
        "entries/s",
    ),
    Figure::new(
        "collections-extend",
        "map of 3 writers' nodes, extend by 1,000",
        "entries/s",
    ),
    Figure::new(
        "collections-get",
        "get, 1,000,000 entries, while 50,000 a second are written",
        "ns",
    )
    .with_goal(Goal::AtMost(200.0)),
    Figure::new(
        "collections-late",
        "late reader gets 1,000,000 entries while others write",
        "s",
    )
    .with_goal(Goal::AtMost(4.0)),
    Figure::new(
        "collections-late-others",
        "what others write meanwhile, 16 waiting",
        "entries/s",
    )
    .against("before")
    .with_goal(Goal::RatioAtLeast(0.8)),
    Figure::new(
        "collections-memory",
        "memory of a replica, 1,000,000 entries",
        "MiB",
    )
    .against("the content")
    .with_goal(Goal::RatioAtMost(2.5)),
    Figure::new(
        "collections-watch",
        "64 waiting insert, 4 watchers",
        "entries/s",
    )
    .against("unwatched")
    .with_goal(Goal::RatioAtLeast(0.9)),
    Figure::new(
        "collections-restart",
        "3 durable nodes killed, 1,000,000 entries: to serving",
        "s",
    )
    .with_goal(Goal::AtMost(5.0)),
    Figure::new(
        "collections-ten-memory",
        "memory of a replica, 10,000,000 entries",
        "MiB",
    )
    .against("ten times that of 1,000,000")
    .with_goal(Goal::RatioAtMost(1.0)),
    Figure::new(
        "collections-ten-time",
        "10,000,000 entries written, and got by a late reader",
        "s",
    )
    .against("ten times that of 1,000,000")
    .with_goal(Goal::RatioAtMost(1.0)),
];

/// Runs one round of the benchmark `name`, or returns `None` if this module does not define it.
pub(crate) fn measure(runtime: &Runtime, name: &str, window: Duration) -> Option<Outcome> {
    Some(match name {
        "collections-insert" => runtime.block_on(writing::inserts(false, window)),
        "collections-insert-leader" => runtime.block_on(writing::inserts(true, window)),
        "collections-extend" => runtime.block_on(writing::extends(window)),
        "collections-get" => Outcome::alone(runtime.block_on(large::get(window))),
        "collections-late" => Outcome::alone(runtime.block_on(large::late(window)).0),
        "collections-late-others" => runtime.block_on(large::late(window)).1,
        "collections-memory" => large::memory(),
        "collections-watch" => runtime.block_on(writing::watched(window)),
        "collections-restart" => Outcome::alone(runtime.block_on(restart::restarting())),
        "collections-ten-memory" => large::tenfold_memory(),
        "collections-ten-time" => large::tenfold_time(),
        _ => return None,
    })
}
