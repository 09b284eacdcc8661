//! The simulation finds the mistakes that programs make.

use {
    crate::chain::{MISTAKE, Mistake, v1, v2},
    core::time::Duration,
    mosaik_machines::simulation::Promise,
};

#[test]
fn a_machines_mistake_breaks_a_promise() {
    for (mistake, is_in_upgrade, promise) in [
        (Mistake::ReadsTheClock, false, Promise::Determinism),
        (Mistake::IteratesOverAHashMap, false, Promise::Determinism),
        (Mistake::SkipsAField, false, Promise::Determinism),
        (Mistake::BreaksItsInvariant, false, Promise::Invariant),
        (Mistake::Panics, false, Promise::NoPanic),
        (Mistake::UsesANewFieldEarly, true, Promise::Versions),
        (Mistake::EmitsANewFieldEarly, true, Promise::Versions),
        (Mistake::ChangesOnlyTheState, true, Promise::Determinism),
    ] {
        MISTAKE.set(Some(mistake));
        let mut simulation = v1::simulation();
        if is_in_upgrade {
            simulation = simulation.upgrade_to(v2::simulation::<2, 1>());
        }
        let failure = simulation.run_seeds(0..3).expect_err("it is not found");
        println!("{mistake:?}: {failure}");
        assert_eq!(failure.promise, promise);
    }
}

#[test]
fn a_rule_that_changes_without_a_version_is_found() {
    let simulation = v1::simulation().upgrade_to(v2::simulation::<1, 1>());
    let failure = simulation.run(3).unwrap_err();
    assert_eq!(failure.promise, Promise::Determinism);
    assert!(failure.to_string().starts_with("seed 3 "), "{failure}");
}

#[test]
fn a_build_that_drops_the_active_version_is_found() {
    let simulation = v1::simulation().upgrade_to(v2::simulation::<2, 2>());
    assert_eq!(simulation.run(0).unwrap_err().promise, Promise::Versions);
}

#[test]
fn a_task_that_fails_starts_again() {
    let simulation = v1::simulation()
        .while_leading(|_| async { Err("no") })
        .without_faults()
        .with_duration(Duration::from_secs(1));
    assert!(simulation.run(0).unwrap().task_errors >= 10);
}
