//! `cargo xtask test`: runs every test in its own process, with a timeout.
//!
//! Most tests mainly wait for other nodes, so several run per processor as long as there is spare
//! CPU capacity. Tests named `timed_*` assert time limits, so they run first, and share a
//! processor only while it is idle. cargo-nextest could do most of this, but needs to be installed.

mod list;

pub(crate) use list::{artifacts, cargo_test, messages, workspace};

use {
    crate::bft,
    list::Test,
    std::{
        collections::BTreeSet,
        env,
        fs::{self, File},
        io::{Error, Result},
        path::Path,
        process::{Command, Stdio},
        thread,
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, TempDir, programs},
};

/// The timeout of one test, before `TIME_FACTOR` is applied.
const TIMEOUT_SECONDS: u32 = 600;
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// A test that ends within this time is replaced at once. Most tests do, and sampling the load for
/// each of them would take minutes.
const QUICK_TEST: Duration = Duration::from_millis(250);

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

struct Outcome {
    failure: Option<String>,
    output: String,
}

/// Runs the tests whose binary or name contains one of the arguments, or all tests and the doctests.
/// Options such as `--lib` and `--test=NAME` go to Cargo, which then builds only those binaries.
/// `--python` selects the tests of the Python package, and `--library` those of the library alone.
pub(crate) fn run(root: &Path, arguments: &[&str]) -> Result<()> {
    let (options, filters): (Vec<&str>, Vec<&str>) =
        arguments.iter().partition(|word| word.starts_with("--"));
    let is_wanted =
        |name: &str| filters.is_empty() || filters.iter().any(|part| name.contains(part));
    let only_python = options == ["--python"];
    let mut tests = if only_python {
        Vec::new()
    } else {
        list::build(root, &options)?
    };
    tests.retain(|test| is_wanted(&test.to_string()));
    let mut skipped = 0;
    if only_python || options.is_empty() {
        skipped = list::add_python(root, is_wanted, &mut tests)?;
    }
    let is_bft_wanted = !only_python && !options.contains(&list::ONLY_LIBRARY) && is_wanted("bft/");
    if is_bft_wanted
        && testkit::or_skip("a machine that builds mosaik-bft", bft::support(root)).is_none()
    {
        // Its tests cannot be counted without building them.
        skipped += 1;
    }
    if tests.is_empty() && skipped == 0 {
        return Err(Error::other("no test matches"));
    }
    let processors = thread::available_parallelism()?.get();
    let (timed, others): (Vec<_>, Vec<_>) = tests.iter().partition(|test| test.is_timed());
    let mut results = run_all(&timed, processors, &TIMED);
    let mut doctests = cargo_test(root);
    let doctests = arguments.is_empty().then(|| doctests.arg("--doc").spawn());
    let others = interleave(&others, |a, b| a.shares_target(b));
    results.extend(run_all(&others, processors, &ORDINARY));
    let doctests_pass = match doctests {
        Some(child) => child?.wait()?.success(),
        None => true,
    };

    let mut failed = Vec::new();
    if env::var_os(testkit::NO_SKIP).is_some() {
        failed = run_without_programs(&results, processors)?;
    }
    let repeats = failed.len();
    let total = results.len() + skipped + repeats;
    for (test, outcome) in &results {
        if outcome.failure.is_some() {
            failed.push(test.to_string());
        } else if let Some(skip) = outcome.skip() {
            println!("{skip}");
            skipped += 1;
        }
    }
    let passed = total - failed.len() - skipped;
    println!(
        "{passed} passed, {} failed, {skipped} skipped",
        failed.len()
    );
    if !doctests_pass {
        failed.push("the doctests".to_owned());
    }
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
        // Indices into `threads`. Polling all of those would take seconds of the processors.
        let mut unfinished: Vec<usize> = Vec::new();
        for &test in tests {
            let mut idle: usize = 0;
            let since = Instant::now();
            loop {
                unfinished.retain(|at| !threads[*at].is_finished());
                let running = unfinished.len();
                let was_quick = since.elapsed() < QUICK_TEST
                    && threads
                        .last()
                        .is_some_and(thread::ScopedJoinHandle::is_finished);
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
            unfinished.push(threads.len());
            threads.push(scope.spawn(move || (test, run_one(test))));
        }
        let joined = threads.into_iter().map(thread::ScopedJoinHandle::join);
        joined
            .map(|result| result.expect("a test can be started"))
            .collect()
    })
}

