//! `cargo xtask release sources [COMMIT]`: checks that the examples and the manual's Rust blocks of a
//! release compile unchanged against the workspace.

use {
    super::mixed::extract,
    crate::{cargo::call, manual::code, outside},
    std::{
        fs,
        io::{Error, Result},
        path::Path,
        process::Command,
    },
};

/// The crates that only the examples and the page on Byzantine groups use.
const CRATES: [&str; 3] = ["mosaik_bft", "n0_mainline", "testkit"];

pub(crate) fn run(root: &Path, commit: &str) -> Result<()> {
    let release = extract(root, commit)?;
    let work = root.canonicalize()?.join("target/released-code");
    if work.exists() {
        fs::remove_dir_all(&work)?;
    }
    let source = work.join("bin");
    outside::write_code(&release, &source).map_err(Error::other)?;
    // The release's fragments rely on the names in its own prelude.
    fs::copy(
        release.join("xtask/src/manual/prelude.rs"),
        source.join("fragments/prelude.rs"),
    )?;
    let page = fs::read_to_string(release.join(outside::DOCTESTED))?;
    for (number, program) in code::extract(&page).programs.iter().enumerate() {
        fs::write(source.join(format!("byzantine_{number}.rs")), program)?;
    }
    let artifacts = super::built(root, &[])?;
    let rustc = outside::compiler(&artifacts, &CRATES, &source).map_err(Error::other)?;
    outside::check_code(&rustc, &source).map_err(Error::other)?;
    println!("the manual of {commit} compiles");
    check_examples(&rustc, &release.join("examples"))
}

/// Checks each program that the manifest in `examples` lists, and its unit tests.
fn check_examples(rustc: &impl Fn() -> Command, examples: &Path) -> Result<()> {
    let manifest = fs::read_to_string(examples.join("Cargo.toml"))?;
    let paths = manifest.split(", path = \"").skip(1);
    let programs: Vec<_> = paths.filter_map(|rest| rest.split('"').next()).collect();
    if programs.is_empty() {
        return Err(Error::other("the release's manifest lists no examples"));
    }
    for program in &programs {
        let file = examples.join(program);
        let has_tests = fs::read_to_string(&file)?.contains("cfg(test)");
        for mode in ["--crate-type=bin"]
            .into_iter()
            .chain(has_tests.then_some("--test"))
        {
            call(
                rustc()
                    .args([mode, "--cfg=feature=\"simulated\""])
                    .arg(&file)
                    .env("CARGO_MANIFEST_DIR", examples),
            )?;
        }
    }
    println!("its {} examples compile", programs.len());
    Ok(())
}
