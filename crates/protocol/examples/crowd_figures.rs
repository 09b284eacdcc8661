//! Compares the cost of discovery with partial views in two simulated networks of different
//! sizes.
//!
//! Prints the entries and traffic per node, and the time to find the other nodes of a
//! service. Fails if a figure grows with the network. Arguments: nodes in the larger
//! network (10000), nodes per service (20), seed (1).
//!
//! `crowd_above` is 256 here, because simulating more nodes with full catalogs is slow.
//! With the default of 1,024, each node would keep 48 more entries, because the number of
//! landmarks (peers that every node keeps) depends on that limit.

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

/// Number of services. A static, because `World::topics_of` cannot capture variables.
static SERVICES: AtomicUsize = AtomicUsize::new(1);

const MEASURED: Duration = Duration::from_secs(30);
/// Number of nodes that join after the network has converged.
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
    assert!(large.entries <= small.entries * 1.25, "entries per node");
    assert!(large.bits_per_s <= small.bits_per_s * 1.25, "traffic grew");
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

/// Adds nodes and returns the longest time that one took to find the other nodes of its service.
/// The first two form a new service of their own.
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