fn run_one(test: &Test) -> Outcome {
    let started = Instant::now();
    let mut command = test.command();
    // CI lints our crates through this variable, and some tests build crates of their own.
    command.env_remove("RUSTC_WORKSPACE_WRAPPER");
    let outcome = execute(&mut command, testkit::seconds(TIMEOUT_SECONDS));
    let outcome = outcome.unwrap_or_else(|error| Outcome {
        failure: Some(error.to_string()),
        output: String::new(),
    });
    let verdict = match (&outcome.failure, outcome.skip()) {
        (Some(_), _) => "FAIL",
        (None, Some(_)) => "skip",
        (None, None) => "pass",
    };
    let details = outcome.failure.as_ref().map(|why| {
        format!(
            "\n---- {test}: {why}\n{}\n---- end of the failure",
            outcome.output
        )
    });
    println!(
        "{verdict} {:6.1}s {test}{}",
        started.elapsed().as_secs_f64(),
        details.unwrap_or_default()
    );
    outcome
}

fn execute(command: &mut Command, timeout: Duration) -> Result<Outcome> {
    // Send output to a file, because a process leaked by the test would keep a pipe open.
    let directory = TempDir::new("test");
    let path = directory.file("output");
    let file = File::create(&path)?;
    command
        .stdin(Stdio::null())
        .stdout(file.try_clone()?)
        .stderr(file)
        // Parallel runs of pytest would share one root, and race to delete its old directories.
        .env("PYTEST_DEBUG_TEMPROOT", directory.path());
    let mut child = ChildGuard::spawn(command);
    // Polling a long test as often as a quick one would take CPU time from the others.
    let status = child.wait_timeout(QUICK_TEST.min(timeout)).or_else(|| {
        let rest = timeout.saturating_sub(QUICK_TEST);
        testkit::poll(rest, 50, || child.wait_timeout(Duration::ZERO))
    });
    let failure = match status {
        Some(status) => (!status.success()).then(|| status.to_string()),
        None => Some(format!("timed out after {timeout:?}")),
    };
    let output = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    Ok(Outcome { failure, output })
}

impl Outcome {
    /// The line in which `testkit::or_skip` or the test harness reported a skip.
    fn skip(&self) -> Option<&str> {
        let mut lines = self.output.lines();
        lines.find(|line| line.contains("SKIPPED: ") || line.contains(" ... ignored"))
    }
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn interleaving_spreads_each_run_and_keeps_every_item() {
        let mixed = interleave(&[10, 11, 12, 13, 20, 30, 31], |a, b| a / 10 == b / 10);
        assert_eq!(mixed, [10, 20, 30, 11, 12, 31, 13]);
    }

    #[test]
    fn each_test_has_its_own_root_for_pytest_which_is_removed() {
        let roots = [(); 2].map(|()| {
            let script = r#"cd "$PYTEST_DEBUG_TEMPROOT" && printf %s "$PWD""#;
            let mut shell = Command::new("sh");
            let outcome = execute(shell.args(["-c", script]), testkit::seconds(30)).unwrap();
            assert_eq!(outcome.failure, None);
            outcome.output
        });
        assert_ne!(roots[0], roots[1]);
        assert!(!roots.iter().any(|root| Path::new(root).exists()));
    }

    #[test]
    fn failures_timeouts_and_skips_are_told_apart() {
        let run = |script, seconds: f64| {
            execute(
                Command::new("sh").args(["-c", script]),
                testkit::seconds(seconds),
            )
            .unwrap()
        };
        let passed = run("true", 60.0);
        assert!(passed.failure.is_none() && passed.skip().is_none());
        let failed = run("echo out; echo err >&2; exit 3", 60.0);
        assert!(failed.failure.is_some());
        assert_eq!(failed.output, "out\nerr\n");
        assert_eq!(run("echo SKIPPED: why", 60.0).skip(), Some("SKIPPED: why"));
        assert!(
            run("exec sleep 900", 0.1)
                .failure
                .unwrap()
                .starts_with("timed out")
        );
    }
}
