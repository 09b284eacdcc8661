//! `cargo xtask release`: checks that are too slow for CI, or whose result can change without a
//! commit. `CONTRIBUTING.md` lists the tools that they need.

use {
    crate::{
        cargo::{self, call},
        image,
    },
    std::{
        env, fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::Command,
    },
};

const MSRV: &str = env!("CARGO_PKG_RUST_VERSION");
/// The environment variable that points to an [`MSRV`] toolchain to use instead of rustup's.
const SYSROOT: &str = "MOSAIK_MSRV_SYSROOT";
const TARGETS: [&str; 3] = [
    "aarch64-apple-darwin",
    "aarch64-unknown-linux-gnu",
    "x86_64-pc-windows-msvc",
];

/// The last release. Without it, cargo-semver-checks would download an unrelated crate.
pub(crate) const BASELINE: &str = "95a27974";
/// Named, because `--workspace` leaves out the services, which are not published.
const LIBRARIES: [&str; 11] = [
    "mosaik",
    "mosaik-attest",
    "mosaik-image",
    "mosaik-jwt",
    "mosaik-primitives",
    "mosaik-protocol",
    "mosaik-relay",
    "mosaik-storage",
    "near-intents-core",
    "zipnet",
    "zipnet-core",
];

type Check = fn(&Path) -> Result<()>;

const CHECKS: [(&str, Check); 10] = [
    ("semver", semver),
    ("mixed", crate::mixed::run),
    ("packages", |root| {
        crate::outside::check(root, true).map_err(Error::other)
    }),
    ("docs", docs),
    ("python", crate::python::wheel),
    ("deny", deny),
    ("targets", targets),
    ("image", |root| image::run(root, 1)),
    ("confidential", crate::confidential::run),
    ("newest", newest),
];

/// Runs all checks, or only the named one, and reports every failure.
pub(crate) fn run(root: &Path, only: Option<&str>) -> Result<()> {
    let names = CHECKS.map(|(name, _)| name);
    if let Some(name) = only
        && !names.contains(&name)
    {
        let names = names.join(", ");
        return Err(Error::other(format!(
            "unknown check {name}; choose one of {names}"
        )));
    }
    let mut failed = Vec::new();
    for (name, check) in CHECKS {
        if only.is_none_or(|only| only == name) {
            println!("== {name}");
            if let Err(error) = check(root) {
                failed.push(format!("{name} failed: {error}"));
            }
        }
    }
    if failed.is_empty() {
        Ok(())
    } else {
        Err(Error::other(failed.join("\n")))
    }
}

/// Returns the Cargo subcommand `name`, which the crate `cargo-{name}` provides.
fn plugin(root: &Path, name: &str) -> Result<Command> {
    if cargo::run(root, &[name, "--version"]).is_err() {
        return Err(Error::other(format!(
            "cargo-{name} is missing; run `cargo install --locked cargo-{name}`"
        )));
    }
    let mut command = cargo::fresh();
    command.current_dir(root).arg(name);
    Ok(command)
}

/// Checks that the libraries keep the public API of the last release.
fn semver(root: &Path) -> Result<()> {
    let mut command = plugin(root, "semver-checks")?;
    command
        // Judged by their numbers alone, versions before 1.0 could break anything.
        .args(["--baseline-rev", BASELINE, "--release-type", "minor"])
        .args(LIBRARIES.iter().flat_map(|name| ["--package", name]))
        // Otherwise the dependencies are built again for each version of each library.
        .env("CARGO_BUILD_BUILD_DIR", root.join("target/semver-build"));
    call(&mut command)
}

/// Builds the API documentation, with warnings as errors.
fn docs(root: &Path) -> Result<()> {
    // The binaries `mosaik`, `mosaik-sim`, `near-intents` and `zipnet` would overwrite the docs of their libraries.
    call(
        crate::test::workspace(root, "doc")
            .args(["--no-deps", "--lib", "--examples"])
            .args(["--bin", "[!mnz]*", "--bin", "mosaik-bench"])
            .env("RUSTDOCFLAGS", "-D warnings"),
    )
}

/// Checks the dependencies for security advisories, and against the rules in `deny.toml`.
fn deny(root: &Path) -> Result<()> {
    call(plugin(root, "deny")?.args(["--workspace", "--locked", "check"]))
}

/// Type-checks the library and the tool for other systems, with the oldest supported Rust.
fn targets(root: &Path) -> Result<()> {
    let Some(sysroot) = msrv_sysroot() else {
        return Err(Error::other(format!(
            "Rust {MSRV} or one of its targets is missing; run `rustup toolchain install {MSRV} \
             --target {}`, or set {SYSROOT} to the directory of such a toolchain",
            TARGETS.join(",")
        )));
    };
    let mut command = cargo::fresh();
    command
        .current_dir(root)
        .env("RUSTC", sysroot.join("bin/rustc"))
        .args(["check", "--locked", "--keep-going", "--all-features"])
        .args(["--package", "mosaik", "--package", "mosaik-cli"])
        // Use a separate directory, because `no-cc.sh` (a fake C compiler) writes stub libraries
        // that real builds must never link.
        .args(["--target-dir", "target/type-check"]);
    let no_cc = root.join("xtask/no-cc.sh");
    for target in TARGETS {
        let suffix = target.replace('-', "_");
        command
            .args(["--target", target])
            .env(format!("CC_{suffix}"), &no_cc)
            .env(format!("AR_{suffix}"), &no_cc);
    }
    call(&mut command)
}

/// Finds a toolchain of version [`MSRV`] that has the standard library for all [`TARGETS`].
fn msrv_sysroot() -> Option<PathBuf> {
    let stdout = |command: &mut Command| String::from_utf8(command.output().ok()?.stdout).ok();
    let sysroot = env::var(SYSROOT).ok().or_else(|| {
        stdout(Command::new("rustup").args(["run", MSRV, "rustc", "--print", "sysroot"]))
    })?;
    let sysroot = fs::canonicalize(sysroot.trim_end()).ok()?;
    let version = stdout(Command::new(sysroot.join("bin/rustc")).arg("--version"))?;
    let libraries = sysroot.join("lib/rustlib");
    let has_targets = TARGETS.iter().all(|target| libraries.join(target).is_dir());
    (has_targets && version.starts_with(&format!("rustc {MSRV}"))).then_some(sysroot)
}

/// Type-checks with the newest compatible dependencies, which users get instead of the locked ones.
fn newest(root: &Path) -> Result<()> {
    let lock_file = root.join("Cargo.lock");
    let locked = fs::read(&lock_file)?;
    let run = |arguments: &[&str]| call(cargo::fresh().current_dir(root).args(arguments));
    let outcome = run(&["update"]).and_then(|()| run(&["check", "--workspace", "--all-targets"]));
    fs::write(lock_file, locked)?;
    outcome
}
