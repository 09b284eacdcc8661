//! Runs Cargo and other programs.

use {
    serde_json::Value,
    std::{
        io,
        path::Path,
        process::{Command, Stdio},
    },
};

/// Runs Cargo in `root` and returns its standard output.
pub(crate) fn run(root: &Path, args: &[&str]) -> Result<String, String> {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let output = Command::new(cargo)
        .args(args)
        .current_dir(root)
        .output()
        .map_err(|error| format!("cargo {}: {error}", args[0]))?;
    if !output.status.success() {
        let cause = String::from_utf8_lossy(&output.stderr);
        return Err(format!("cargo {}: {cause}", args.join(" ")));
    }
    String::from_utf8(output.stdout).map_err(|error| error.to_string())
}

/// Returns the output of `cargo metadata` with one further `option`.
pub(crate) fn metadata(root: &Path, option: &str) -> Result<Value, String> {
    let json = run(
        root,
        &["metadata", "--format-version=1", option, "--locked"],
    )?;
    serde_json::from_str(&json).map_err(|error| error.to_string())
}

/// Returns a Cargo command that does not inherit the `xtask` package's environment variables.
pub(crate) fn fresh() -> Command {
    without_package(Command::new("cargo"))
}

/// Removes the variables that Cargo set to describe the `xtask` package from `command`'s
/// environment. Inheriting them would make some build scripts rerun.
pub(crate) fn without_package(mut command: Command) -> Command {
    let describes_package = |name: &str| {
        let prefixes = ["CARGO_PKG_", "CARGO_MANIFEST_"];
        prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(describes_package) {
            command.env_remove(name);
        }
    }
    command
}

pub(crate) fn call(command: &mut Command) -> io::Result<()> {
    let status = command.status()?;
    if status.success() {
        return Ok(());
    }
    let program = command.get_program().display();
    Err(io::Error::other(format!("{program} has failed ({status})")))
}

/// Runs a command that must succeed, and returns its standard output.
pub(crate) fn stdout(command: &mut Command) -> io::Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        let program = command.get_program().display();
        return Err(io::Error::other(format!("{program}: {}", output.status)));
    }
    String::from_utf8(output.stdout).map_err(io::Error::other)
}
