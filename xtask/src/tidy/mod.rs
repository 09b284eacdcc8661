//! `cargo xtask tidy`: project rules that the compiler does not check.

mod deps;
mod guarantees;
mod layers;
mod lexer;
mod links;
mod metrics;
mod source;
mod texts;

use {
    crate::{
        cargo,
        files::{read, read_all},
        notices,
    },
    std::{fmt, path::Path},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Violation {
    /// The location of the violation: a file and line, or a package name.
    at: String,
    what: String,
}

impl Violation {
    fn new(at: impl Into<String>, what: impl Into<String>) -> Self {
        Self {
            at: at.into(),
            what: what.into(),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.what)
    }
}

/// Returns the violations under `root`, or an error if the checks could not run.
pub(crate) fn run(root: &Path) -> Result<Vec<Violation>, String> {
    let mut violations = Vec::new();
    let sources = read_all(root, "rs")?;
    for (name, text) in &sources {
        violations.extend(source::check(name, text));
    }
    violations.extend(layers::check(&sources));
    violations.extend(texts::check(&sources));
    let promises = read(&root.join(guarantees::FILE))?;
    violations.extend(guarantees::check(&promises, &sources));
    let pages = read_all(root, "md")?;
    violations.extend(links::check(&pages, |file| root.join(file).is_file()));
    let reference = read(&root.join(metrics::FILE))?;
    let alerts = read(&root.join(metrics::ALERTS))?;
    violations.extend(metrics::check(&reference, &alerts, &sources));
    if read(&root.join(notices::FILE))? != notices::text(root)? {
        violations.push(Violation::new(
            notices::FILE,
            "out of date; run `cargo xtask notices`",
        ));
    }
    let metadata = cargo::metadata(root, "--all-features")?;
    let tree = [
        "tree",
        "--workspace",
        "--all-features",
        "--prefix=none",
        "--target=all",
        "--locked",
    ];
    let tree = cargo::run(root, &tree)?;
    violations.extend(deps::check_packages(&metadata, &tree)?);
    for package in deps::PURE {
        let tree = [
            "tree",
            "-p",
            package,
            "-e=normal",
            "--format={p} {f}",
            "--prefix=none",
            "--target=all",
            "--locked",
        ];
        if deps::is_member(&metadata, package) {
            violations.extend(deps::check_purity(package, &cargo::run(root, &tree)?));
        }
    }
    Ok(violations)
}
