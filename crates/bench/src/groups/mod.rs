//! Group benchmarks: formation, commits, queries and the overhead of many groups.

mod calls;
mod changes;
mod many;
mod members;

use {
    crate::{
        nodes,
        report::{Benchmark, Figure, Goal, Outcome},
        suite::spawned,
    },
    calls::{MANY, durable, execute, execute_many, one_by_one, read, waiting},
};
pub(crate) use {changes::lead_until_killed, many::many_here};

pub(crate) const FIGURES: &[Benchmark] = &[
    Figure::latency(
        "group-execute",
        "3 members, one execute after another, at the leader",
    )
    .with_goal(Goal::RatioAtMost(1.6))
    .by(|runtime, window| runtime.block_on(one_by_one(window, true, execute))),
    Figure::latency("group-execute-task", "the same from a spawned task")
        .by(|runtime, window| spawned(runtime, one_by_one(window, true, execute))),
    Figure::latency(
        "group-execute-follower",
        "3 members, one execute after another, at a follower",
    )
    .with_goal(Goal::RatioAtMost(3.0))
    .by(|runtime, window| runtime.block_on(one_by_one(window, false, execute))),
    Figure::new(
        "group-64",
        "3 members, 64 waiting execute, at the leader",
        "commands/s",
    )
    .by(|runtime, window| runtime.block_on(waiting((3, true, 1), window, execute))),
    Figure::new(
        "group-64-follower",
        "3 members, 64 waiting execute, at a follower",
        "commands/s",
    )
    .by(|runtime, window| runtime.block_on(waiting((3, false, 1), window, execute))),
    Figure::new(
        "group-many",
        "3 members, execute_many by 1,000",
        "commands/s",
    )
    .by(|runtime, window| runtime.block_on(waiting((3, true, MANY), window, execute_many))),
    Figure::new(
        "group-five",
        "5 members, 64 waiting execute, at the leader",
        "commands/s",
    )
    .by(|runtime, window| runtime.block_on(waiting((5, true, 1), window, execute))),
    Figure::new(
        "group-durable",
        "3 members durable, 64 waiting execute",
        "commands/s",
    )
    .against("64 × fsyncs/s")
    .with_goal(Goal::RatioAtLeast(0.7))
    .by(|runtime, window| runtime.block_on(durable(window))),
    Figure::latency(
        "group-read",
        "strong query at a follower, one after another",
    )
    .with_goal(Goal::RatioAtMost(1.6))
    .by(|runtime, window| runtime.block_on(one_by_one(window, false, read))),
    Figure::latency("group-read-task", "the same from a spawned task")
        .by(|runtime, window| spawned(runtime, one_by_one(window, false, read))),
    Figure::new(
        "group-read-64",
        "strong queries at a follower, 64 waiting",
        "queries/s",
    )
    .by(|runtime, window| runtime.block_on(waiting((3, false, 1), window, read))),
    Figure::new(
        "group-form",
        "3 fresh nodes that know each other: to online",
        "s",
    )
    .with_goal(Goal::AtMost(1.5))
    .by(|runtime, _| Outcome::alone(runtime.block_on(changes::forming()))),
    Figure::new("group-join", "joining an existing group: to online", "s")
        .with_goal(Goal::AtMost(0.3))
        .by(|runtime, _| Outcome::alone(runtime.block_on(changes::joining()))),
    Figure::new("group-leave", "leader leaves: to the next commit", "s")
        .with_goal(Goal::AtMost(0.3))
        .by(|runtime, _| Outcome::alone(runtime.block_on(changes::leaving()))),
    Figure::new(
        "group-killed",
        "leader process is killed: to the next commit",
        "s",
    )
    .with_goal(Goal::AtMost(1.5))
    .by(|runtime, _| Outcome::alone(runtime.block_on(changes::killed()))),
    Figure::new(
        "group-late",
        "late joiner, 1,000,000 commands of 64 B to replay",
        "s",
    )
    .with_goal(Goal::AtMost(6.0))
    .by(|runtime, _| Outcome::alone(runtime.block_on(changes::late()))),
    Figure::new(
        "group-late-beside",
        "the same while others commit, 16 waiting at the leader",
        "s",
    )
    .with_goal(Goal::AtMost(6.0))
    .by(|runtime, window| {
        let (took, _) = runtime.block_on(changes::late_beside_others(window));
        Outcome::alone(took)
    }),
    Figure::new(
        "group-late-others",
        "commits of the others meanwhile, 16 waiting at the leader",
        "commands/s",
    )
    .against("before")
    .with_goal(Goal::RatioAtLeast(0.8))
    .by(|runtime, window| runtime.block_on(changes::late_beside_others(window)).1),
    Figure::new("group-1000", "1,000 groups on 3 nodes: to online", "s")
        .with_goal(Goal::AtMost(20.0))
        .by(|_, _| Outcome::alone(nodes::memory_of("group-1000"))),
    Figure::new(
        "group-1000-idle",
        "1,000 groups on 3 nodes, idle: share of one core",
        "%",
    )
    .with_goal(Goal::AtMost(5.0))
    .by(|_, _| Outcome::alone(nodes::memory_of("group-1000-idle"))),
    Figure::new(
        "group-memory",
        "memory of one member of one of 1,000 idle groups",
        "KiB",
    )
    .with_goal(Goal::AtMost(50.0))
    .by(|_, _| Outcome::alone(nodes::memory_of("group-memory"))),
];
