//! Finds the commit that nodes report beside their version.

use std::{env, fs, path::Path, process::Command};

const DIGITS: usize = 8;

fn main() {
    println!("cargo::rerun-if-env-changed=MOSAIK_COMMIT");
    let commit = env::var("MOSAIK_COMMIT").ok();
    let commit = commit.or_else(of_package).or_else(of_checkout);
    let commit = commit.unwrap_or_default();
    let commit: String = commit.trim().chars().take(DIGITS).collect();
    println!("cargo::rustc-env=MOSAIK_BUILD_COMMIT={commit}");
}

/// Reads the commit that `cargo package` has recorded.
fn of_package() -> Option<String> {
    let json = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, rest) = json.split_once("\"sha1\"")?;
    rest.split('"').nth(1).map(str::to_owned)
}

fn of_checkout() -> Option<String> {
    // A copy of the sources inside another repository must not report that repository's commit.
    if git(&["rev-parse", "--show-prefix"])? != "crates/node/" {
        return None;
    }
    println!("cargo::rerun-if-changed=src");
    // A debug build keeps its commit until this crate changes. Otherwise every commit would
    // rebuild the library and all tests.
    if env::var("PROFILE").is_ok_and(|profile| profile == "release")
        && let Some(reflog) = git(&["rev-parse", "--git-path", "logs/HEAD"])
        && Path::new(&reflog).exists()
    {
        println!("cargo::rerun-if-changed={reflog}");
    }
    git(&["rev-parse", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
