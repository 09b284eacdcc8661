//! `cargo xtask test`: runs every test in its own process, with a timeout.
//!
//! Most tests mainly wait for other nodes, so several run per processor as long as there is spare
//! CPU capacity. Tests named `timed_*` assert time limits, so they run first, and share a
//! processor only while it is idle. cargo-nextest could do most of this, but needs to be installed.

mod budget;
mod costs;
mod execute;
mod list;

pub(crate) use list::{artifacts, cargo_test, messages, tuned, workspace};

use {
    costs::Costs,
    execute::{Outcome, QUICK_TEST, run_one},
    list::Test,
    std::{
        collections::BTreeSet,
        env,
        io::{Error, Result},
        path::Path,
        process::Command,
        thread,
        time::{Duration, Instant},
    },
    testkit::{TempDir, programs},
};

const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// When more than one test per processor may run.
struct Pace {
    max_per_processor: usize,
    /// The most runnable threads per processor that still count as idle.
    idle_load: f64,
    /// How many more idle than busy samples it takes to start another test.
    idle_samples: usize,
}

const ORDINARY: Pace = Pace {
    max_per_processor: 8,
    idle_load: 1.0,
    idle_samples: 8,
};
const TIMED: Pace = Pace {
    max_per_processor: 3,
    idle_load: 0.25,
    idle_samples: 50,
};

/// Runs the tests whose binary or name contains one of the arguments, or all tests and the doctests.
/// Options such as `--lib` and `--test=NAME` go to Cargo, which then builds only those binaries.
/// `--python` selects the tests of the Python package, and `--library` those of the library alone.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<()> {
    let (options, filters): (Vec<&str>, Vec<&str>) =
        arguments.iter().partition(|word| word.starts_with("--"));
    let is_wanted =
        |name: &str| filters.is_empty() || filters.iter().any(|part| name.contains(part));
    let only_python = options == ["--python"];
    let mut costs = Costs::start(root)?;
    let mut tests = if only_python {
        Vec::new()
    } else {
        list::tests(&artifacts(root, &options)?, None)?
    };
    tests.retain(|test| is_wanted(&test.to_string()));
    let mut skipped = 0;
    if only_python || options.is_empty() {
        skipped = list::add_python(root, is_wanted, &mut tests)?;
    }
    let is_bft_wanted = !only_python && !options.contains(&list::ONLY_LIBRARY) && is_wanted("bft/");
    let unix = cfg!(unix).then_some(()).ok_or("this system is not Unix");
    if is_bft_wanted && testkit::or_skip("Unix, for mosaik-bft", unix).is_none() {
        // Its tests cannot be counted without building them.
        skipped += 1;
    }
    if tests.is_empty() && skipped == 0 {
        return Err(Error::other("no test matches"));
    }
    costs.end_step("building");
    let processors = thread::available_parallelism()?.get();
    let (timed, others): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.is_timed());
    let mut results = run_all(&timed, processors, &TIMED);
    costs.end_step("timed tests");
    let mut doctests = cargo_test(root);
    let doctests = arguments.is_empty().then(|| doctests.arg("--doc").spawn());
    let others = interleave(&others, |a, b| a.shares_target(b));
    results.extend(run_all(&others, processors, &ORDINARY));
    costs.end_step("other tests");
    let doctests_pass = match doctests {
        Some(child) => child?.wait()?.success(),
        None => true,
    };
    costs.end_step("doctests");

    let mut failed = Vec::new();
    if env::var_os(testkit::NO_SKIP).is_some() {
        failed = run_without_programs(&results, processors)?;
        costs.end_step("repeats without programs");
    }
    let cost = |(test, outcome): &(&Test, Outcome)| (test.to_string(), outcome.cost.as_secs_f64());
    costs.report(&results.iter().map(cost).collect::<Vec<_>>())?;
    if !doctests_pass {
        failed.push("the doctests".to_owned());
    }
    conclude(&results, failed, skipped)
}

/// Runs the tests that `build` compiles for another platform, and whose binary or name contains one of the `filters`.
pub(crate) fn run_emulated(build: &mut Command, emulator: &Path, filters: &[&str]) -> Result<()> {
    let mut tests = list::tests(&messages(build)?, Some(emulator))?;
    tests.retain(|test| filters.iter().any(|part| test.to_string().contains(part)));
    if tests.is_empty() {
        return Err(Error::other("no test matches"));
    }
    let processors = thread::available_parallelism()?.get();
    let (timed, others): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.is_timed());
    let mut results = run_all(&timed, processors, &TIMED);
    results.extend(run_all(&others, processors, &ORDINARY));
    conclude(&results, Vec::new(), 0)
}

