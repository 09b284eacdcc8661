//! Tests the service end to end, including crashes of the leading auctioneer.

use std::process::{Command, Stdio};

#[test]
fn every_swap_is_settled_and_the_balances_add_up() {
    let demo = Command::new(env!("CARGO_BIN_EXE_near-intents"))
        .arg("demo")
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&demo.stdout);
    let errors = String::from_utf8_lossy(&demo.stderr);
    assert!(demo.status.success(), "{said}\n{errors}");
    assert_eq!(said.matches(": settled").count(), 3, "{said}");
    assert!(
        said.contains("is killed") && said.contains("all balances add up"),
        "{said}"
    );
}

#[test]
fn no_intent_is_lost_or_settled_twice_while_leaders_are_killed() {
    load("load 200 --rate 50 --kill-leader-every 2s");
}

#[test]
fn the_market_keeps_trading_if_an_election_takes_longer_than_the_interval_of_kills() {
    load("load 40 --rate 10 --kill-leader-every 1s");
}

fn load(arguments: &str) {
    let load = Command::new(env!("CARGO_BIN_EXE_near-intents"))
        .args(arguments.split(' '))
        .stdin(Stdio::null())
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&load.stdout);
    let errors = String::from_utf8_lossy(&load.stderr);
    assert!(load.status.success(), "{said}\n{errors}");
    for promise in [
        "every intent is settled once",
        "the leader was killed",
        "all auctioneers agree",
    ] {
        assert!(said.contains(promise), "{promise}: {said}\n{errors}");
    }
}

#[test]
fn invalid_arguments_are_named_in_the_error() {
    for (args, named) in [
        (&["frobnicate"][..], "frobnicate"),
        (&[], "Usage: near-intents"),
        (&["relayer", "x", "many"], "many"),
        (&["load", "10", "--kill-leader-every", "0s"], "0s"),
    ] {
        let run = Command::new(env!("CARGO_BIN_EXE_near-intents"))
            .args(args)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(!run.status.success());
        let errors = String::from_utf8_lossy(&run.stderr);
        assert!(errors.contains(named), "{errors}");
    }
}
