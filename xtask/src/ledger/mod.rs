//! `cargo xtask ledger [CASE]...`: builds a baseline from the repository's history, and runs
//! `mosaik-bench ledger` with that baseline.

use {
    crate::{
        cargo::{self, call},
        compare,
        release::mixed::extract,
    },
    std::{
        fs,
        io::Result,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// A release without tables. The goals are multiples of its rate, so this commit stays.
const COMMIT: &str = "10f796e5";
const SOURCE: &str = include_str!("baseline.in");

/// Runs the benchmark, which interprets `options`. A `--baseline` among them saves that build.
pub(crate) fn run(root: &Path, options: &[&str]) -> Result<()> {
    let mut command = Command::new(compare::build(root, "bench", "mosaik-bench")?);
    command.arg("ledger").args(options);
    let saves_build =
        |option: &&str| ["--help", "-h"].contains(option) || option.starts_with("--baseline");
    if !options.iter().any(saves_build) {
        command.arg("--baseline").arg(build_baseline(root)?);
    }
    call(&mut command)
}

/// As an example of that commit's benchmarks, the baseline has their profile and dependencies, and
/// changes no manifest.
fn build_baseline(root: &Path) -> Result<PathBuf> {
    let release = extract(root, COMMIT)?;
    let examples = release.join("crates/bench/examples");
    let file = examples.join("ledger.rs");
    // Cargo would compile a rewritten file again.
    if !file.exists() || fs::read_to_string(&file)? != SOURCE {
        fs::create_dir_all(&examples)?;
        fs::write(&file, SOURCE)?;
    }
    call(
        cargo::fresh()
            .current_dir(&release)
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .args(["build", "--target-dir=target", "--locked"])
            .args(["--profile=bench", "--package=mosaik-bench"])
            .arg("--example=ledger"),
    )?;
    Ok(release.join("target/release/examples/ledger"))
}
