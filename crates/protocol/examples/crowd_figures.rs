//! Prints what discovery costs in networks too large for everybody to know everybody, beside a
//! smaller one: what a node keeps, what it sends, and how long it takes to find the others of its
//! service. Arguments: nodes of the large network (10000), of one service (20), seed (1).
//!
//! Exits with an error when a figure grows with the network.
//!
//! A crowd begins with 256 nodes here, because it takes long to simulate more who know each other. By
//! default it begins with 1,024, and a node keeps 48 more entries (landmarks).

#[path = "../tests/integration/catalog/world/mod.rs"]
#[allow(dead_code, reason = "used by tests")]
mod world;

use {
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::catalog::{Record, Topic},
    std::sync::atomic::{AtomicUsize, Ordering},
    world::World,
};

/// Number of services, for the function that gives a node its own.
static SERVICES: AtomicUsize = AtomicUsize::new(1);

/// How long the traffic is measured.
const MEASURED: Duration = Duration::from_secs(30);
/// Nodes that join when the network is calm.
const NEWCOMERS: usize = 20;

struct Figures {
    entries: f64,
    bits_per_s: f64,
    found: Duration,
}

fn service(number: usize) -> Topic {
    Topic((number as u32).to_le_bytes())
}

fn main() {
    let mut arguments = std::env::args()
        .skip(1)
        .map(|text| text.parse::<usize>().expect("a number"));
    let large = arguments.next().unwrap_or(10_000);
    let service = arguments.next().unwrap_or(20);
    let seed = arguments.next().unwrap_or(1) as u64;
    let small = measure((large / 4).max(1_000), service, seed);
    let large = measure(large, service, seed);
    assert!(large.entries <= small.entries * 1.25, "what a node keeps");
    assert!(large.bits_per_s <= small.bits_per_s * 1.25, "what it sends");
    assert!(large.found <= Duration::from_secs(3), "time to find others");
}

fn measure(size: usize, per_service: usize, seed: u64) -> Figures {
    SERVICES.store(size.div_ceil(per_service), Ordering::Relaxed);
    let mut world = World::new(seed, |config| config.limits.crowd_above = 256);
    world.any_contact = true;
    world.hearing = 0.01;
    world.topics_of = |index| vec![service(index % SERVICES.load(Ordering::Relaxed))];
    println!("{size} nodes, {per_service} of each service");
    let spread = Duration::from_millis(10) * size as u32;
    for index in 0..size {
        world.add(world.now + spread * index as u32 / size as u32);
    }
    world.run_for(spread + Duration::from_secs(2));
    let late = (0..size).step_by(97).map(|index| {
        let kin = world.kin(index);
        usize::from(!world.have_each_other(index, &kin))
    });
    println!(
        "  lack somebody 2 s after the last {} of {}",
        late.sum::<usize>(),
        size.div_ceil(97)
    );
    world.run_for(Duration::from_secs(90));
    let (bits_per_s, max, cost) = world.measure(MEASURED);
    let seconds = MEASURED.as_secs_f64() * size as f64;
    let share = |bytes: u64| bytes as f64 * 8.0 / seconds;
    println!("  sent a node                      {bits_per_s:.0} bit/s (most of any {max:.0})");
    println!(
        "    comparisons, probes            {:.0}, {:.0} bit/s",
        share(cost.messages),
        share(cost.probes)
    );
    println!(
        "    broadcasts, handshakes         {:.0}, {:.0} bit/s",
        share(cost.gossip),
        share(cost.handshakes)
    );
    println!(
        "    messages                       {:.2} a second",
        cost.sent as f64 / seconds
    );
    let entries: Vec<_> = world.alive().map(|(_, node)| node.catalog.len()).collect();
    let known = entries.iter().sum::<usize>();
    let most = entries.iter().max().expect("there are nodes");
    let bytes = world.alive().flat_map(|(_, node)| node.catalog.iter());
    let bytes: usize = bytes.map(|record| record.bytes.len()).sum();
    let entry_bytes = bytes as f64 / known as f64 + size_of::<Record>() as f64;
    println!(
        "  entries kept                     {:.0} (most of any node {most}), {entry_bytes:.0} bytes each",
        known as f64 / size as f64
    );
    println!(
        "  false departures                 {}",
        world.false_departures(Instant::ZERO)
    );
    world.hearing = 1.0;
    let found = newcomers(&mut world);
    Figures {
        entries: known as f64 / size as f64,
        bits_per_s,
        found,
    }
}

/// How long it takes the last of a few newcomers to meet its service, one of which has only two nodes.
fn newcomers(world: &mut World) -> Duration {
    let services = SERVICES.load(Ordering::Relaxed);
    let mut took = Vec::new();
    for number in 0..NEWCOMERS {
        let index = world.add(world.now);
        let own = if number < 2 { services } else { number };
        world.nodes[index].topics = vec![service(own)];
        took.push(world.run_until_met(index, Duration::from_secs(30)));
    }
    let pair = took[1];
    took.sort_unstable();
    let (median, most) = (took[took.len() / 2], took[took.len() - 1]);
    println!(
        "  a newcomer meets its service     {median:?} (most {most:?}); the only other {pair:?}"
    );
    most
}
