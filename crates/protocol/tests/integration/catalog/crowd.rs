//! Tests the catalog in crowds: networks so large that nodes keep only partial views.

use {
    super::{
        inputs::message_from,
        world::{Keys, World, entry_about, key},
    },
    core::time::Duration,
    mosaik_primitives::{
        Digest,
        codec::Versioned,
        time::{Instant, UnixMillis},
    },
    mosaik_protocol::catalog::{
        Carried, Catalog, Config, Event, Gossip, Input, Message, Output, Outputs, Range,
        RangeContent, Topic, Version,
    },
};

/// The network size above which these tests use partial views.
const LIMIT: usize = 32;
/// Maximum number of peers that a node in a large network tracks besides those that share a
/// topic with it: the peers that every node tracks (landmarks), plus a random sample.
const OTHERS: usize = 8 + 4;
const SERVICES: usize = 12;
/// The time after which an unannounced entry expires.
const PURGE_AFTER: Duration = secs(60);

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn service(number: usize) -> Topic {
    Topic((number as u32).to_le_bytes())
}

fn crowd(seed: u64, size: usize) -> World {
    let mut world = empty(seed);
    let spread = secs(2);
    for index in 0..size {
        world.add(Instant::ZERO + spread * index as u32 / size as u32);
    }
    world.run_for(spread);
    world
}

fn empty(seed: u64) -> World {
    let mut world = World::new(seed, |config| {
        config.limits.crowd_above = LIMIT;
        config.purge_after = PURGE_AFTER;
        config.announce_interval = secs(9);
        config.sync_interval = secs(1);
    });
    world.topics_of = |index| vec![service(index % SERVICES)];
    world.any_contact = true;
    world
}

/// Adds a node with the topic `service(number)`. Returns the node's index, and how long the
/// node and the other nodes with that topic took to discover each other.
fn join(world: &mut World, number: usize) -> (usize, Duration) {
    let index = world.add(world.now);
    world.nodes[index].topics = vec![service(number)];
    (index, world.run_until_met(index, secs(5)))
}

fn everybody_meets(world: &mut World, within: Duration) -> Duration {
    let start = world.now;
    let live: Vec<_> = world.alive().map(|(index, _)| index).collect();
    for index in live {
        let left = within.saturating_sub(world.now.since(start));
        world.run_until_met(index, left);
    }
    world.now.since(start)
}

#[test]
fn partial_view_holds_topic_peers_and_few_others() {
    let mut world = crowd(1, 120);
    let took = everybody_meets(&mut world, secs(5));
    world.run_for(secs(10));
    let kin = 120 / SERVICES;
    let known: Vec<_> = world.alive().map(|(_, node)| node.catalog.len()).collect();
    let most = known.iter().max().unwrap();
    eprintln!("met {took:?} after the last start; most entries {most}");
    assert!(world.alive().all(|(_, node)| node.catalog.is_in_crowd()));
    assert!(*most <= kin + OTHERS, "{most}");
    everybody_meets(&mut world, Duration::from_millis(1));
    assert_eq!(world.false_departures(Instant::ZERO), 0);

    // Run past the expiry time, to check that announcements keep the entries alive.
    world.run_for(PURGE_AFTER * 5 / 4);
    everybody_meets(&mut world, Duration::from_millis(1));
    assert_eq!(world.false_departures(Instant::ZERO), 0);
}

#[test]
fn topic_peers_find_each_other_in_any_join_order() {
    let mut world = crowd(2, 120);
    world.run_for(secs(10));
    let (first, alone) = join(&mut world, 1_000);
    assert_eq!(world.kin(first), [0_usize; 0]);
    world.run_for(secs(30));
    let (second, took) = join(&mut world, 1_000);
    assert_eq!(world.kin(second), [first]);
    eprintln!("alone after {alone:?}, found after {took:?}");
    assert!(took <= secs(2));

    world.nodes[7].topics.push(service(1_000));
    world.publish(7, 300);
    let took = world.run_until_met(7, secs(2));
    eprintln!("an old node is found by its new topic after {took:?}");
    assert_eq!(world.kin(first).len(), 2);
}

#[test]
fn entries_too_large_to_broadcast_are_found_too() {
    let mut world = crowd(3, 100);
    world.run_for(secs(10));
    world.entry_bytes = 100 << 10;
    let (index, took) = join(&mut world, 3);
    eprintln!("100 KiB after {took:?}");
    world.publish(index, 120 << 10);
    world.run_until_met(index, secs(6));
}

#[test]
fn the_rest_stay_connected_when_most_leave_at_once() {
    let mut world = crowd(4, 144);
    world.run_for(secs(10));
    for index in 0..144 {
        if index % 18 != 0 {
            world.kill(index);
        }
    }
    world.run_for(secs(10));
    let (index, took) = join(&mut world, 6);
    eprintln!("{} peers after {took:?}", world.kin(index).len());
    assert!(!world.kin(index).is_empty());

    // The remaining network is small enough to return to full catalogs.
    world.run_for(PURGE_AFTER);
    let took = world.run_until_complete(secs(60));
    eprintln!("a small network again after another {took:?}");
    assert!(world.alive().all(|(_, node)| !node.catalog.is_in_crowd()));
}

