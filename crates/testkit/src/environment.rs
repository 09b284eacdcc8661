//! Adapts tests to the speed and the capabilities of the machine.

use std::{
    env,
    fmt::Display,
    io::{self, Write},
    num::NonZero,
    sync::LazyLock,
    thread,
    time::Duration,
};

/// If this environment variable is set, a test fails instead of skipping.
pub const NO_SKIP: &str = "MOSAIK_TEST_NO_SKIP";

/// Returns a timeout of `count` seconds, multiplied by the environment variable `TIME_FACTOR`.
///
/// The factor defaults to 1 and is at least 0.1.
pub fn seconds(count: impl Into<f64>) -> Duration {
    let factor = env::var("TIME_FACTOR").ok();
    let factor = factor.and_then(|text| text.parse::<f64>().ok());
    Duration::from_secs_f64(count.into() * factor.unwrap_or(1.0).max(0.1))
}

/// Returns the log filter that the environment variable `TEST_TRACE` asks for, if any.
pub fn log_filter() -> Option<String> {
    parse_log_filter(&env::var("TEST_TRACE").ok()?).map(str::to_owned)
}

/// `tracing` would take a word such as `on` for the name of a target, and log nothing.
fn parse_log_filter(text: &str) -> Option<&str> {
    match &*text.trim().to_lowercase() {
        "" | "0" | "off" | "no" | "false" => None,
        "1" | "on" | "yes" | "true" => Some("info,mosaik=debug"),
        _ => Some(text.trim()),
    }
}

/// Returns the number of runnable threads per processor, not counting the calling thread.
/// Returns `None` if `/proc/loadavg` is unavailable.
pub fn load() -> Option<f64> {
    // Counting them reads several files, and callers sample the load a hundred times a second.
    static PROCESSORS: LazyLock<Option<NonZero<usize>>> =
        LazyLock::new(|| thread::available_parallelism().ok());
    let text = std::fs::read_to_string("/proc/loadavg").ok()?;
    let runnable: f64 = text.split([' ', '/']).nth(3)?.parse().ok()?;
    Some((runnable - 1.0) / (*PROCESSORS)?.get() as f64)
}

/// Returns the last release's build of `program` if `MOSAIK_RELEASED` names a directory with such
/// builds, and otherwise `program` itself, so that an upgrade becomes a restart.
pub fn released(program: &str) -> String {
    let name = program.rsplit(['/', '\\']).next().unwrap_or(program);
    env::var("MOSAIK_RELEASED").map_or_else(|_| program.to_owned(), |old| format!("{old}/{name}"))
}

/// Returns the value of `setup`. On error, reports the test as skipped for lack of `requirement`.
///
/// Panics instead of skipping if `MOSAIK_TEST_NO_SKIP` is set, as it is in CI.
pub fn or_skip<T>(requirement: &str, setup: Result<T, impl Display>) -> Option<T> {
    if let Err(error) = &setup {
        let thread = thread::current();
        let test = thread.name().unwrap_or("a test");
        let reason = format!("{test} needs {requirement}: {error}");
        assert!(
            env::var_os(NO_SKIP).is_none(),
            "{NO_SKIP} is set, but {reason}"
        );
        // Write to stderr directly, because the harness hides `eprintln!` output of passing tests.
        let written = writeln!(io::stderr(), "SKIPPED: {reason}");
        written.expect("standard error is writable");
    }
    setup.ok()
}

/// The environment variable with which `cargo xtask variations` asks for [`all_variations`].
pub const ALL_VARIATIONS: &str = "MOSAIK_TEST_ALL_VARIATIONS";

/// Returns whether a test should run all variations of its promise, instead of one case of each kind.
pub fn all_variations() -> bool {
    std::env::var_os(ALL_VARIATIONS).is_some()
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{Process, piped},
        std::process::Command,
    };

    #[test]
    fn logs_are_selected_by_a_switch_or_a_filter() {
        assert_eq!(parse_log_filter(" On"), Some("info,mosaik=debug"));
        assert_eq!(parse_log_filter("off"), None);
        assert_eq!(parse_log_filter("iroh=trace"), Some("iroh=trace"));
    }

    #[test]
    fn a_skip_is_visible_and_fails_where_skips_are_forbidden() {
        const CHILD: &str = "MOSAIK_TEST_SKIPPING_CHILD";
        if env::var_os(CHILD).is_some() {
            assert_eq!(or_skip("a tool", Err::<(), _>("not found")), None);
            return;
        }
        let test = "environment::tests::a_skip_is_visible_and_fails_where_skips_are_forbidden";
        // Do not use `test_command`, which disables output capturing: the skip message must be
        // visible even when the harness captures output.
        let mut command = Command::new(env::current_exe().unwrap());
        piped(&mut command).args(["--exact", test]).env(CHILD, "1");

        let mut child = Process::start(command.env_remove(NO_SKIP));
        child.succeed(seconds(60));
        let message = child.said().concat();
        assert!(message.starts_with("SKIPPED: "), "{message}");
        assert!(message.ends_with("needs a tool: not found"), "{message}");

        let mut child = Process::start(command.env(NO_SKIP, "1"));
        assert!(!child.wait(seconds(60)).success());
    }
}
