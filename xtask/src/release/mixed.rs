//! `cargo xtask release mixed [COMMIT]`: runs the tool of a release beside today's, and upgrades its data.

use {
    crate::cargo::{self, call},
    std::{
        env, fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The tests that use `testkit::released`.
const TESTS: &str = "released::upgrade::";
/// The variable that names a directory with the release's tool. If it is set, the tool is not built.
const RELEASED: &str = "MOSAIK_RELEASED";

/// Writes the sources of `commit` to `target/COMMIT`, and returns that directory.
pub(crate) fn extract(root: &Path, commit: &str) -> Result<PathBuf> {
    let target = root.canonicalize()?.join("target");
    let (source, archive) = (target.join(commit), target.join("released.tar"));
    fs::create_dir_all(&source)?;
    call(
        Command::new("git")
            .current_dir(root)
            .args(["archive", commit, "-o"])
            .arg(&archive),
    )?;
    call(
        Command::new("tar")
            .current_dir(&source)
            .arg("xf")
            .arg(archive),
    )?;
    Ok(source)
}

/// Builds the tool of `commit`, and returns its directory.
fn build(root: &Path, commit: &str) -> Result<PathBuf> {
    let (source, target) = (extract(root, commit)?, root.canonicalize()?.join("target"));
    call(
        cargo::fresh()
            .current_dir(&source)
            // Share the dependencies whose builds are equal, but keep the tool apart from today's.
            .env("CARGO_BUILD_BUILD_DIR", &target)
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_INCREMENTAL", "0")
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .args(["build", "--target-dir=target", "--locked"])
            .args(["--package=mosaik-cli", "--bin=mosaik"]),
    )?;
    Ok(source.join("target/debug"))
}

pub(crate) fn run(root: &Path, commit: &str) -> Result<()> {
    let released = match env::var_os(RELEASED) {
        Some(directory) => fs::canonicalize(directory)?,
        None => build(root, commit)?,
    };
    let artifacts = super::built(root, &["--test=tool"])?;
    let tests = artifacts
        .iter()
        .filter(|artifact| artifact["target"]["name"] == "tool")
        .find_map(|artifact| artifact["executable"].as_str())
        .ok_or_else(|| Error::other("the build lacks the tests of the tool"))?;
    call(
        Command::new(tests)
            .current_dir(root.join("crates/cli"))
            .env(RELEASED, released)
            .arg(TESTS),
    )
}
