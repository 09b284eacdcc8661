//! Mutation tests: each injected bug must be caught by these tests or by the simulator. Requires
//! the `mutants` feature.

use {
    crate::{basics, chaos, copies, faults, founding, merging, traps},
    mosaik_protocol::consensus::mutants::{MUTANTS, plant},
    std::panic::catch_unwind,
};

/// Mutants that need long scenarios to detect. The simulator checks that it catches each of them.
const SIMULATOR_ONLY: [&str; 62] = [
    "generations-both-write",
    "futile-term-shuts-out",
    "member-believes-those-behind",
    "slow-clock-shuts-out",
    "copy-ousts-original",
    "copy-ousts-leader",
    "founder-waits-for-the-gone",
    "replaced-by-one-majority",
    "found-beside-state",
    "two-tie-breakers",
    "tie-breaker-of-three",
    "memory-outvotes-disk",
    "paused-counts-as-ended",
    "continue-without-disk",
    "continue-from-own-log",
    "stall-untold",
    "descendant-always-wins",
    "reader-resubmits",
    "generations-merge",
    "restore-catches-up",
    "pair-keeps-its-votes",
    "last-voter-runs-off",
    "read-outlives-lineage",
    "guarded-founds-unasked",
    "guarded-resumes-unasked",
    "guarded-resumes-without-quorum",
    "guarded-saves-its-permit",
    "guarded-disk-breaks-ties",
    "guarded-disk-is-resubmitted",
    "guarded-keeps-its-vote",
    "kept-registry-by-majority",
    "kept-founds-again",
    "kept-founds-with-few",
    "kept-founds-while-adopting",
    "kept-promotes-anyone",
    "kept-demotes-early",
    "kept-client-drops-its-vote",
    "kept-adds-beside-the-dead",
    "kept-promotes-erased",
    "kept-spares-expect-votes",
    "kept-omits-absent",
    "kept-seats-twice",
    "ignores-delays",
    "kept-shrinks",
    "kept-leaves",
    "kept-continues-alone",
    "damage-ignored",
    "damage-follows",
    "damage-hears-one",
    "damage-copies-nothing",
    "damage-votes-again",
    "loss-trusts-commit",
    "loss-reuses-term",
    "loss-reuses-operations",
    "loss-reads-unchecked",
    "newcomers-skip-wait",
    "newcomers-win",
    "lone-node-wins",
    "frozen-disk-counts",
    "defaults-lock-needs-no-founder",
    "defaults-ignores-seeds",
    "defaults-ignores-directories",
];

/// Enables the mutant `name`, runs tests from cheapest to costliest, and names the first to fail.
fn caught(name: &str) -> Option<String> {
    plant(Some(name));
    let caught = basics::ALL
        .iter()
        .chain(traps::ALL)
        .chain(faults::ALL)
        .chain(merging::ALL)
        .chain(founding::ALL)
        .chain(copies::ALL)
        .find(|(_, test)| catch_unwind(*test).is_err())
        .map(|(test, _)| (*test).to_string())
        .or_else(|| {
            (0..60u64).find_map(|seed| {
                let run = |count, formed| catch_unwind(|| chaos::run(seed, count, formed)).is_err();
                (run(3, true) || run(5, true) || run(4, false)).then(|| format!("chaos {seed}"))
            })
        });
    plant(None);
    caught
}

#[test]
fn every_mutant_is_caught() {
    std::panic::set_hook(Box::new(|_| {}));
    let only = std::env::var("MUTANT").ok();
    let wanted = MUTANTS
        .iter()
        .filter(|(name, _)| only.as_ref().is_none_or(|o| o == name));
    let mut missed = Vec::new();
    for (name, what) in wanted {
        if SIMULATOR_ONLY.contains(name) {
            println!("{name}: left to the simulator");
            continue;
        }
        if let Some(by) = caught(name) {
            println!("{name}: caught by {by}");
        } else {
            println!("{name}: MISSED");
            missed.push(format!("{name} ({what})"));
        }
    }
    drop(std::panic::take_hook());
    assert!(missed.is_empty(), "not noticed: {missed:#?}");
}
