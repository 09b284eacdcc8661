//! `cargo xtask fuzz`: runs each fuzz target under libFuzzer and the address sanitizer.
//!
//! The sanitizer needs a nightly toolchain. Discovered inputs are kept in `fuzz/corpus` to seed
//! later runs. Failing inputs are saved in `fuzz/artifacts`.

use std::{
    io::{Error, Result},
    path::Path,
    process::Command,
};

/// Compiler flags for the sanitizer, and for the coverage and comparison tracing of libFuzzer.
const FLAGS: &str = "--cfg fuzzing -Zsanitizer=address -Cpasses=sancov-module \
     -Cllvm-args=-sanitizer-coverage-level=4 \
     -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
     -Cllvm-args=-sanitizer-coverage-pc-table \
     -Cllvm-args=-sanitizer-coverage-trace-compares \
     -Ccodegen-units=1";
/// Passed as `--target`, which keeps Cargo from applying `FLAGS` to build scripts.
const TARGET: &str = "x86_64-unknown-linux-gnu";
/// The memory limit per fuzz target. Exceeding it indicates an unbounded allocation in a decoder.
const RSS_LIMIT_MIB: u32 = 2_048;
/// Maximum input size in bytes. Size limits above this are still tested, because a short
/// input can declare a large length in a length prefix.
const MAX_LEN: u32 = 65_536;

/// Runs each fuzz target whose name contains `filter` for `seconds` seconds.
pub(crate) fn run(root: &Path, seconds: u32, filter: &str) -> Result<()> {
    let fuzz = root.join("fuzz");
    let mut names = Vec::new();
    for file in fuzz.join("fuzz_targets").read_dir()? {
        let path = file?.path();
        let name = path.file_stem().and_then(|name| name.to_str());
        names.extend(name.filter(|name| name.contains(filter)).map(String::from));
    }
    names.sort();
    let built = Command::new("rustup")
        .args(["run", "nightly", "cargo", "build", "--release"])
        .args(["--target", TARGET])
        .arg("--manifest-path")
        .arg(fuzz.join("Cargo.toml"))
        .arg("--target-dir")
        .arg(fuzz.join("target"))
        .args(names.iter().flat_map(|name| ["--bin", name]))
        .env("RUSTFLAGS", FLAGS)
        .status()?;
    if !built.success() {
        return Err(Error::other("the fuzz targets were not built"));
    }
    let mut failed = Vec::new();
    for name in names {
        let corpus = fuzz.join("corpus").join(&name);
        let artifacts = fuzz.join("artifacts").join(&name);
        std::fs::create_dir_all(&corpus)?;
        std::fs::create_dir_all(&artifacts)?;
        println!("== {name}");
        let status = Command::new(fuzz.join("target").join(TARGET).join("release").join(&name))
            .arg(format!("-max_total_time={seconds}"))
            .arg(format!("-rss_limit_mb={RSS_LIMIT_MIB}"))
            .arg(format!("-max_len={MAX_LEN}"))
            .arg("-print_final_stats=1")
            .arg(format!("-artifact_prefix={}/", artifacts.display()))
            .arg(&corpus)
            .status()?;
        if !status.success() {
            failed.push(name);
        }
    }
    if failed.is_empty() {
        Ok(())
    } else {
        Err(Error::other(format!("failed: {}", failed.join(", "))))
    }
}
