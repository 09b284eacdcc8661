//! The Python package: its tests, `cargo xtask python lint`, `versions` and `bench`, and `cargo xtask release python`.
//!
//! The tests and checks use the module from the workspace's build, so they compile no dependency again.

use {
    crate::{
        cargo::{self, call},
        files, test,
    },
    std::{
        env,
        ffi::OsStr,
        fs,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::Command,
    },
    testkit::TempDir,
};

const BENCH_PACKAGES: [&str; 2] = ["eclipse-zenoh==1.10.2", "nats-py==2.17.0"];
/// The oldest and the newest supported version.
const INTERPRETERS: [&str; 2] = ["python3.10", "python3.15"];
const REQUIREMENTS: &str = "python/requirements.txt";

/// A virtual environment.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Environment {
    root: PathBuf,
    directory: PathBuf,
}

impl Environment {
    fn create(root: &Path, directory: PathBuf) -> Result<Self> {
        Self::of(
            &env::var_os("PYTHON").unwrap_or_else(|| "python3".into()),
            root,
            directory,
        )
    }

    fn of(interpreter: &OsStr, root: &Path, directory: PathBuf) -> Result<Self> {
        if cfg!(windows) {
            return Err(Error::other("the package's tests need Unix"));
        }
        let python = || Command::new(interpreter);
        call(python().args(["-c", "import sys; sys.exit(sys.version_info < (3, 10))"]))?;
        call(python().args(["-m", "venv", "--clear"]).arg(&directory))?;
        Ok(Self {
            root: root.to_owned(),
            directory,
        })
    }

    /// Returns the environment with the tools, and creates it if necessary.
    pub(crate) fn with_tools(root: &Path) -> Result<Self> {
        let directory = root.join("target/python/venv");
        let stamp = directory.join("installed");
        let wanted =
            fs::read_to_string(root.join(REQUIREMENTS))? + &env::var("PYTHON").unwrap_or_default();
        if directory.join("bin/python").exists()
            && fs::read_to_string(&stamp).is_ok_and(|it| it == wanted)
        {
            return Ok(Self {
                root: root.to_owned(),
                directory,
            });
        }
        let created = Self::create(root, directory)?;
        created.install(["-r", REQUIREMENTS])?;
        fs::write(stamp, wanted)?;
        Ok(created)
    }

    fn python(&self, arguments: &[&str]) -> Command {
        let mut command = cargo::without_package(Command::new(self.directory.join("bin/python")));
        command
            .args(arguments)
            .current_dir(&self.root)
            .env("PIP_DISABLE_PIP_VERSION_CHECK", "1")
            // Each test is a process of its own, which would compile the package and the test's module again.
            .env_remove("PYTHONDONTWRITEBYTECODE")
            .env_remove("PYTHONPATH");
        command
    }

    fn install(&self, arguments: impl IntoIterator<Item: AsRef<OsStr>>) -> Result<()> {
        // A clone of the repository then reuses the builds of our dependencies.
        let target =
            env::var_os("CARGO_TARGET_DIR").map_or_else(|| self.root.join("target"), PathBuf::from);
        call(
            self.python(&["-m", "pip", "install", "--quiet"])
                .args(arguments)
                .env("CARGO_TARGET_DIR", target),
        )
    }

    /// Builds the module and the Rust programs of the tests, and installs them with the package's source.
    pub(crate) fn develop(&self) -> Result<()> {
        let mut build = test::workspace(&self.root, "build");
        let artifacts =
            test::messages(build.args(["--lib", "--example=python-peer", "--example=checkout"]))?;
        let mut develop = self.python(&["python/develop.py"]);
        for name in ["mosaik_native", "python-peer", "checkout"] {
            let file = artifacts
                .iter()
                .filter(|it| it["target"]["name"] == name)
                .find_map(|it| it["filenames"][0].as_str());
            develop.arg(file.ok_or_else(|| Error::other(format!("{name} was not built")))?);
        }
        call(&mut develop)
    }

    pub(crate) fn pytest(&self, file: &str, function: &str) -> Command {
        self.python(&[
            "-m",
            "pytest",
            "--quiet",
            &format!("python/tests/{file}::{function}"),
        ])
    }
}

/// Returns the file and name of every test function.
pub(crate) fn tests(root: &Path) -> Result<Vec<(String, String)>> {
    let mut tests = Vec::new();
    for (file, text) in files::read_all(&root.join("python/tests"), "py").map_err(Error::other)? {
        let functions = text.lines().filter_map(|line| {
            line.trim_start_matches("async ")
                .strip_prefix("def ")?
                .split_once('(')
        });
        tests.extend(
            functions
                .filter(|it| it.0.starts_with("test_"))
                .map(|it| (file.clone(), it.0.to_owned())),
        );
    }
    Ok(tests)
}

pub(crate) fn lint(root: &Path) -> Result<()> {
    let tools = Environment::with_tools(root)?;
    tools.develop()?;
    for check in [
        "ruff check",
        "ruff format --check",
        "mypy",
        "mypy.stubtest --mypy-config-file=pyproject.toml mosaik_net._native",
    ] {
        call(tools.python(&["-m"]).args(check.split(' ')))?;
    }
    Ok(())
}

/// Runs the package's tests with each interpreter, or else with [`INTERPRETERS`].
pub(crate) fn versions(root: &Path, interpreters: &[&str]) -> Result<()> {
    for interpreter in if interpreters.is_empty() {
        &INTERPRETERS
    } else {
        interpreters
    } {
        println!("== {interpreter}");
        let outside = TempDir::new("python");
        let fresh = Environment::of(interpreter.as_ref(), root, outside.file("venv"))?;
        fresh.install(["-r", REQUIREMENTS])?;
        fresh.develop()?;
        call(&mut fresh.python(&["-m", "pytest", "--quiet"]))?;
    }
    Ok(())
}

/// Builds the wheel into `target/python/dist`, and returns its path.
fn build_wheel(root: &Path) -> Result<PathBuf> {
    let dist = root.join("target/python/dist");
    if dist.exists() {
        fs::remove_dir_all(&dist)?;
    }
    call(
        Environment::with_tools(root)?
            .python(&["-m", "pip", "wheel", ".", "--wheel-dir"])
            .arg(&dist),
    )?;
    Ok(fs::read_dir(dist)?
        .next()
        .ok_or_else(|| Error::other("no wheel was built"))??
        .path())
}

/// Installs the package as users do, from a wheel and from the last commit, and runs the tutorial with each.
pub(crate) fn wheel(root: &Path) -> Result<()> {
    for source in [
        build_wheel(root)?.display().to_string(),
        format!("git+file://{}", root.canonicalize()?.display()),
    ] {
        let outside = TempDir::new("python");
        let fresh = Environment::create(root, outside.file("venv"))?;
        fresh.install([&source, "pytest", "-c", REQUIREMENTS])?;
        call(&mut fresh.pytest("test_manual.py", "test_the_tutorial_works"))?;
        println!("the tutorial works with {source}");
    }
    Ok(())
}

pub(crate) fn bench(root: &Path, options: &[&str]) -> Result<()> {
    let (wheel, outside) = (build_wheel(root)?, TempDir::new("python"));
    let fresh = Environment::create(root, outside.file("venv"))?;
    fresh.install([wheel])?;
    fresh.install(BENCH_PACKAGES)?;
    call(fresh.python(&["compare/python/bench.py"]).args(options))
}
