//! `cargo xtask tidy`: project rules that the compiler does not check.

mod deps;
mod guarantees;
mod layers;
mod lexer;
mod source;

use {
    crate::cargo,
    std::{
        fmt, fs, io,
        path::{Path, PathBuf},
    },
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
    let mut files = Vec::new();
    rust_files(root, &mut files).map_err(|error| format!("{}: {error}", root.display()))?;
    let mut sources = Vec::new();
    for file in &files {
        let text = read(file)?;
        let name = relative(root, file);
        violations.extend(source::check(&name, &text));
        sources.push((name, text));
    }
    violations.extend(layers::check(&sources));
    let promises = read(&root.join(guarantees::FILE))?;
    violations.extend(guarantees::check(&promises, &sources));
    let metadata = cargo::run(
        root,
        &[
            "metadata",
            "--format-version=1",
            "--all-features",
            "--locked",
        ],
    )?;
    let metadata = serde_json::from_str(&metadata).map_err(|error| error.to_string())?;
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

fn read(path: &Path) -> Result<String, String> {
    fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

fn relative(root: &Path, file: &Path) -> String {
    let relative = file.strip_prefix(root).unwrap_or(file);
    relative.to_string_lossy().replace('\\', "/")
}

/// Collects the `.rs` files under `dir` in a stable order, skipping hidden directories, build
/// output and npm packages.
fn rust_files(dir: &Path, files: &mut Vec<PathBuf>) -> io::Result<()> {
    let mut entries = fs::read_dir(dir)?.collect::<io::Result<Vec<_>>>()?;
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        let (path, name) = (entry.path(), entry.file_name());
        let name = name.to_string_lossy();
        let kind = entry.file_type()?;
        if kind.is_dir() && !matches!(&*name, "target" | "node_modules") && !name.starts_with('.') {
            rust_files(&path, files)?;
        } else if kind.is_file() && name.ends_with(".rs") {
            files.push(path);
        }
    }
    Ok(())
}
