//! `cargo xtask compare`: builds `mosaik-bench` and the runner in `compare/`, and starts the runner.

use {
    crate::cargo::{self, call},
    serde_json::Value,
    std::{
        io::{Error, Result},
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
};

/// Runs the comparison. The runner interprets `options`.
pub(crate) fn run(root: &Path, options: &[&str]) -> Result<()> {
    if std::env::var_os("PROTOC").is_none()
        && Command::new("protoc").arg("--version").output().is_err()
    {
        return Err(Error::other(
            "building etcd's client needs `protoc`. On Debian: apt-get install protobuf-compiler",
        ));
    }
    let runner = build(&root.join("compare"), "release", "mosaik-compare")?;
    let mut command = Command::new(runner);
    if !options.contains(&"--help") {
        let bench = build(root, "bench", "mosaik-bench")?;
        command.arg("--mosaik-bench").arg(bench);
    }
    call(command.args(options))
}

/// Builds a package of the workspace in `directory`, and returns the path of its program.
pub(crate) fn build(directory: &Path, profile: &str, package: &str) -> Result<PathBuf> {
    let output = cargo::fresh()
        .args([
            "build",
            "--locked",
            "--profile",
            profile,
            "--package",
            package,
        ])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(directory)
        .stderr(Stdio::inherit())
        .output()?;
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<Value>();
    let program = messages
        .map_while(std::result::Result::ok)
        .find_map(|message| message["executable"].as_str().map(PathBuf::from));
    program
        .filter(|_| output.status.success())
        .ok_or_else(|| Error::other(format!("{package} was not built")))
}
