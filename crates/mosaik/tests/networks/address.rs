//! Machines that lose their interface, change their address, or sleep.

use {
    super::{
        nat::{end, pair},
        process::Process,
        world::Site,
    },
    std::time::{Duration, Instant},
    testkit::seconds,
};

/// Time limit for reconnecting. A node needs up to 1.7 s to notice that it has woken from
/// sleep, plus 2 s to repeat a handshake. A node that only relied on iroh's idle timeout
/// would need 5 s after an outage, or 30 s after an address change.
const RECONNECT_SECONDS: u32 = 5;
/// An outage long enough for the peer to consider the node dead.
const OUTAGE: Duration = Duration::from_secs(25);

fn wait_reconnected(receiver: &Process, since: Instant) {
    receiver.wait_progress(seconds(RECONNECT_SECONDS));
    println!("back after {:?}", since.elapsed());
}

// Guarantees: N1
#[test]
fn timed_an_address_change_loses_no_items() {
    let Some(pair) = pair([Site::Public, Site::Nat], 1) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_progress(seconds(60));
    for (machine, last) in [(0, 7), (1, 8), (0, 9)] {
        pair.machines[machine].move_to(last);
        let moved = Instant::now();
        // Let items from before the move drain, so that they do not count as progress.
        std::thread::sleep(Duration::from_millis(50));
        wait_reconnected(&nodes[1], moved);
    }
    end(nodes);
}

#[test]
fn timed_a_machine_reconnects_soon_after_a_long_outage() {
    let Some(pair) = pair([Site::Nat, Site::Public], 1) else {
        return;
    };
    let nodes = pair.start(true);
    nodes[1].wait_progress(seconds(60));
    for machine in &pair.machines {
        machine.disconnect();
        std::thread::sleep(OUTAGE);
        machine.connect();
        wait_reconnected(&nodes[1], Instant::now());
    }
}

// Guarantees: N1
#[test]
fn timed_a_suspended_process_reconnects_soon_after_resuming() {
    let Some(pair) = pair([Site::Nat, Site::Public], 1) else {
        return;
    };
    let nodes = pair.start(true);
    nodes[1].wait_progress(seconds(60));
    for process in &nodes {
        process.signal("STOP");
        std::thread::sleep(OUTAGE);
        process.signal("CONT");
        wait_reconnected(&nodes[1], Instant::now());
    }
}
