//! NAT between two nodes, and links that lose and delay packets.

use {
    super::{
        process::Process,
        program::{Node, Report},
        world::{Site, World},
    },
    testkit::{or_skip, seconds},
};

/// A test setup with relays and two machines. The receiver knows only the sender's id.
pub(crate) struct Pair {
    pub(crate) world: World,
    pub(crate) machines: [super::world::Machine; 2],
    pub(crate) relays: Vec<Process>,
    pub(crate) relay_machines: Vec<super::world::Machine>,
}

pub(crate) fn pair(sites: [Site; 2], relays: u8) -> Option<Pair> {
    let world = or_skip("network namespaces and nft", World::new())?;
    let relay_machines: Vec<_> = (0..relays)
        .map(|number| world.machine(number, Site::Public))
        .collect();
    let relays = relay_machines.iter().map(Process::start_relay).collect();
    let machines = [world.machine(11, sites[0]), world.machine(12, sites[1])];
    Some(Pair {
        world,
        machines,
        relays,
        relay_machines,
    })
}

impl Pair {
    /// Starts a sender on the first machine and a receiver on the second.
    pub(crate) fn start(&self, lossy: bool) -> [Process; 2] {
        self.start_both(lossy, &[])
    }

    /// Like `start`, but the receiver also dials one nonexistent peer per key seed in `missing`.
    pub(crate) fn start_looking_for(&self, missing: &[u8]) -> [Process; 2] {
        self.start_both(false, missing)
    }

    fn start_both(&self, lossy: bool, missing: &[u8]) -> [Process; 2] {
        let network = mosaik::Digest::random().to_string();
        let node = |seed, sends, knows: &[u8]| Node {
            network: network.clone(),
            seed,
            sends,
            knows: knows.to_vec(),
            relays: (0..self.relays.len() as u8).collect(),
            lossy,
        };
        [
            Process::node(&self.machines[0], &node(1, true, &[])),
            Process::node(
                &self.machines[1],
                &node(2, false, &[&[1], missing].concat()),
            ),
        ]
    }
}

/// Stops the sender and asserts that the receiver got every number.
pub(crate) fn end([mut sender, receiver]: [Process; 2]) {
    let sent = sender.end();
    assert_eq!(receiver.ended(), sent);
}

fn moves_to_a_direct_path(sites: [Site; 2], limit_secs: u32) {
    let Some(pair) = pair(sites, 1) else {
        return;
    };
    let nodes = pair.start(false);
    let mut paths = Vec::new();
    nodes[1].wait_for(
        "a direct path",
        seconds(limit_secs),
        |report| match report {
            Report::Path { direct, text } => {
                paths.push(text.clone());
                *direct
            }
            _ => false,
        },
    );
    println!("{paths:#?}");
    nodes[1].wait_numbers(seconds(60));
    end(nodes);
}

#[test]
fn timed_a_node_behind_nat_is_reached_directly_from_a_public_address() {
    moves_to_a_direct_path([Site::Nat, Site::Public], 50);
}

// Guarantees: N1
#[test]
fn two_nodes_behind_nat_upgrade_to_a_direct_path_without_loss() {
    // Punching through two NATs can fail at first, and iroh tries again only after a minute.
    moves_to_a_direct_path([Site::Nat, Site::Nat], 150);
}

#[test]
fn symmetric_nat_uses_the_relay_and_the_status_says_why() {
    let Some(pair) = pair([Site::SymmetricNat; 2], 1) else {
        return;
    };
    let nodes = pair.start(false);
    let report = nodes[1].wait("a path", |report| matches!(report, Report::Path { .. }));
    let Report::Path { direct, text } = report else {
        unreachable!("waited for a path");
    };
    assert!(!direct && text.contains("https://10.90.0.2/"), "{text}");
    assert!(text.contains("because"), "{text}");
    nodes[1].wait_numbers(seconds(60));
    end(nodes);
}

#[test]
fn packet_loss_and_delay_lose_no_items() {
    let Some(pair) = pair([Site::Nat, Site::Public], 1) else {
        return;
    };
    for machine in &pair.machines {
        pair.world.delay(machine);
    }
    pair.world
        .drop("meta l4proto udp numgen random mod 100 < 3");
    let nodes = pair.start(false);
    nodes[1].wait(
        "many numbers",
        |report| matches!(report, Report::Numbers(count) if *count >= 2_000),
    );
    end(nodes);
}
