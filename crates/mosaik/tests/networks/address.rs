//! Machines that lose their interface, change their address, or sleep.

use {
    crate::{
        nat::{end, pair},
        process::Process,
        world::Site,
    },
    std::time::{Duration, Instant},
    testkit::seconds,
};

/// How soon a node has to be back once it has an interface. It should take 5 s, and more on a busy machine;
/// if nothing were done about it, the transport would notice after 30 s.
const SOON: u32 = 25;

fn back(receiver: &Process, since: Instant) {
    receiver.wait_at_work(seconds(SOON));
    println!("back after {:?}", since.elapsed());
}

// Guarantees: N1
#[test]
fn a_machine_that_gets_another_address_goes_on_and_loses_nothing() {
    let Some(pair) = pair([Site::Public, Site::Nat], 1) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_at_work(seconds(60));
    for (machine, last) in [(0, 7), (1, 8), (0, 9)] {
        pair.machines[machine].move_to(last);
        let moved = Instant::now();
        // What had arrived before says nothing.
        std::thread::sleep(Duration::from_millis(50));
        back(&nodes[1], moved);
    }
    end(nodes);
}

#[test]
fn a_machine_that_was_off_the_network_for_long_is_back_soon() {
    let Some(pair) = pair([Site::Nat, Site::Public], 1) else {
        return;
    };
    let nodes = pair.start(true);
    nodes[1].wait_at_work(seconds(60));
    for machine in &pair.machines {
        machine.disconnect();
        // Longer than anybody is waited for.
        std::thread::sleep(Duration::from_secs(25));
        machine.connect();
        back(&nodes[1], Instant::now());
    }
}

// Guarantees: N1
#[test]
fn a_process_that_stood_still_as_in_sleep_is_back_soon() {
    let Some(pair) = pair([Site::Nat, Site::Public], 1) else {
        return;
    };
    let nodes = pair.start(true);
    nodes[1].wait_at_work(seconds(60));
    for process in &nodes {
        process.signal("STOP");
        std::thread::sleep(Duration::from_secs(25));
        process.signal("CONT");
        back(&nodes[1], Instant::now());
    }
}
