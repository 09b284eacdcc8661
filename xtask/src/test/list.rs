//! Builds the test binaries and lists their tests.

use {
    super::costs,
    crate::{
        cargo::{self, stdout},
        library,
        python::{self, Environment},
        soak,
    },
    serde_json::Value,
    std::{
        env,
        ffi::OsStr,
        fmt,
        io::Result,
        path::{Path, PathBuf},
        process::Command,
    },
};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Test {
    package: PathBuf,
    target: String,
    name: String,
    runner: Runner,
    /// A directory that replaces `PATH`. It is named after the program that it lacks.
    pub(super) path: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Runner {
    Binary(Binary),
    Python(Environment),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Binary {
    path: PathBuf,
    /// The program that runs the binary, if the binary is for another platform.
    emulator: Option<PathBuf>,
}

impl Binary {
    fn command(&self) -> Command {
        let Some(emulator) = &self.emulator else {
            return Command::new(&self.path);
        };
        let mut command = Command::new(emulator);
        soak::extend_timeouts(&mut command)
            .arg(&self.path)
            .env(testkit::EMULATOR, emulator);
        command
    }
}

impl Test {
    pub(super) fn is_timed(&self) -> bool {
        self.name.split("::").any(|part| part.starts_with("timed_"))
    }

    pub(super) fn shares_target(&self, other: &Self) -> bool {
        (&self.package, &self.target) == (&other.package, &other.target)
    }

    pub(super) fn command(&self) -> Command {
        let mut command = self.plain_command();
        // The tests' notes on data directories stay out of the developer's own.
        command.env("XDG_STATE_HOME", env::temp_dir().join("mosaik-tests-state"));
        command
    }

    fn plain_command(&self) -> Command {
        let mut command = match &self.runner {
            Runner::Binary(binary) => cargo::without_package(binary.command()),
            Runner::Python(python) => return python.pytest(&self.target, &self.name),
        };
        // Pass `--nocapture`, because captured output is lost if the test is killed on timeout.
        command
            .args(["--exact", &self.name, "--nocapture"])
            .env("CARGO_MANIFEST_DIR", &self.package)
            .current_dir(&self.package);
        if let Some(path) = &self.path {
            command.env("PATH", path).env_remove(testkit::NO_SKIP);
        }
        command
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let package = self.package.file_name().unwrap_or_default().display();
        write!(f, "{package}/{} {}", self.target, self.name)?;
        let hidden = self.path.as_deref().and_then(Path::file_name);
        hidden.map_or(Ok(()), |program| {
            write!(f, " without {}", program.display())
        })
    }
}

/// The option that selects the library and [`BELOW_LIBRARY`].
pub(super) const ONLY_LIBRARY: &str = "--library";
/// The crates below the library that hold its logic.
const BELOW_LIBRARY: [&str; 7] = [
    "mosaik-jwt",
    "mosaik-machines",
    "mosaik-macros",
    "mosaik-primitives",
    "mosaik-protocol",
    "mosaik-state",
    "mosaik-storage",
];

/// Returns a Cargo command for the tests' build. The caller's environment overrides its settings.
pub(crate) fn tuned(root: &Path, verb: &str) -> Command {
    let mut command = cargo::fresh();
    command.args([verb, "--locked"]).current_dir(root);
    let mut default = |name: &str, value: &OsStr| {
        if env::var_os(name).is_none() {
            command.env(name, value);
        }
    };
    // Incremental state takes gigabytes, and slows a first build down.
    default("CARGO_INCREMENTAL", "0".as_ref());
    let wrapper = root.join("xtask/tune-rustc.sh");
    if is_usable(&wrapper) {
        default("RUSTC_WORKSPACE_WRAPPER", wrapper.as_ref());
        let log = costs::compile_log(root);
        if log.exists() {
            default("RUSTC_WRAPPER", root.join("xtask/time-rustc.sh").as_ref());
            default(costs::COMPILE_LOG, log.as_ref());
        }
    }
    if cfg!(target_os = "linux") {
        // rustc's allocator is faster with huge pages.
        default("MALLOC_CONF", "thp:always,metadata_thp:always".as_ref());
    }
    command
}

/// The script needs a bash that passes on Cargo's variables, some of which have hyphens in their names.
fn is_usable(wrapper: &Path) -> bool {
    let probe = Command::new(wrapper)
        .args(["printenv", "A-B"])
        .env("A-B", "1")
        .output();
    probe.is_ok_and(|output| output.status.success())
}

/// Returns a Cargo command for the whole workspace. Selecting only some packages
/// would change the enabled features and force rebuilds.
pub(crate) fn workspace(root: &Path, verb: &str) -> Command {
    let mut command = tuned(root, verb);
    command.args([
        "--workspace",
        "--features",
        "mosaik-cli/attest,mosaik-sim/mutants",
    ]);
    if cfg!(unix) {
        command.args(["--features", "near-intents/byzantine"]);
    } else {
        command.args(["--exclude", "mosaik-bft"]);
    }
    command
}

pub(crate) fn cargo_test(root: &Path) -> Command {
    let mut command = workspace(root, "test");
    command.arg("--no-fail-fast");
    command
}

/// Builds the tests, and returns Cargo's description of everything that they need.
pub(crate) fn artifacts(root: &Path, options: &[&str]) -> Result<Vec<Value>> {
    if !options.contains(&ONLY_LIBRARY) {
        return messages(cargo_test(root).arg("--no-run").args(options));
    }
    messages(
        tuned(root, "test")
            .args(
                library::packages()
                    .chain(BELOW_LIBRARY)
                    .flat_map(|name| ["--package", name]),
            )
            .args(["--no-run", "--features=mosaik/zones,mosaik/tee-testing"])
            .args(options.iter().filter(|option| **option != ONLY_LIBRARY)),
    )
}

/// Runs a build, and returns Cargo's messages about it.
pub(crate) fn messages(build: &mut Command) -> Result<Vec<Value>> {
    let printed = stdout(build.arg("--message-format=json-render-diagnostics"))?;
    printed.lines().map(|line| Ok(line.parse()?)).collect()
}

/// Lists the tests of the binaries among Cargo's `artifacts`.
pub(super) fn tests(artifacts: &[Value], emulator: Option<&Path>) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for artifact in artifacts {
        if artifact["profile"]["test"] == true
            && let Some(binary) = artifact["executable"].as_str()
            && let Some(target) = artifact["target"]["name"].as_str()
            && let Some(manifest) = artifact["manifest_path"].as_str()
        {
            let binary = Binary {
                path: binary.into(),
                emulator: emulator.map(Path::to_owned),
            };
            let listed = stdout(binary.command().args(["--list", "--format=terse"]))?;
            let names = listed.lines().filter_map(|one| one.strip_suffix(": test"));
            tests.extend(names.map(|name| Test {
                package: Path::new(manifest).with_file_name(""),
                target: target.to_owned(),
                name: name.to_owned(),
                path: None,
                runner: Runner::Binary(binary.clone()),
            }));
        }
    }
    tests.sort_unstable();
    Ok(tests)
}

/// Adds the wanted tests of the Python package. Returns their number if they are skipped, and otherwise 0.
pub(super) fn add_python(
    root: &Path,
    is_wanted: impl Fn(&str) -> bool,
    tests: &mut Vec<Test>,
) -> Result<usize> {
    let mut found = python::tests(root)?;
    found.retain(|(file, name)| is_wanted(&format!("python/{file} {name}")));
    if found.is_empty() {
        return Ok(0);
    }
    let Some(python) = testkit::or_skip(
        "Python 3.10 or later, with venv and pip (python3-venv), for the package's tests",
        Environment::with_tools(root),
    ) else {
        return Ok(found.len());
    };
    python.develop()?;
    tests.extend(found.into_iter().map(|(target, name)| Test {
        package: root.join("python"),
        target,
        name,
        path: None,
        runner: Runner::Python(python.clone()),
    }));
    Ok(0)
}

#[cfg(target_os = "linux")]
#[test]
fn the_tuning_script_passes_its_probe_wherever_bash_exists() {
    // A failed probe would only make the tests slow.
    if testkit::programs::has("bash") {
        assert!(is_usable(Path::new("./tune-rustc.sh")));
    }
}
