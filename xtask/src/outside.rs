//! Runs `cargo package`, and compiles the README's programs against the packaged crates.

use {
    crate::cargo,
    std::{
        fmt::Write as _,
        fs,
        path::{Path, PathBuf},
        process::Command,
    },
};

const PACKAGES: [&str; 8] = [
    "mosaik",
    "mosaik-storage",
    "mosaik-protocol",
    "mosaik-macros",
    "mosaik-image",
    "mosaik-attest",
    "mosaik-jwt",
    "mosaik-primitives",
];
/// The packages that only the command-line tool needs.
const TOOL: [&str; 2] = ["mosaik-cli", "mosaik-relay"];

/// Packages the crates, and compiles the README's programs with and without features.
pub(crate) fn check(root: &Path) -> Result<(), String> {
    let mut pack = vec![
        "package",
        "--no-verify",
        "--allow-dirty",
        "--locked",
        "--quiet",
    ];
    for package in PACKAGES.iter().chain(&TOOL) {
        pack.extend(["-p", package]);
    }
    cargo::run(root, &pack)?;
    let outside = root.join("target/outside");
    if outside.exists() {
        fs::remove_dir_all(&outside).map_err(|error| failed(&outside, &error))?;
    }
    let source = outside.join("src/bin");
    fs::create_dir_all(&source).map_err(|error| failed(&source, &error))?;
    let manifest = manifest(root, &outside)?;
    let lock = fs::read_to_string(root.join("Cargo.lock")).map_err(|error| error.to_string())?;
    write(&outside.join("Cargo.lock"), &lock)?;
    let readme = fs::read_to_string(root.join("README.md")).map_err(|error| error.to_string())?;
    let programs = programs(&readme);
    if programs.is_empty() {
        return Err("README.md has no program".to_owned());
    }
    for (number, program) in programs.iter().enumerate() {
        write(&source.join(format!("readme-{number}.rs")), program)?;
    }
    // The program of the guide "Build your own service".
    let guide = root.join("examples/invoices.rs");
    fs::copy(&guide, source.join("invoices.rs")).map_err(|error| failed(&guide, &error))?;
    write(&outside.join("Cargo.toml"), &manifest)?;
    for features in [&[][..], &["--no-default-features"]] {
        let mut command = cargo::fresh();
        command
            .current_dir(&outside)
            .env("CARGO_TARGET_DIR", root.join("target"))
            .args(["check", "--bins", "--keep-going"])
            .args(features);
        let output = command.output().map_err(|error| error.to_string())?;
        let said = String::from_utf8_lossy(&output.stderr);
        eprint!("{said}");
        if !output.status.success() {
            let status = output.status;
            return Err(format!(
                "a crate outside of the workspace does not build ({status})"
            ));
        }
        if said.lines().any(is_our_warning) {
            return Err("mosaik emits warnings with these features".to_owned());
        }
    }
    Ok(())
}

/// Returns whether this line of Cargo's output reports warnings in one of our packages.
fn is_our_warning(line: &str) -> bool {
    line.starts_with("warning: `mosaik")
}

fn failed(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| failed(path, &error))
}

/// Unpacks the packages and returns the manifest of a crate that uses them.
fn manifest(root: &Path, outside: &Path) -> Result<String, String> {
    let mut manifest = "[package]\nname = \"outside\"\nversion = \"0.0.0\"\nedition = \"2024\"\n\
         [workspace]\n[features]\ndefault = [\"mosaik/default\", \"attested\"]\n\
         attested = [\"mosaik/tdx\", \"mosaik/tee-testing\"]\n[dependencies]\nfutures = \"0.3\"\n\
         serde = { version = \"1\", features = [\"derive\"] }\ntokio = { version = \"1\", features = [\"full\"] }\n"
        .to_owned();
    let mut patches = "[patch.crates-io]\n".to_owned();
    for package in PACKAGES {
        let path = unpack(root, outside, package)?;
        let path = path.display();
        if package == PACKAGES[0] {
            let line = format!("{package} = {{ path = \"{path}\", default-features = false }}\n");
            manifest.push_str(&line);
        } else {
            writeln!(patches, "{package} = {{ path = \"{path}\" }}")
                .expect("writing to a String cannot fail");
        }
    }
    Ok(manifest + &patches)
}

fn unpack(root: &Path, outside: &Path, package: &str) -> Result<PathBuf, String> {
    let name = format!("{package}-{}", env!("CARGO_PKG_VERSION"));
    let archive = root.join(format!("target/package/{name}.crate"));
    // tar's `m` flag gives the files fresh timestamps, so that Cargo cannot reuse an older build.
    let status = Command::new("tar")
        .arg("xmzf")
        .arg(&archive)
        .arg("-C")
        .arg(outside)
        .status()
        .map_err(|error| format!("tar: {error}"))?;
    if status.success() {
        Ok(outside.join(name))
    } else {
        Err(format!("{} cannot be unpacked", archive.display()))
    }
}

/// Returns the Rust code blocks of a Markdown page that are complete programs.
fn programs(page: &str) -> Vec<&str> {
    page.split("```rust\n")
        .skip(1)
        .filter_map(|rest| rest.split("```").next())
        .filter(|block| block.contains("fn main("))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_programs_are_extracted() {
        let page =
            "a\n```rust\nfn main() {}\n```\n```rust\nlet x = 1;\n```\n```sh\nfn main(\n```\n";
        assert_eq!(programs(page), ["fn main() {}\n"]);
    }
}