/// Prints the counts, and fails if any test has. `failed` and `skipped` are for tests outside of `results`.
fn conclude(
    results: &[(&Test, Outcome)],
    mut failed: Vec<String>,
    mut skipped: usize,
) -> Result<()> {
    let mut passed = 0;
    for (test, outcome) in results {
        if outcome.failure.is_some() {
            failed.push(test.to_string());
        } else if let Some(skip) = outcome.skip() {
            println!("{skip}");
            skipped += 1;
        } else {
            passed += 1;
        }
    }
    println!(
        "{passed} passed, {} failed, {skipped} skipped",
        failed.len()
    );
    if failed.is_empty() {
        Ok(())
    } else {
        Err(Error::other(format!("failed:\n  {}", failed.join("\n  "))))
    }
}

/// Repeats each test without each program that it has asked for, and returns those that fail instead of skipping.
/// A machine that has all programs would otherwise hide such failures.
fn run_without_programs(results: &[(&Test, Outcome)], processors: usize) -> Result<Vec<String>> {
    let (paths, mut repeats) = (TempDir::new("paths"), Vec::new());
    for (test, outcome) in results.iter().filter(|it| it.1.failure.is_none()) {
        let needed = outcome
            .output
            .lines()
            .filter_map(|line| Some(line.split_once(programs::NEEDS)?.1));
        for program in needed.collect::<BTreeSet<_>>() {
            let mut repeat = Test::clone(test);
            let path = repeat.path.insert(paths.file(program));
            if !path.exists() {
                programs::link_all_but(program, path)?;
            }
            repeats.push(repeat);
        }
    }
    let repeated = run_all(&Vec::from_iter(&repeats), processors, &ORDINARY).into_iter();
    Ok(repeated
        .filter_map(|(test, outcome)| outcome.failure.map(|_| test.to_string()))
        .collect())
}

/// Spreads each run of similar items evenly over the whole list. The tests of some binaries
/// compute and those of others wait, and only a mix of both keeps the processors busy.
fn interleave<T: Copy>(items: &[T], is_similar: impl FnMut(&T, &T) -> bool) -> Vec<T> {
    let mut placed = Vec::new();
    for run in items.chunk_by(is_similar) {
        let place = |(at, item): (usize, &T)| (at * items.len() / run.len(), *item);
        placed.extend(run.iter().enumerate().map(place));
    }
    placed.sort_by_key(|(place, _)| *place);
    placed.into_iter().map(|(_, item)| item).collect()
}

/// Keeps one test per processor running, and more while the processors have spare capacity.
fn run_all<'t>(tests: &[&'t Test], processors: usize, pace: &Pace) -> Vec<(&'t Test, Outcome)> {
    let max = processors * pace.max_per_processor;
    thread::scope(|scope| {
        let mut threads: Vec<thread::ScopedJoinHandle<'_, _>> = Vec::new();
        let mut results = Vec::new();
        let join =
            |thread: thread::ScopedJoinHandle<'_, _>| thread.join().expect("a test can be started");
        for &test in tests {
            let mut idle: usize = 0;
            let since = Instant::now();
            loop {
                let was_quick = since.elapsed() < QUICK_TEST
                    && threads
                        .last()
                        .is_some_and(thread::ScopedJoinHandle::is_finished);
                // A thread keeps its stack until it is joined, and thousands of stacks make forking slow.
                results.extend(
                    threads
                        .extract_if(.., |thread| thread.is_finished())
                        .map(join),
                );
                let running = threads.len();
                if running < processors || was_quick || running < max && idle >= pace.idle_samples {
                    break;
                }
                thread::sleep(POLL_INTERVAL);
                let is_busy = testkit::load().is_some_and(|load| load > pace.idle_load);
                idle = if is_busy {
                    idle.saturating_sub(1)
                } else {
                    idle + 1
                };
            }
            threads.push(scope.spawn(move || (test, run_one(test))));
        }
        results.extend(threads.into_iter().map(join));
        results
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interleaving_spreads_each_run_and_keeps_every_item() {
        let mixed = interleave(&[10, 11, 12, 13, 20, 30, 31], |a, b| a / 10 == b / 10);
        assert_eq!(mixed, [10, 20, 30, 11, 12, 31, 13]);
    }
}
