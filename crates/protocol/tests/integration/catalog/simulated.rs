//! Tests the catalog's guarantees in a simulated network.

use {
    super::world::{World, key},
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::catalog::{Event, Input},
};

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Creates `size` nodes that start within `spread` and bootstrap from node 0.
fn network(seed: u64, size: usize, spread: Duration) -> World {
    let mut world = World::new(seed, |_| {});
    for index in 0..size {
        world.add(Instant::ZERO + spread * index as u32 / size as u32);
    }
    world.run_for(spread);
    world
}

#[test]
fn nodes_with_one_seed_peer_converge_within_two_seconds() {
    for (seed, size) in [(1, 2), (2, 5), (3, 100)] {
        let mut world = network(seed, size, Duration::from_millis(500));
        let took = world.run_until_complete(secs(2));
        eprintln!("{size} nodes complete {took:?} after the last start");
        assert!(world.nodes.iter().all(|node| node.refused.is_empty()));
    }
}

/// Checks that 200 nodes all discover each other, and then use at most 20 kbit/s each on average.
/// The `catalog_figures` example measures 1,000 nodes.
#[test]
fn two_hundred_nodes_converge_within_the_bandwidth_budget() {
    let mut world = network(4, 200, secs(1));
    let took = world.run_until_complete(secs(10));
    world.run_for(secs(60));
    let (mean, max, cost) = world.measure(secs(40));
    eprintln!(
        "200 nodes: complete after {took:?}, {mean:.0} bit/s a node (at most {max:.0}), {cost:?}"
    );
    assert!(mean <= 20_000.0, "{mean} bit/s");
    assert_eq!(world.false_departures(Instant::ZERO), 0);
}

#[test]
fn a_killed_node_is_reported_by_all_within_three_seconds() {
    for (seed, size) in [(5, 2), (6, 3), (7, 5), (8, 100)] {
        let mut world = network(seed, size, Duration::from_millis(500));
        world.run_until_complete(secs(2));
        world.run_for(secs(20));
        for victim in 1..size.min(4) {
            let killed = world.now;
            world.kill(victim);
            world.run_for(secs(6));
            let reports = world.departures(victim, killed);
            let latest = reports
                .iter()
                .map(|at| at.expect("reported").since(killed))
                .max();
            eprintln!(
                "{size} nodes: the last learns of a death after {:?}",
                latest.unwrap()
            );
            assert!(latest.unwrap() <= secs(3), "seed {seed}");
        }
        assert_eq!(world.false_departures(Instant::ZERO), 0);
        assert!(world.is_complete());
    }
}

#[test]
fn no_false_departures_at_20_percent_packet_loss() {
    for loss in [0.0, 0.05, 0.2] {
        let mut world = network(9, 60, Duration::from_millis(500));
        world.run_until_complete(secs(2));
        world.loss = loss;
        world.run_for(secs(80));
        let suspicions: u64 = world
            .nodes
            .iter()
            .map(|node| node.catalog.counters().suspicions)
            .sum();
        eprintln!("loss {loss}: {suspicions} suspicions");
        assert_eq!(world.false_departures(Instant::ZERO), 0);
        assert!(world.is_complete());
    }
}

#[test]
fn a_partition_heals() {
    let mut world = network(10, 40, Duration::from_millis(500));
    world.run_until_complete(secs(2));
    world.partition(|index| index % 2);
    world.run_for(secs(30));
    assert!(world.nodes.iter().all(|node| node.catalog.len() == 20));
    world.partition(|_| 0);
    let took = world.run_until_complete(secs(30));
    eprintln!("healed after {took:?}");
}

