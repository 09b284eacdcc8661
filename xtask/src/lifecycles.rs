//! `cargo xtask lifecycles` and `cargo xtask upgrade`: extended runs of the tests in
//! `crates/cli/tests/tool/lifecycles`.

use {
    crate::cargo,
    std::{
        io::{Error, Result},
        path::Path,
        process::Command,
    },
};

/// Runs each case `runs` times, on one machine and on several, plus `histories` random scenarios.
pub(crate) fn run(root: &Path, runs: u32, histories: u32) -> Result<()> {
    // Use the release profile, because unoptimised nodes would be CPU-bound.
    check(
        tests(root, "release")
            .args(["keep_one_history", "--test-threads=3"])
            .env("MOSAIK_LIFECYCLE_RUNS", runs.to_string())
            .env("MOSAIK_LIFECYCLE_HISTORIES", histories.to_string()),
    )
}

/// Tests upgrading three-member groups from the `mosaik` binary at `old` to the current build.
pub(crate) fn upgrade(root: &Path, old: &Path) -> Result<()> {
    // Make the path absolute, because the test runs in another directory.
    let old = old
        .canonicalize()
        .map_err(|error| Error::other(format!("{}: {error}", old.display())))?;
    check(
        tests(root, "test")
            .arg("lifecycles::released")
            .env("MOSAIK_OLD_TOOL", old),
    )
}

fn tests(root: &Path, profile: &str) -> Command {
    let mut command = cargo::fresh();
    // Select the whole workspace, or Cargo would rebuild the dependencies with other features.
    command
        .args(["test", "--workspace", "--test", "tool", "--locked"])
        .args(["--profile", profile, "--", "--nocapture"])
        .current_dir(root);
    command
}

fn check(command: &mut Command) -> Result<()> {
    if command.status()?.success() {
        Ok(())
    } else {
        Err(Error::other("a test failed"))
    }
}
