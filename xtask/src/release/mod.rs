//! `cargo xtask release`: checks that are too slow for CI, or whose result can change without a
//! commit. `CONTRIBUTING.md` lists the tools that they need.

pub(crate) mod mixed;
mod progress;
pub(crate) mod sources;

use {
    crate::{
        cargo::{self, call},
        image,
    },
    progress::Progress,
    serde_json::Value,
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
const BASELINE: &str = "10f796e5";
/// Named, because `--workspace` leaves out the services, which are not published.
const LIBRARIES: [&str; 13] = [
    "mosaik",
    "mosaik-attest",
    "mosaik-bft",
    "mosaik-image",
    "mosaik-jwt",
    "mosaik-primitives",
    "mosaik-protocol",
    "mosaik-relay",
    "mosaik-storage",
    "near-intents",
    "near-intents-core",
    "zipnet",
    "zipnet-core",
];

type Check = fn(&Path) -> Result<()>;

const CHECKS: [(&str, Check); 12] = [
    ("semver", |root| semver(root, BASELINE)),
    ("mixed", |root| mixed::run(root, BASELINE)),
    ("sources", |root| sources::run(root, BASELINE)),
    ("packages", |root| {
        crate::outside::check(root, true).map_err(Error::other)
    }),
    ("docs", docs),
    ("python", crate::python::wheel),
    ("deny", |root| deny(root, &["bans", "licenses", "sources"])),
    ("targets", targets),
    ("image", |root| image::run(root, 1)),
    ("confidential", crate::confidential::run),
    ("newest", newest),
    ("advisories", advisories),
];

/// The checks of what others have published, whose earlier results say nothing about today.
const ALWAYS: [&str; 2] = ["newest", "advisories"];

/// Runs the named check, or all checks that these sources have not passed yet, and reports every failure.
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
    run_checks(root, &CHECKS, only)
}

fn run_checks(root: &Path, checks: &[(&str, Check)], only: Option<&str>) -> Result<()> {
    let progress = Progress::of(root)?;
    let mut failed = Vec::new();
    for &(name, check) in checks {
        if only.is_some_and(|only| only != name) {
            continue;
        }
        if only.is_none() && !ALWAYS.contains(&name) && progress.has_passed(name) {
            println!("== {name}: has already passed with these sources");
            continue;
        }
        println!("== {name}");
        if let Err(error) = progress.record(name, || check(root)) {
            failed.push(format!("{name} failed: {error}"));
        }
    }
    if failed.is_empty() {
        Ok(())
    } else {
        Err(Error::other(failed.join("\n")))
    }
}

/// Builds the tests with Cargo's `options`, and returns its description of everything that they need.
///
/// `MOSAIK_BUILT` can name a file with the JSON messages of a finished build, to use that one instead.
fn built(root: &Path, options: &[&str]) -> Result<Vec<Value>> {
    let Some(file) = env::var_os("MOSAIK_BUILT") else {
        return crate::test::artifacts(root, options);
    };
    let messages = fs::read_to_string(file)?;
    messages.lines().map(|line| Ok(line.parse()?)).collect()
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

/// Checks that the libraries keep the public API of the release at `commit`.
pub(crate) fn semver(root: &Path, commit: &str) -> Result<()> {
    let mut command = plugin(root, "semver-checks")?;
    command
        // Judged by their numbers alone, versions before 1.0 could break anything.
        .args(["--baseline-rev", commit, "--release-type", "minor"])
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
            .args(["--keep-going", "--no-deps", "--lib", "--examples"])
            .args(["--bin", "[!mnz]*", "--bin", "mosaik-bench"])
            .env("RUSTDOCFLAGS", "-D warnings"),
    )
}

/// Checks the dependencies against these sections of `deny.toml`.
fn deny(root: &Path, sections: &[&str]) -> Result<()> {
    call(
        plugin(root, "deny")?
            .args(["--workspace", "--locked", "check"])
            .args(sections),
    )
}

fn advisories(root: &Path) -> Result<()> {
    println!("this check needs the internet, to fetch RustSec's database");
    deny(root, &["advisories"])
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

#[cfg(test)]
mod tests {
    use {
        super::*,
        std::sync::Mutex,
        testkit::{TempDir, programs},
    };

    #[test]
    fn a_run_resumes_until_the_sources_change() {
        static RAN: Mutex<String> = Mutex::new(String::new());
        fn check<const NAME: char>(root: &Path) -> Result<()> {
            RAN.lock().unwrap().push(NAME);
            if root.join(format!("target/{NAME}-fails")).exists() {
                return Err(Error::other("as planned"));
            }
            Ok(())
        }
        if !programs::has("git") {
            return;
        }
        let root = TempDir::new("release");
        call(Command::new("git").arg("init").arg(root.path())).unwrap();
        fs::write(root.file(".gitignore"), "target").unwrap();
        fs::create_dir(root.file("target")).unwrap();
        let run = |only, ran: &str| {
            let checks: [(_, Check); 3] = [
                ("a", check::<'a'>),
                ("b", check::<'b'>),
                ("newest", check::<'n'>),
            ];
            let result = run_checks(root.path(), &checks, only);
            assert_eq!(std::mem::take(&mut *RAN.lock().unwrap()), ran);
            result
        };

        fs::write(root.file("target/b-fails"), "").unwrap();
        run(None, "abn").unwrap_err();
        run(None, "bn").unwrap_err();
        fs::rename(root.file("target/b-fails"), root.file("target/a-fails")).unwrap();
        run(None, "bn").unwrap();
        // A named check always runs, and its failure replaces an earlier pass.
        run(Some("a"), "a").unwrap_err();
        fs::remove_file(root.file("target/a-fails")).unwrap();
        run(None, "an").unwrap();
        for text in ["new", "changed"] {
            fs::write(root.file("source.rs"), text).unwrap();
            run(None, "abn").unwrap();
            run(None, "n").unwrap();
        }
    }
}