#[test]
fn paused_nodes_report_no_false_departures() {
    let mut world = network(11, 5, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    world.run_for(secs(5));
    let before = world.now;
    for _ in 0..5 {
        // Simulate an overloaded machine by pausing all nodes at once.
        (0..5).for_each(|index| world.pause(index, secs(4)));
        world.run_for(secs(10));
    }
    assert_eq!(world.false_departures(before), 0);
}

#[test]
fn leaves_and_restarts_propagate() {
    let mut world = network(12, 20, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    let left = world.now;
    world.input(3, Input::Leave);
    world.kill(3);
    world.run_for(Duration::from_millis(500));
    assert!(world.departures(3, left).iter().all(Option::is_some));
    world.run_for(secs(10));
    world.restart(3);
    world.run_until_complete(secs(5));
    // Restart a node right after killing it. Its new entry must replace the old one.
    world.kill(4);
    world.run_for(Duration::from_millis(100));
    world.restart(4);
    let took = world.run_until_complete(secs(5));
    eprintln!("a restart is known everywhere after {took:?}");
}

#[test]
fn large_entries_arrive_whole() {
    let mut world = network(13, 20, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    world.publish(7, 200 << 10);
    let took = world.run_until_complete(secs(5));
    eprintln!("200 KiB known by 20 nodes after {took:?}");
    // The large entry also reaches a node that joins later.
    world.add(world.now);
    world.run_for(Duration::from_millis(1));
    world.run_until_complete(secs(5));
}

#[test]
fn entry_expires_without_announcements_and_returns_with_the_next() {
    let mut world = World::new(14, |config| {
        config.purge_after = secs(10);
        config.announce_interval = secs(30);
        config.announce_jitter = 0.0;
    });
    for _ in 0..3 {
        world.add(Instant::ZERO);
    }
    world.run_for(secs(2));
    assert!(world.is_complete());
    world.run_for(secs(13));
    // The nodes answer probes, but their entries have expired for lack of announcements.
    assert!(world.nodes.iter().all(|node| node.catalog.len() == 1));
    world.run_for(secs(22));
    assert!(world.is_complete());
    let again = world.nodes[0]
        .events
        .iter()
        .filter(|(_, event)| matches!(event, Event::Discovered(record) if record.peer == key(1)));
    assert_eq!(again.count(), 2);
}

#[test]
fn requested_sync_reports_completion() {
    let mut world = network(15, 30, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    let asked = world.now;
    world.input(5, Input::SyncWith(key(9)));
    world.run_for(secs(1));
    assert!(
        world.nodes[5]
            .synced
            .iter()
            .any(|(at, peer)| *at >= asked && *peer == key(9))
    );
}

#[test]
fn most_of_a_network_may_die_at_once() {
    let mut world = network(16, 5, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    world.run_for(secs(7));
    let killed = world.now;
    (1..4).for_each(|victim| world.kill(victim));
    world.run_for(secs(6));
    for victim in 1..4 {
        for report in world.departures(victim, killed) {
            assert!(report.expect("reported").since(killed) <= secs(3));
        }
    }
}

#[test]
fn paused_node_is_declared_dead_and_rediscovered() {
    let mut world = network(17, 7, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    world.run_for(secs(5));
    // A short pause leaves the node time to answer before its peers declare it dead.
    world.pause(2, Duration::from_millis(1_400));
    world.run_for(secs(5));
    assert_eq!(world.false_departures(Instant::ZERO), 0);
    let paused = world.now;
    world.pause(2, secs(8));
    world.run_for(secs(7));
    assert!(
        world
            .departures(2, paused)
            .iter()
            .filter(|report| report.is_some())
            .count()
            >= 6
    );
    world.run_for(secs(1));
    let took = world.run_until_complete(secs(6));
    eprintln!("rediscovered {took:?} after it resumed");
}

#[test]
fn a_death_is_noticed_in_spite_of_lost_packets() {
    let mut world = network(18, 50, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    world.loss = 0.2;
    world.run_for(secs(20));
    let killed = world.now;
    world.kill(1);
    world.run_for(secs(10));
    let reports = world.departures(1, killed);
    let latest = reports
        .iter()
        .map(|at| at.expect("reported").since(killed))
        .max()
        .unwrap();
    eprintln!("with a fifth of packets lost, the last learns of a death after {latest:?}");
    assert!(latest <= secs(5));
}

#[test]
fn many_large_entries_propagate_with_bounded_traffic() {
    let mut world = network(19, 30, Duration::from_millis(100));
    world.run_until_complete(secs(2));
    let spent = |world: &World| {
        world
            .nodes
            .iter()
            .map(|node| node.cost.total())
            .sum::<u64>()
    };
    let before = spent(&world);
    (0..30).for_each(|index| world.publish(index, 150 << 10));
    let took = world.run_until_complete(secs(5));
    let sent = spent(&world) - before;
    eprintln!(
        "30 entries of 150 KiB known by 30 nodes after {took:?}, {} MB sent",
        sent >> 20
    );
    // 30 nodes each need 30 entries of 150 KiB. Allow 50% more traffic than that.
    assert!(sent < 30 * 30 * (150 << 10) * 3 / 2);
    world.add(world.now);
    world.run_for(Duration::from_millis(1));
    let took = world.run_until_complete(secs(2));
    eprintln!("and by a newcomer after {took:?}");
}

/// Fifty years in milliseconds, roughly the error of a clock that was reset to 1970.
const YEARS: i64 = 50 * 365 * 24 * 3_600_000;

// Guarantees: D1
#[test]
fn node_is_discovered_soon_after_its_clock_is_corrected() {
    for (seed, ahead) in [600_000, -600_000, -200_000, 86_400_000, -YEARS, YEARS]
        .into_iter()
        .enumerate()
    {
        let mut world = network(30 + seed as u64, 5, Duration::from_millis(100));
        world.run_until_complete(secs(2));
        let wrong = world.add_with_clock(world.now, ahead);
        world.run_for(secs(40));
        assert!(!world.is_complete(), "{ahead} ms: must be refused");
        // Each other node must report only the skewed node's clock as wrong. The skewed node in
        // turn sees the other nodes' clocks as wrong, by the opposite offset.
        for (index, node) in world.alive() {
            let about: Vec<_> = node.clocks.iter().map(|(peer, _)| *peer).collect();
            let unique = about.iter().collect::<std::collections::BTreeSet<_>>();
            assert_eq!(unique.len(), about.len(), "each peer is named once");
            assert!(index == wrong || about.iter().all(|peer| *peer == key(wrong)));
            for (_, differs) in &node.clocks {
                let expected = if index == wrong { -ahead } else { ahead };
                assert!(differs.abs_diff(expected) < 1_000, "{differs} ms");
            }
        }
        assert!(!world.nodes[wrong].clocks.is_empty() && !world.nodes[0].clocks.is_empty());

        world.set_clock(wrong, 0);
        let took = world.run_until_complete(secs(10));
        eprintln!("{ahead} ms ahead, then corrected: known by all after {took:?}");
    }
}

// Guarantees: D1
#[test]
fn network_converges_as_all_clocks_are_corrected() {
    for (seed, ahead) in [600_000, -600_000, YEARS].into_iter().enumerate() {
        let mut world = World::new(40 + seed as u64, |_| {});
        for _ in 0..5 {
            world.add_with_clock(Instant::ZERO, ahead);
        }
        world.run_for(Duration::from_millis(1));
        world.run_until_complete(secs(3));
        // A dead node's future-dated entry must not linger after the clocks are corrected.
        world.kill(4);
        world.run_for(secs(10));
        for index in 0..4 {
            world.set_clock(index, 0);
            world.run_for(secs(7));
        }
        world.run_until_complete(secs(10));
        world.restart(4);
        world.set_clock(4, 0);
        let took = world.run_until_complete(secs(10));
        eprintln!("{ahead} ms ahead: a restarted node is known after {took:?}");
    }
}

// Guarantees: D1
#[test]
fn node_restarted_with_an_earlier_clock_is_rediscovered() {
    // Each pair holds the clock's offset before and after the restart, in milliseconds.
    for (seed, (before, after)) in [(40_000, 0), (0, -30_000), (0, -YEARS)]
        .into_iter()
        .enumerate()
    {
        for leaves in [false, true] {
            let mut world = network(50 + seed as u64, 5, Duration::from_millis(100));
            let index = world.add_with_clock(world.now, before);
            world.run_until_complete(secs(5));
            if leaves {
                world.input(index, Input::Leave);
            }
            world.kill(index);
            world.run_for(secs(10));
            world.nodes[index].ahead = after;
            world.restart(index);
            if after < -60_000 {
                world.run_for(secs(20));
                world.set_clock(index, 0);
            }
            let took = world.run_until_complete(secs(10));
            eprintln!("{before} ms ahead, then {after} ms: known again after {took:?}");
        }
    }
}

#[test]
fn false_alarms_die_down_in_a_slow_network_and_detection_recovers() {
    for seed in 60..64 {
        let mut world = network(seed, 20, Duration::from_millis(100));
        world.run_for(secs(15));
        for slow in 0..20 {
            world.pause(slow, Duration::from_millis(1_900));
            world.run_for(secs(1));
        }
        let refuted = world
            .nodes
            .iter()
            .filter(|node| node.catalog.counters().refutations > 0)
            .count();
        assert!(
            (3..=6).contains(&refuted),
            "seed {seed}: {refuted} of 20 were suspected"
        );
        world.run_for(secs(40));
        let killed = world.now;
        world.kill(1);
        world.run_for(secs(3));
        assert!(
            world.departures(1, killed).iter().all(Option::is_some),
            "seed {seed}"
        );
    }
}
