//! Nodes that reach each other through relays only.

use {
    crate::{
        nat::{end, pair},
        process::Process,
        program::Said,
        world::Site,
    },
    std::time::{Duration, Instant},
    testkit::seconds,
};

/// How soon nodes go on through another relay. It should take 5 s, and more on a busy machine.
const SOON: u32 = 20;

/// The path that a node tells of next.
fn path(process: &Process, direct: bool) -> String {
    let is_it = |said: &Said| matches!(said, Said::Path { direct: is, .. } if *is == direct);
    match process.wait_for("a path", seconds(100), is_it) {
        Said::Path { text, .. } => text,
        other => unreachable!("waited for a path and got {other:?}"),
    }
}

/// How a relay goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Its process ends, and its machine refuses connections.
    Process,
    /// Its machine is gone, which nobody is told.
    Machine,
}

/// Two nodes that only reach relays go on through another one each time, and every item arrives once and in
/// order. There are two relays; the one that went last comes back before the next goes.
fn goes_on_without(ends: &[End]) {
    let Some(mut pair) = pair([Site::SymmetricNat; 2], 2) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_at_work(seconds(60));
    let mut used = nodes[1].wait_relay(&[0, 1]);
    for how in ends {
        pair.world.allow_all();
        if pair.relays[1 - used].has_ended() {
            pair.relays[1 - used] = Process::start_relay(&pair.relay_machines[1 - used]);
        }
        match how {
            End::Process => pair.relays[used].kill(),
            End::Machine => pair.world.drop(&format!("ip daddr 10.90.{used}.2")),
        }
        let died = Instant::now();
        // What was on its way arrives yet.
        std::thread::sleep(Duration::from_millis(300));
        nodes[1].wait_at_work(seconds(SOON));
        println!("{how:?}: went on after {:?}", died.elapsed());
        used = nodes[1].wait_relay(&[1 - used]);
    }
    end(nodes);
}

// Guarantees: N1
#[test]
fn when_the_process_of_a_relay_ends_nodes_go_on_through_another_and_back() {
    goes_on_without(&[End::Process; 3]);
}

// Guarantees: N1
#[test]
fn when_the_machine_of_a_relay_vanishes_nodes_go_on_through_another_and_back() {
    goes_on_without(&[End::Machine, End::Process, End::Machine]);
}

#[test]
fn a_relay_with_a_wrong_certificate_holds_up_no_other() {
    // The certificate is good for the first two.
    let Some(pair) = pair([Site::SymmetricNat; 2], 3) else {
        return;
    };
    let nodes = pair.start_looking_for(&[77, 78, 79, 80]);
    nodes[1].wait_at_work(seconds(60));
    // What is sent to those who are not there would fill a queue of the transport within 10 s.
    let long_enough = Instant::now() + Duration::from_secs(25);
    while Instant::now() < long_enough {
        nodes[1].wait_numbers(seconds(10));
        std::thread::sleep(Duration::from_millis(100));
    }
    end(nodes);
}

#[test]
fn a_relay_that_is_started_again_is_used_again_at_once() {
    let Some(mut pair) = pair([Site::SymmetricNat; 2], 1) else {
        return;
    };
    let nodes = pair.start(false);
    nodes[1].wait_at_work(seconds(60));
    pair.relays[0].kill();
    std::thread::sleep(Duration::from_secs(3));
    pair.relays[0] = Process::start_relay(&pair.relay_machines[0]);
    let started = Instant::now();
    nodes[1].wait_at_work(seconds(SOON));
    println!("went on after {:?}", started.elapsed());
    end(nodes);
}

#[test]
fn a_relay_that_ends_disturbs_nobody_who_is_reached_directly() {
    let Some(mut pair) = pair([Site::Nat, Site::Public], 2) else {
        return;
    };
    let nodes = pair.start(false);
    path(&nodes[1], true);
    nodes[1].wait_at_work(seconds(60));
    for relay in &mut pair.relays {
        nodes[1].forget();
        relay.kill();
        nodes[1].wait("many numbers", |said| {
            // It tells of a path only when that has changed.
            assert!(!matches!(said, Said::Path { .. }), "{said:?}");
            matches!(said, Said::Numbers(count) if count % 1_000 == 0)
        });
    }
    end(nodes);
}

#[test]
fn when_a_direct_path_appears_nodes_move_to_it_and_nothing_is_lost() {
    let Some(pair) = pair([Site::Public; 2], 1) else {
        return;
    };
    // Nothing but what goes to and from the relay.
    pair.world
        .drop("ip saddr 10.90.11.0/24 ip daddr 10.90.12.0/24");
    pair.world
        .drop("ip saddr 10.90.12.0/24 ip daddr 10.90.11.0/24");
    let nodes = pair.start(false);
    // It learns the sender's addresses by the relay.
    nodes[1].wait("why not directly", |said| match said {
        Said::Path { text, .. } => text.contains("nothing came back from 10.90.11.2:"),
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
