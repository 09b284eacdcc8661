//! Runs one test in a process of its own, and measures that process.

use {
    super::list::Test,
    std::{
        fs::{self, File},
        io::Result,
        process::{Command, ExitStatus, Stdio},
        sync::Mutex,
        time::{Duration, Instant},
    },
    testkit::{ChildGuard, TempDir, children_time},
};

/// The timeout of one test, before `TIME_FACTOR` is applied.
const TIMEOUT_SECONDS: u32 = 600;
/// A test that ends within this time is replaced at once. Most tests do, and sampling the load for
/// each of them would take minutes.
pub(super) const QUICK_TEST: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) failure: Option<String>,
    pub(super) output: String,
    /// The processor time of the test, and of the processes that the test has awaited.
    pub(super) cost: Duration,
}

pub(super) fn run_one(test: &Test) -> Outcome {
    let started = Instant::now();
    let mut command = test.command();
    // CI lints and times our crates through these variables, and some tests build crates of their own.
    command
        .env_remove("RUSTC_WORKSPACE_WRAPPER")
        .env_remove("RUSTC_WRAPPER");
    let outcome = execute(&mut command, testkit::seconds(TIMEOUT_SECONDS));
    let outcome = outcome.unwrap_or_else(|error| Outcome {
        failure: Some(error.to_string()),
        ..Outcome::default()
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
        "{verdict} {:6.1}s {:6.1}s cpu  {test}{}",
        started.elapsed().as_secs_f64(),
        outcome.cost.as_secs_f64(),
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
    let quick = QUICK_TEST.min(timeout);
    let ended = testkit::poll(quick, 5, || reap(&mut child))
        .or_else(|| testkit::poll(timeout.saturating_sub(quick), 50, || reap(&mut child)));
    let (failure, cost) = if let Some((status, cost)) = ended {
        ((!status.success()).then(|| status.to_string()), cost)
    } else {
        child.kill()?;
        let (_, cost) = testkit::until_some("the killed test ends", || reap(&mut child));
        (Some(format!("timed out after {timeout:?}")), cost)
    };
    let output = String::from_utf8_lossy(&fs::read(path)?).into_owned();
    Ok(Outcome {
        failure,
        output,
        cost,
    })
}

/// Returns the status and the processor time of a child that has exited.
fn reap(child: &mut ChildGuard) -> Option<(ExitStatus, Duration)> {
    // The system reports one sum for all children, so only one child at a time may be added to the sum.
    static REAPING: Mutex<()> = Mutex::new(());
    let _reaping = REAPING.lock().expect("reaping does not panic");
    let before = children_time();
    let status = child.wait_timeout(Duration::ZERO)?;
    Some((status, children_time().saturating_sub(before)))
}

impl Outcome {
    /// The line in which `testkit::or_skip` or the test harness reported a skip.
    pub(super) fn skip(&self) -> Option<&str> {
        let mut lines = self.output.lines();
        lines.find(|line| line.contains("SKIPPED: ") || line.contains(" ... ignored"))
    }
}

#[cfg(all(test, unix))]
mod tests {
    use {super::*, std::path::Path};

    #[test]
    fn a_test_is_charged_for_its_children() {
        // The kernel ends the subshell after one second of processor time.
        let script = "(ulimit -t 1; while :; do :; done); true";
        let outcome = execute(
            Command::new("sh").args(["-c", script]),
            testkit::seconds(300),
        );
        assert!(outcome.unwrap().cost > Duration::from_millis(500));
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
