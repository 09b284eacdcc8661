//! Build script support: compiles the current package for its image and emits cargo directives.

use {
    super::{Error, command, remap},
    core::fmt::Display,
    serde_json::Value,
    std::{
        env, fs,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// Set during the nested cargo build, to stop the build script from recursing.
const INNER: &str = "__TDX_IMAGE_INNER_BUILD";

/// The environment that cargo passes to a build script.
#[derive(Debug)]
pub(crate) struct Script {
    package: String,
    manifest: PathBuf,
    /// The profile's output directory, such as `target/debug`.
    output: PathBuf,
}

/// Returns whether this is the nested build that compiles the program for the image.
pub(crate) fn is_inner() -> bool {
    env::var_os(INNER).is_some()
}

/// Requires both variables, because `cargo run` also sets some of those that a build script gets.
fn is_script() -> bool {
    env::var_os("HOST").is_some() && env::var_os("OUT_DIR").is_some()
}

/// Prints a cargo directive if running in a build script.
fn emit(instruction: &str, value: impl Display) {
    if is_script() {
        println!("cargo:{instruction}={value}");
    }
}

/// Shows a warning through cargo, or on standard error outside a build script.
pub(crate) fn warn(text: impl Display) {
    if is_script() {
        emit("warning", text);
    } else {
        eprintln!("warning: {text}");
    }
}

pub(crate) fn set(name: &str, value: &str) {
    emit("rustc-env", format_args!("{name}={value}"));
}

/// Makes cargo rebuild the image when a file changes.
pub(crate) fn watch(path: &Path) {
    emit("rerun-if-changed", path.display());
}

/// Makes cargo rebuild the image when an environment variable changes.
pub(crate) fn watch_variable(name: &str) {
    emit("rerun-if-env-changed", name);
}

impl Script {
    /// Reads the environment, or returns `None` outside a build script.
    pub(crate) fn current() -> Option<Self> {
        env::var_os("HOST")?;
        let output = PathBuf::from(env::var_os("OUT_DIR")?);
        Some(Self {
            package: env::var("CARGO_PKG_NAME").ok()?,
            manifest: env::var_os("CARGO_MANIFEST_PATH")?.into(),
            // Go up to `target/debug` from `target/debug/build/<package>/<hash>/out`.
            output: output.ancestors().nth(4)?.to_owned(),
        })
    }

    pub(crate) fn package(&self) -> &str {
        &self.package
    }

    pub(crate) fn artifacts(&self) -> PathBuf {
        self.output.join("tdx-artifacts")
    }

    /// Builds the package's binary with the features and profile of the outer build.
    pub(crate) fn build(&self) -> Result<PathBuf, Error> {
        let target = self.artifacts().join("target");
        let var = |name: &str| env::var(name).unwrap_or_default();
        let mut command = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
        command
            .args([
                "build",
                "--bins",
                "--message-format=json",
                "--manifest-path",
            ])
            .arg(&self.manifest)
            // Use a separate target directory, because the outer build has locked its own.
            .arg("--target-dir")
            .arg(&target)
            .args([
                "--no-default-features",
                "--features",
                &var("CARGO_CFG_FEATURE"),
            ])
            .env(INNER, "1")
            // Equal sources must give equal measurements, with or without their repository.
            .env("MOSAIK_COMMIT", "")
            // Unset clippy's variables, because a build under clippy produces no executable.
            .env_remove("RUSTC_WORKSPACE_WRAPPER")
            .env_remove("CLIPPY_ARGS");
        if var("TARGET") != var("HOST") {
            command.args(["--target", &var("TARGET")]);
        }
        if var("PROFILE") == "release" {
            command.arg("--release");
        }
        remap::apply(&mut command, &self.manifest, &target)?;
        let messages = command::output(&mut command)?;
        let program = self.program(&messages)?;
        self.watch_sources(&program)?;
        Ok(program)
    }

    /// Finds the binary in cargo's output. Among several, picks the one named after the package.
    fn program(&self, messages: &str) -> Result<PathBuf, Error> {
        let messages = messages.lines().map(serde_json::from_str::<Value>);
        let messages = messages.collect::<Result<Vec<_>, _>>();
        let messages = messages.map_err(Error::archive("the output of cargo"))?;
        let programs: Vec<(&str, &str)> = messages
            .iter()
            .filter(|message| {
                message["manifest_path"].as_str().map(Path::new) == Some(&self.manifest)
            })
            .filter_map(|message| {
                let name = message["target"]["name"].as_str()?;
                Some((name, message["executable"].as_str()?))
            })
            .collect();
        let named = programs.iter().find(|(name, _)| *name == self.package);
        match (&programs[..], named) {
            ([(_, only)], _) | (_, Some((_, only))) => Ok(only.into()),
            _ => {
                let (package, count) = (&self.package, programs.len());
                let why = format!(
                    "{package} has {count} binaries, none named after it; use with_program"
                );
                Err(Error::NoProgram(why))
            }
        }
    }

    /// Makes cargo rebuild the image when the program's sources change, including those of
    /// workspace dependencies.
    fn watch_sources(&self, program: &Path) -> Result<(), Error> {
        let list = program.with_extension("d");
        let content = fs::read_to_string(&list).map_err(Error::file(&list))?;
        let (_, sources) = content.split_once(": ").unwrap_or_default();
        // Spaces in paths are escaped with a backslash.
        for source in sources.trim().replace("\\ ", "\0").split(' ') {
            watch(Path::new(&source.replace('\0', " ")));
        }
        watch(&self.manifest);
        let mut above = self.manifest.ancestors().skip(1);
        if let Some(lock) = above.find_map(|directory| {
            let lock = directory.join("Cargo.lock");
            lock.exists().then_some(lock)
        }) {
            watch(&lock);
        }
        Ok(())
    }
}
