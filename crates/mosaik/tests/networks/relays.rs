//! Nodes that reach each other through relays only.

use {
    super::{
        nat::{end, pair},
        process::Process,
        program::Report,
        world::Site,
    },
    std::time::{Duration, Instant},
    testkit::seconds,
};

/// Time limit for a failover, which usually takes under 5 s. It must be below iroh's 30 s idle
/// timeout, or a node that merely waits for that timeout would pass.
const FAILOVER_SECONDS: u32 = 20;

fn path(process: &Process, direct: bool) -> String {
    let accept =
        |report: &Report| matches!(report, Report::Path { direct: is, .. } if *is == direct);
    match process.wait_for("a path", seconds(100), accept) {
        Report::Path { text, .. } => text,
        other => unreachable!("waited for a path and got {other:?}"),
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RelayFault {
    /// The relay's process exits, so its machine refuses connections.
    Process,
    /// Packets to the relay are dropped silently.
    Machine,
}

/// Applies each fault to the relay in use, and checks that the nodes fail over without losing an
/// item. The other of the two relays is restored before each fault.
fn check_failover(faults: &[RelayFault]) {
    let Some(mut pair) = pair([Site::SymmetricNat; 2], 2) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_progress(seconds(60));
    let mut used = nodes[1].wait_relay(&[0, 1]);
    for fault in faults {
        pair.world.allow_all();
        if pair.relays[1 - used].has_ended() {
            pair.relays[1 - used] = Process::start_relay(&pair.relay_machines[1 - used]);
        }
        match fault {
            RelayFault::Process => pair.relays[used].kill(),
            RelayFault::Machine => pair.world.drop(&format!("ip daddr 10.90.{used}.2")),
        }
        let died = Instant::now();
        // Let items in flight arrive first, so that they do not count as progress.
        std::thread::sleep(Duration::from_millis(300));
        nodes[1].wait_progress(seconds(FAILOVER_SECONDS));
        println!("{fault:?}: went on after {:?}", died.elapsed());
        used = nodes[1].wait_relay(&[1 - used]);
    }
    end(nodes);
}

// Guarantees: N1
#[test]
fn timed_nodes_fail_over_and_back_when_a_relay_process_dies() {
    check_failover(&[RelayFault::Process; 3]);
}

// Guarantees: N1
#[test]
fn timed_nodes_fail_over_and_back_when_a_relay_machine_vanishes() {
    check_failover(&[
        RelayFault::Machine,
        RelayFault::Process,
        RelayFault::Machine,
    ]);
}

#[test]
fn a_relay_with_a_wrong_certificate_does_not_block_others() {
    // Start three relays with the same certificate, which is not valid for the third's address.
    let Some(pair) = pair([Site::SymmetricNat; 2], 3) else {
        return;
    };
    let nodes = pair.start_looking_for(&[77, 78, 79, 80]);
    nodes[1].wait_progress(seconds(60));
    // Packets for the nonexistent peers could fill iroh's send queue within 10 s and block the
    // stream. Run much longer than that to show that they do not.
    let long_enough = Instant::now() + Duration::from_secs(25);
    while Instant::now() < long_enough {
        nodes[1].wait_numbers(seconds(10));
        std::thread::sleep(Duration::from_millis(100));
    }
    end(nodes);
}

#[test]
fn timed_a_restarted_relay_is_reused_promptly() {
    let Some(mut pair) = pair([Site::SymmetricNat; 2], 1) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_progress(seconds(60));
    pair.relays[0].kill();
    std::thread::sleep(Duration::from_secs(3));
    pair.relays[0] = Process::start_relay(&pair.relay_machines[0]);
    let started = Instant::now();
    nodes[1].wait_progress(seconds(FAILOVER_SECONDS));
    println!("went on after {:?}", started.elapsed());
    end(nodes);
}

#[test]
fn losing_a_relay_does_not_affect_direct_paths() {
    let Some(mut pair) = pair([Site::Nat, Site::Public], 2) else {
        return;
    };
    let nodes = pair.start(false);
    path(&nodes[1], true);
    nodes[1].wait_progress(seconds(60));
    for relay in &mut pair.relays {
        nodes[1].discard_reports();
        relay.kill();
        nodes[1].wait("many numbers", |report| {
            // The path must not change. A node reports its path only when it changes.
            assert!(!matches!(report, Report::Path { .. }), "{report:?}");
            matches!(report, Report::Numbers(count) if count % 1_000 == 0)
        });
    }
    end(nodes);
}

#[test]
fn when_a_direct_path_appears_nodes_move_to_it_and_nothing_is_lost() {
    let Some(pair) = pair([Site::Public; 2], 1) else {
        return;
    };
    // Block direct traffic between the two machines.
    pair.world
        .drop("ip saddr 10.90.11.0/24 ip daddr 10.90.12.0/24");
    pair.world
        .drop("ip saddr 10.90.12.0/24 ip daddr 10.90.11.0/24");
    let nodes = pair.start(false);
    // The receiver learns the sender's address via the relay, and must report it as unreachable.
    nodes[1].wait("why not directly", |report| match report {
        Report::Path { text, .. } => text.contains("nothing came back from 10.90.11.2:"),
        _ => false,
    });
    nodes[1].wait_numbers(seconds(60));
    pair.world.allow_all();
    let opened = Instant::now();
    path(&nodes[1], true);
    println!("moved after {:?}", opened.elapsed());
    nodes[1].wait_numbers(seconds(60));
    end(nodes);
}
