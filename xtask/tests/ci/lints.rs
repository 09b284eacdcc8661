//! CI has no separate run of clippy, so `.ci/rustc` must reject what clippy rejects.

use {
    std::{fs, path::Path, process::Command},
    testkit::TempDir,
};

/// Compiles `source`, and returns the errors if that fails.
fn compile(kind: &[&str], source: &str) -> Result<(), String> {
    let directory = TempDir::new("lints");
    let file = directory.file("sample.rs");
    fs::write(&file, source).unwrap();
    let output = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../.ci/rustc"))
        .args(["rustc", "--edition=2024", "--emit=metadata", "--out-dir"])
        .args([directory.path(), &file])
        .args(["--cfg", "feature=\"on\""])
        .args(kind)
        .envs([("CARGO_PKG_NAME", "mosaik"), ("CARGO_CRATE_NAME", "sample")])
        .output()
        .unwrap();
    if output.status.success() {
        return Ok(());
    }
    Err(String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn a_warning_of_rustc_or_clippy_fails_the_build() {
    let clippy = Command::new("clippy-driver").arg("--version").output();
    let clippy = clippy
        .map_err(|error| error.to_string())
        .and_then(|output| {
            let is_installed = output.status.success();
            is_installed.then_some(()).ok_or("not installed".to_owned())
        });
    if testkit::or_skip("clippy", clippy).is_none() {
        return;
    }
    // Cargo passes no flag for assertions that are on in an unoptimised build.
    let main = "pub fn main() { const { assert!(cfg!(debug_assertions)) } }";
    let faults = [
        ("fn unused() {}", "dead_code"),
        ("pub fn one() -> u8 { return 1; }", "needless_return"),
        ("#[cfg(fuzzing)] fn unused() {}", "dead_code"),
        ("#[cfg(feature = \"on\")] fn unused() {}", "dead_code"),
        ("#[cfg(not(feature = \"on\"))] fn unused() {}", "dead_code"),
    ];
    let kinds: [&[&str]; 3] = [
        &["--crate-type", "lib"],
        &["--crate-type", "bin"],
        &["--test"],
    ];
    for kind in kinds {
        let is_program = !kind.contains(&"lib");
        assert_eq!(compile(kind, main), Ok(()));
        // Only libraries are also checked without their features.
        for (fault, lint) in &faults[..faults.len() - usize::from(is_program)] {
            let errors = compile(kind, &format!("{main}\n{fault}")).unwrap_err();
            assert!(errors.contains(lint), "{kind:?}: {errors}");
        }
    }
}
