//! Tests the timestamps that leaders assign to commands.

use {
    crate::cluster::{Cluster, Id},
    core::time::Duration,
    mosaik_primitives::time::UnixMillis,
    mosaik_protocol::consensus::{EntryBody, Input},
};

const SECOND: u64 = 1_000;
const HOUR: u64 = 3_600 * SECOND;

/// Returns the timestamp of the last command in a member's log.
fn latest(cluster: &Cluster, id: Id) -> u64 {
    let entries = cluster.nodes[&id].disk.entries.values().rev();
    let bodies = entries.map(|entry| entry.decode().expect("an entry"));
    let mut times = bodies.filter_map(|body| match body {
        EntryBody::Commands(commands) => Some(commands.time.0),
        _ => None,
    });
    times.next().expect("a command")
}

/// Runs the cluster for `seconds`, with all wall clocks `ahead` milliseconds fast.
fn pass(cluster: &mut Cluster, seconds: u64, ahead: u64) {
    for _ in 0..seconds {
        cluster.run(Duration::from_secs(1));
        let clock = UnixMillis(cluster.now.as_millis() + ahead);
        for id in [1, 2, 3] {
            cluster.input(id, Input::Clock(clock));
        }
    }
}

// Guarantees: G7
#[test]
fn commit_time_advances_when_a_new_leaders_clock_is_behind() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.leader().expect("it has formed");
    let clock = UnixMillis(cluster.now.as_millis() + HOUR);
    cluster.input(leader, Input::Clock(clock));
    cluster.execute(leader, "by a clock that is ahead");
    let first = latest(&cluster, leader);
    assert!(first >= clock.0);

    cluster.crash(leader);
    cluster.until("another leads", |c| {
        c.leader().is_some_and(|next| next != leader)
    });
    let next = cluster.leader().expect("there is one");
    cluster.execute(next, "by a clock that is right");
    let second = latest(&cluster, next);
    assert!((first..first + SECOND).contains(&second));
    pass(&mut cluster, 40, 0);
    cluster.execute(next, "40 seconds later");
    let third = latest(&cluster, next);
    assert!(
        (second + 34 * SECOND..second + 41 * SECOND).contains(&third),
        "{}",
        third - second
    );

    // When the clocks jump forward, commit time follows without overtaking them.
    pass(&mut cluster, 1, 2 * HOUR);
    cluster.execute(next, "by a clock that was set forward");
    let clock = cluster.now.as_millis() + 2 * HOUR;
    assert!((clock - SECOND..=clock).contains(&latest(&cluster, next)));
}
