//! `cargo xtask release mixed [COMMIT]`: upgrades running networks from a release.

use {
    crate::{
        cargo::{self, call},
        test,
    },
    std::{
        fs,
        io::Result,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The tests that start with the programs of `testkit::released`.
const TESTS: [&str; 3] = ["released_clients_", "_are_upgraded_", "killing_any_role"];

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

pub(crate) fn run(root: &Path, commit: &str) -> Result<()> {
    let (source, target) = (extract(root, commit)?, root.canonicalize()?.join("target"));
    call(
        cargo::fresh()
            .current_dir(&source)
            // Share the dependencies whose builds are equal, but keep the programs apart from today's. Selecting a
            // test gives the dependencies the features that they have in the tests.
            .env("CARGO_BUILD_BUILD_DIR", &target)
            .env("CARGO_PROFILE_DEV_DEBUG", "false")
            .env("CARGO_INCREMENTAL", "0")
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .args([
                "build",
                "--target-dir=target",
                "--workspace",
                "--locked",
                "--test=kill",
            ])
            .args([
                "--bin=mosaik",
                "--bin=zipnet",
                "--bin=near-intents",
                "--bin=mosaik-bft",
            ])
            .arg("--features=near-intents/byzantine"),
    )?;
    call(
        test::cargo_test(root)
            .env("MOSAIK_RELEASED", source.join("target/debug"))
            .args([
                "--test=tool",
                "--test=service",
                "--test=processes",
                "--test=groups",
                "--",
            ])
            .args(TESTS),
    )
}
