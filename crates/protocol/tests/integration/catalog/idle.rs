//! Idle nodes send little, and still notice what matters.

use {
    super::world::{World, key},
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::catalog::{Input, Topic},
};

const SECOND: Duration = Duration::from_secs(1);

fn idle_network(size: usize) -> World {
    let mut world = World::new(size as u64, |_| {});
    world.topics_of = |_| vec![Topic(*b"idle")];
    for _ in 0..size {
        world.add(Instant::ZERO);
    }
    world.run_for(60 * SECOND);
    world
}

#[test]
fn idle_nodes_keep_each_other_with_a_fraction_of_the_traffic() {
    for size in [2, 9, 128] {
        let mut world = idle_network(size);
        let (idle, ..) = world.measure(700 * SECOND);
        assert!(
            world.is_complete() && world.false_departures(Instant::ZERO) == 0,
            "{size} nodes"
        );
        for node in 0..size {
            world.nodes[node].topics.clear();
            world.publish(node, 200);
        }
        world.run_for(5 * SECOND);
        let (busy, ..) = world.measure(10 * SECOND);
        assert!(idle * 3.0 < busy, "{size} nodes: {idle} and {busy} bit/s");
    }
}

// Guarantees: D1
#[test]
fn a_death_among_idle_nodes_is_noticed_as_soon_as_it_matters() {
    for size in [4, 7, 30] {
        for (is_busy, is_reported, within) in
            [(true, false, 3), (false, true, 4), (false, false, 31)]
        {
            let mut world = idle_network(size);
            if is_busy {
                world.nodes[1].topics.clear();
                world.publish(1, 200);
                world.run_for(SECOND);
            }
            let killed = world.now;
            world.kill(1);
            if is_reported {
                world.input(0, Input::Silent(key(1)));
            }
            world.run_for(within * SECOND);
            assert!(
                world.departures(1, killed).iter().all(Option::is_some),
                "{size} nodes, {within} s"
            );
        }
    }
}
