//! The long forms of tests that CI runs briefly. `docs/internals/testing.md` describes them.

use {
    crate::{
        cargo::{self, call},
        soak,
        test::cargo_test,
    },
    std::{
        io::{Error, Result},
        path::Path,
        thread,
    },
};

pub(crate) fn adversary(root: &Path, seeds: u32) -> Result<()> {
    call(
        cargo::fresh()
            .args(["test", "--locked", "--package", "zipnet-core", "--lib"])
            .args(["--", "adversary", "--nocapture"])
            .env("ZIPNET_ADVERSARY_SEEDS", seeds.to_string())
            .current_dir(root),
    )
}

pub(crate) fn faults(root: &Path, minutes: f64) -> Result<()> {
    let test = "processes::random::random_faults_lose_no_acknowledged_write_and_the_group_recovers";
    call(
        soak::extend_timeouts(&mut cargo_test(root))
            .args(["--test=integration", "--", "--exact", test, "--nocapture"])
            .env("MOSAIK_FAULTS_MINUTES", minutes.to_string())
            .env(testkit::ALL_VARIATIONS, "1"),
    )
}

/// Runs each case `runs` times, on one machine and on several, plus `histories` random scenarios.
pub(crate) fn lifecycles(root: &Path, runs: u32, histories: u32) -> Result<()> {
    // Use the release profile, because unoptimised nodes would be CPU-bound.
    call(
        cargo_test(root)
            .args(["--release", "--test=tool", "--", "--nocapture"])
            .args(["keep_one_history", "--test-threads=3"])
            .env(testkit::ALL_VARIATIONS, "1")
            .env("MOSAIK_LIFECYCLE_RUNS", runs.to_string())
            .env("MOSAIK_LIFECYCLE_HISTORIES", histories.to_string()),
    )
}

/// Runs the tests that ask for `testkit::all_variations`.
pub(crate) fn variations(root: &Path) -> Result<()> {
    call(
        cargo_test(root)
            .args(["--lib", "--test=swap", "--test=integration", "--test=tool"])
            .args([
                "--test=processes",
                "--test=service",
                "--",
                "--test-threads=2",
            ])
            .args([
                "a_swap_is_atomic",
                "a_backup_of_many_servers",
                "congestion::",
                "random_messages_and_exports",
                "changed_messages_entries",
                "nodes_and_their_replacements",
                "processes::copies::",
                "processes::faults::",
                "processes::shapes::",
                "or_say_why_they_wait_across_machines",
                "kills::",
                "with_16_clients",
                "every_route_works_behind",
                "released::",
            ])
            .env(testkit::ALL_VARIATIONS, "1"),
    )
}

pub(crate) fn simulate(root: &Path, runs_flag: &str, seeds: u32) -> Result<()> {
    call(
        cargo::fresh()
            .args(["run", "--locked", "--release", "--package", "mosaik-sim"])
            .args(["--", runs_flag, &seeds.to_string()])
            .current_dir(root),
    )
}

pub(crate) fn machines(root: &Path, seeds: u32) -> Result<()> {
    call(
        cargo::fresh()
            .args(["test", "--locked", "--release", "--package=mosaik-machines"])
            .args(["--features=simulation", "--test=machines"])
            .args([
                "--",
                "every_promise",
                "money_is_conserved",
                "a_restore_to_any",
                "--nocapture",
            ])
            .env("MOSAIK_MACHINE_SEEDS", format!("0..{seeds}"))
            .current_dir(root),
    )?;
    call(
        cargo::fresh()
            .args(["test", "--locked", "--release", "--package=mosaik-examples"])
            .args(["--bin=bank", "--", "--nocapture"])
            .env("BANK_SEEDS", format!("0..{seeds}"))
            .current_dir(root),
    )
}

pub(crate) fn topics(root: &Path, seeds: u32) -> Result<()> {
    call(
        cargo_test(root)
            .args(["--test=tool", "--", "--nocapture", "lifecycles::topics"])
            .env("MOSAIK_LIFECYCLE_TOPIC_SEEDS", seeds.to_string()),
    )
}

/// Runs the simulation of `mosaik-bft` with the first `seeds` seeds, divided among the processors.
pub(crate) fn bft(root: &Path, seeds: usize) -> Result<()> {
    if !cfg!(unix) {
        return Err(Error::other("mosaik-bft builds only on Unix"));
    }
    let parts = thread::available_parallelism()?.get();
    let run = |part: usize| {
        let range = format!("{}..{}", seeds * part / parts, seeds * (part + 1) / parts);
        call(
            cargo_test(root)
                .args(["--lib", "--", "--nocapture", "--exact"])
                .arg("simulation::any_seed_keeps_the_promises")
                .env("MOSAIK_BFT_SEEDS", range),
        )
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..parts)
            .map(|part| scope.spawn(move || run(part)))
            .collect();
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().expect("running Cargo does not panic"))
    })
}
