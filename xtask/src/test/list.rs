//! Builds the test binaries and lists their tests.

use {
    crate::cargo,
    serde_json::Value,
    std::{
        fmt,
        io::{Error, Result},
        path::{Path, PathBuf},
        process::{Command, Stdio},
    },
};

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Test {
    package: PathBuf,
    target: String,
    name: String,
    binary: PathBuf,
}

impl Test {
    pub(super) fn is_timed(&self) -> bool {
        self.name.split("::").any(|part| part.starts_with("timed_"))
    }

    pub(super) fn command(&self) -> Command {
        let mut command = cargo::without_package(Command::new(&self.binary));
        // Pass `--nocapture`, because captured output is lost if the test is killed on timeout.
        command
            .args(["--exact", &self.name, "--nocapture"])
            .env("CARGO_MANIFEST_DIR", &self.package)
            .current_dir(&self.package);
        command
    }
}

impl fmt::Display for Test {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let package = self.package.file_name().unwrap_or_default().display();
        write!(f, "{package}/{} {}", self.target, self.name)
    }
}

/// Returns a `cargo test` command for the whole workspace. Selecting only some packages
/// would change the enabled features and force rebuilds.
pub(crate) fn cargo_test(root: &Path) -> Command {
    let mut command = cargo::fresh();
    command
        .args(["test", "--workspace", "--locked", "--no-fail-fast"])
        .args(["--features", "mosaik-cli/attest"])
        .current_dir(root);
    command
}

/// Builds the tests, and returns Cargo's description of everything that they need.
pub(crate) fn artifacts(root: &Path, options: &[&str]) -> Result<Vec<Value>> {
    let arguments = ["--no-run", "--message-format=json-render-diagnostics"];
    let printed = stdout(cargo_test(root).args(arguments).args(options))?;
    printed.lines().map(|line| Ok(line.parse()?)).collect()
}

pub(super) fn build(root: &Path, options: &[&str]) -> Result<Vec<Test>> {
    let mut tests = Vec::new();
    for artifact in artifacts(root, options)? {
        if artifact["profile"]["test"] == true
            && let Some(binary) = artifact["executable"].as_str()
            && let Some(target) = artifact["target"]["name"].as_str()
            && let Some(manifest) = artifact["manifest_path"].as_str()
        {
            let listed = stdout(Command::new(binary).args(["--list", "--format=terse"]))?;
            let names = listed.lines().filter_map(|one| one.strip_suffix(": test"));
            tests.extend(names.map(|name| Test {
                package: Path::new(manifest).with_file_name(""),
                target: target.to_owned(),
                name: name.to_owned(),
                binary: binary.into(),
            }));
        }
    }
    tests.sort_unstable();
    Ok(tests)
}

fn stdout(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output()?;
    if !output.status.success() {
        let program = command.get_program().display();
        return Err(Error::other(format!("{program}: {}", output.status)));
    }
    String::from_utf8(output.stdout).map_err(Error::other)
}