#[test]
fn topic_peers_report_a_death_within_three_seconds() {
    let mut world = crowd(5, 120);
    world.run_for(secs(20));
    for victim in [31, 62, 93] {
        let kin = world.kin(victim);
        let killed = world.now;
        world.kill(victim);
        world.run_for(secs(5));
        for other in kin {
            let mut events = world.nodes[other].events.iter();
            let report = events.find(|(at, event)| {
                *at >= killed
                    && matches!(event, Event::Departed { peer, .. } if *peer == key(victim))
            });
            let took = report.expect("reported").0.since(killed);
            assert!(took <= secs(3), "{took:?}");
        }
    }
    assert_eq!(world.false_departures(Instant::ZERO), 0);
}

#[test]
fn catalogs_are_complete_up_to_the_limit() {
    let mut world = crowd(6, LIMIT);
    world.run_until_complete(secs(5));
    world.run_for(secs(20));
    assert!(world.is_complete());
    assert!(world.alive().all(|(_, node)| !node.catalog.is_in_crowd()));
}

/// Near the size limit, some nodes already track only a subset of peers while others track all.
/// Early broadcasts are also lost, because their senders have no gossip neighbours yet.
#[test]
fn simultaneous_starts_find_topic_peers_near_the_limit() {
    let mut slowest = Duration::ZERO;
    for (seed, size) in (LIMIT - 4..3 * LIMIT).step_by(8).enumerate() {
        let mut world = empty(100 + seed as u64);
        world.any_contact = false;
        world.joins_after = secs(1);
        for _ in 0..size {
            world.add(Instant::ZERO);
        }
        world.run_for(secs(1));
        let took = everybody_meets(&mut world, secs(30));
        slowest = slowest.max(took);
    }
    eprintln!("the slowest network took {slowest:?}");
}

const WALL: UnixMillis = UnixMillis(1_700_000_000_000);
const VERSION: Version = Version { start: 1, seq: 1 };

/// Returns the catalog of a node that has received the entries of all `size - 1` other nodes.
fn told(size: usize) -> Catalog<Keys> {
    let mut config = Config::new(key(0), Digest::hash(b"simulated"), 1, WALL);
    config.limits.crowd_above = LIMIT;
    let mut catalog = Catalog::new(Instant::ZERO, config, Keys(key(0))).unwrap();
    let own = entry_about(key(0), VERSION, WALL, 300, &[service(1)]);
    catalog.handle(Instant::ZERO, Input::Publish(own), &mut Outputs::new());
    for index in 1..size {
        tell(&mut catalog, index, 1);
    }
    catalog
}

fn tell(catalog: &mut Catalog<Keys>, index: usize, from: usize) {
    let entry = entry_about(key(index), VERSION, WALL, 300, &[service(2)]);
    let input = Input::Gossip {
        from: key(from),
        bytes: Gossip::Entry(entry).to_versioned().unwrap(),
    };
    catalog.handle(Instant::ZERO, input, &mut Outputs::new());
}

#[test]
fn flooding_does_not_take_over_the_random_sample() {
    let mut catalog = told(400);
    let honest = |catalog: &Catalog<Keys>| {
        let others = catalog.iter().filter(|record| record.peer != key(0));
        let honest: Vec<_> = (1..400).map(key).collect();
        others
            .filter(|record| honest.contains(&record.peer))
            .count()
    };
    let before = honest(&catalog);
    assert!(catalog.len() <= 1 + OTHERS && before >= OTHERS - 1);
    for index in (400..800).flat_map(|index| [index; 5]) {
        tell(&mut catalog, index, 400);
    }
    let after = honest(&catalog);
    eprintln!("{before} honest sampled peers and landmarks before, {after} after");
    assert!(catalog.len() <= 1 + OTHERS);
    assert!(after * 4 >= before, "half of them on average");
}

#[test]
fn joining_node_gets_a_bounded_sample() {
    let mut catalog = told(400);
    let ranges = vec![Range {
        end: None,
        content: RangeContent::Items(Vec::new()),
    }];
    let question = Message::Compare {
        session: 1,
        opener: true,
        ranges,
        ages: None,
    };
    let mut out = Outputs::new();
    let input = message_from(5_000, &question);
    catalog.handle(Instant::ZERO, input, &mut out);
    let mut given: Vec<Carried> = Vec::new();
    let mut bytes = 0;
    for output in out {
        if let Output::Send { bytes: message, .. } = output {
            bytes += message.len();
            if let Message::Entries(entries) = Message::from_versioned(&message, 1 << 20).unwrap() {
                given.extend(entries);
            }
        }
    }
    assert!((1..=24).contains(&given.len()) && bytes <= 32 << 10);
}

#[test]
fn false_claim_of_a_large_network_is_ignored() {
    let mut catalog = told(LIMIT);
    let claim = Message::CompareShared {
        topics: vec![service(1)],
        session: 1,
        opener: true,
        ranges: Vec::new(),
        ages: None,
    };
    let input = message_from(1, &claim);
    catalog.handle(Instant::ZERO, input, &mut Outputs::new());
    assert!(!catalog.is_in_crowd());
    assert_eq!(catalog.len(), LIMIT);
}
