//! Runs `cargo package`, and compiles the code of the README and the manual against the packaged
//! crates.

use {
    crate::{
        cargo, files, library,
        manual::{DIRECTORY, code},
        test,
    },
    serde_json::Value,
    std::{
        collections::BTreeSet,
        env::consts::DLL_EXTENSION,
        fmt::Write as _,
        fs,
        path::{Path, PathBuf},
        process::Command,
    },
};

/// The packages below the library's crates.
const PACKAGES: [&str; 9] = [
    "mosaik-machines",
    "mosaik-state",
    "mosaik-storage",
    "mosaik-protocol",
    "mosaik-macros",
    "mosaik-image",
    "mosaik-attest",
    "mosaik-jwt",
    "mosaik-primitives",
];
/// The packages that only the command-line tool needs.
const TOOL: [&str; 4] = [
    "mosaik-cli",
    "mosaik-http",
    "mosaik-relay",
    "mosaik-toolkit",
];
/// The pages whose programs must compile without any of mosaik's features.
const FIRST_STEPS: [&str; 2] = ["README.md", "docs/tutorial.md"];
/// The page whose blocks are the parts of a single program.
const ONE_PROGRAM: &str = "docs/build-your-own-service.md";
/// The page whose program needs `mosaik-bft`, which is not packaged. It is a doctest of that crate.
pub(crate) const DOCTESTED: &str = "docs/byzantine.md";
/// A typical program, and how many functions its release build may hand to LLVM.
const SAMPLE: &str = "examples/shop.rs";
const MAX_FUNCTIONS: usize = 7_000;
/// The manifest of a user's crate, without mosaik's packages. It has the name of the tutorial's
/// crate, whose programs share a library.
const MANIFEST: &str = r#"[package]
name = "weather"
version = "0.0.0"
edition = "2024"
[workspace]
[features]
default = ["mosaik/default", "attested"]
attested = ["mosaik/zones", "mosaik/tee-testing", "mosaik/simulation", "dep:mosaik-cli", "dep:mosaik-image"]
[[bin]]
name = "fragments"
required-features = ["attested"]
[dependencies]
futures = "0.3"
mosaik-cli = { version = "*", default-features = false, optional = true }
mosaik-image = { version = "*", optional = true }
serde = { version = "1", features = ["derive"] }
serde_json = "1"
tokio = { version = "1", features = ["full"] }
tracing-subscriber = "0.3"
"#;

/// Packages the crates, and compiles the documentation's code against them, with and without features.
///
/// Each set of features needs its own build of most dependencies. Unless `is_full`, the code is
/// therefore compiled against the workspace's build, which the tests need anyway.
pub(crate) fn check(root: &Path, is_full: bool) -> Result<(), String> {
    let mut pack = vec!["package", "--no-verify", "--allow-dirty", "--locked"];
    for package in library::packages().chain(PACKAGES).chain(TOOL) {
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
    fs::copy(root.join("Cargo.lock"), outside.join("Cargo.lock"))
        .map_err(|error| error.to_string())?;
    write_code(root, &source)?;
    write(&outside.join("Cargo.toml"), &manifest)?;
    let check = |features: &str| {
        let mut command = cargo::fresh();
        command.args(["check", "--bins", "--keep-going", features]);
        command.env("CARGO_TARGET_DIR", root.join("target"));
        compile(command.current_dir(&outside))
    };
    if is_full {
        check("--no-default-features")?;
        return check("--all-features");
    }
    let artifacts = test::artifacts(root, &[]).map_err(|error| error.to_string())?;
    let rustc = compiler(&artifacts, &[], &source)?;
    check_code(&rustc, &source)?;
    compile(
        rustc()
            .args([
                "-Copt-level=3",
                "-Ccodegen-units=1",
                "-Cno-prepopulate-passes",
                "--emit=llvm-ir",
            ])
            .arg(root.join(SAMPLE))
            .env("CARGO_MANIFEST_DIR", root.join("examples")),
    )?;
    check_functions(&source.join("shop.ll"))
}

/// Returns a function that prepares rustc to check a file in `source` against Cargo's `artifacts`.
/// The file can use mosaik, the dependencies in [`MANIFEST`], and the `further` crates.
pub(crate) fn compiler(
    artifacts: &[Value],
    further: &[&str],
    source: &Path,
) -> Result<impl Fn() -> Command + use<>, String> {
    let mut options = BTreeSet::from(["--edition=2024", "--emit=metadata"].map(str::to_owned));
    for artifact in artifacts {
        let Some(name) = artifact["target"]["name"].as_str() else {
            continue;
        };
        let is_named = name == "mosaik"
            || further.contains(&name)
            || MANIFEST.replace('-', "_").contains(&format!("\n{name} ="));
        // Only the builds for procedural macros are unoptimised, apart from our own crates.
        let is_own = artifact["package_id"]
            .as_str()
            .is_some_and(|id| id.starts_with("path+"));
        let is_for_programs = is_own || artifact["profile"]["opt_level"] != "0";
        let files = artifact["filenames"].as_array().into_iter().flatten();
        for file in files.filter_map(Value::as_str).map(Path::new) {
            let extension = file.extension().unwrap_or_default();
            let is_library = extension == "rlib" || extension == "rmeta";
            if is_library || extension == DLL_EXTENSION {
                let directory = file.with_file_name("");
                options.insert(format!("-Ldependency={}", directory.display()));
            }
            if is_library && is_named && is_for_programs {
                options.insert(format!("--extern={name}={}", file.display()));
            }
        }
    }
    // Each crate has a directory of its own, which is too much for some systems' command lines.
    let options = Vec::from_iter(options).join("\n");
    write(&source.join("options"), &options)?;
    let source = source.to_owned();
    Ok(move || {
        let mut rustc = Command::new("rustc");
        rustc.arg("@options").current_dir(&source);
        rustc
    })
}

/// Checks the files that [`write_code`] has written to `source`.
pub(crate) fn check_code(rustc: &impl Fn() -> Command, source: &Path) -> Result<(), String> {
    compile(rustc().args(["--crate-type=lib", "--crate-name=weather", "../lib.rs"]))?;
    compile(rustc().arg("fragments/main.rs"))?;
    for (program, _) in files::read_all(source, "rs")? {
        if !program.starts_with("fragments") {
            compile(rustc().args(["--extern=weather=libweather.rmeta", &program]))?;
        }
    }
    Ok(())
}

/// Fails if programs have begun to compile a large part of the library again.
fn check_functions(ir: &Path) -> Result<(), String> {
    let text = fs::read_to_string(ir).map_err(|error| failed(ir, &error))?;
    let count = text
        .lines()
        .filter(|line| line.starts_with("define "))
        .count();
    if (1..=MAX_FUNCTIONS).contains(&count) {
        return Ok(());
    }
    Err(format!(
        "{SAMPLE} compiles {count} functions, and the limit is {MAX_FUNCTIONS}; see docs/internals/building.md"
    ))
}

fn compile(command: &mut Command) -> Result<(), String> {
    let output = command.output().map_err(|error| error.to_string())?;
    let said = String::from_utf8_lossy(&output.stderr);
    eprint!("{said}");
    if !output.status.success() {
        return Err("the manual's code does not build; its files are named after the pages".into());
    }
    if said.contains("warning: `mosaik") {
        return Err("mosaik emits warnings with these features".to_owned());
    }
    Ok(())
}

/// Writes one binary for each program that needs no features, and one for all other code.
pub(crate) fn write_code(root: &Path, binaries: &Path) -> Result<(), String> {
    let fragments = binaries.join("fragments");
    fs::create_dir_all(&fragments).map_err(|error| failed(&fragments, &error))?;
    write(&fragments.join("prelude.rs"), code::PRELUDE)?;
    let mut main = "#![allow(unused)]\nfn main() {}\nmod prelude;\n".to_owned();
    for (page, text) in files::read_all(root, "md")? {
        if page == DOCTESTED || page != "README.md" && !page.starts_with(DIRECTORY) {
            continue;
        }
        let name = page
            .trim_end_matches(".md")
            .replace(['/', '-'], "_")
            .to_lowercase();
        if page == ONE_PROGRAM {
            let parts = code::blocks(&text).into_iter().map(|(_, block)| block);
            write(
                &binaries.join(format!("{name}.rs")),
                &parts.collect::<String>(),
            )?;
            continue;
        }
        let code = code::extract(&text);
        let mut modules = Vec::from_iter(code.fragments.map(|module| (name.clone(), module)));
        for (number, program) in code.programs.into_iter().enumerate() {
            if program.contains(code::LIBRARY) {
                write(&binaries.with_file_name("lib.rs"), &program)?;
            } else if FIRST_STEPS.contains(&&*page) {
                write(&binaries.join(format!("{name}_{number}.rs")), &program)?;
            } else {
                modules.push((format!("{name}_{number}"), program));
            }
        }
        for (name, module) in modules {
            write(&fragments.join(format!("{name}.rs")), &module)?;
            writeln!(main, "mod {name};").expect("writing to a String cannot fail");
        }
    }
    write(&fragments.join("main.rs"), &main)
}

fn failed(path: &Path, error: &std::io::Error) -> String {
    format!("{}: {error}", path.display())
}

fn write(path: &Path, text: &str) -> Result<(), String> {
    fs::write(path, text).map_err(|error| failed(path, &error))
}

/// Unpacks the packages and returns the manifest of a crate that uses them.
fn manifest(root: &Path, outside: &Path) -> Result<String, String> {
    let mut manifest = MANIFEST.to_owned();
    let mut patches = "[patch.crates-io]\n".to_owned();
    for package in library::packages().chain(PACKAGES).chain(TOOL) {
        let path = unpack(root, outside, package)?;
        let path = path.display();
        if package == "mosaik" {
            let line = format!("{package} = {{ path = \"{path}\", default-features = false }}\n");
            manifest.push_str(&line);
        }
        writeln!(patches, "{package} = {{ path = \"{path}\" }}")
            .expect("writing to a String cannot fail");
    }
    // Cargo reuses the workspace's build of a dependency only if the profiles are equal.
    let workspace = files::read(&root.join("Cargo.toml"))?;
    let profiles = workspace.find("[profile.").unwrap_or(workspace.len());
    Ok(manifest + &patches + &workspace[profiles..])
}

/// Unpacks a package, and checks that it has the licence text and the README.
fn unpack(root: &Path, outside: &Path, package: &str) -> Result<PathBuf, String> {
    let name = format!("{package}-{}", env!("CARGO_PKG_VERSION"));
    let archive = root.join(format!("target/package/{name}.crate"));
    // tar's `m` flag gives the files fresh timestamps, so that Cargo cannot reuse an older build.
    let mut tar = Command::new("tar");
    tar.arg("xmzf").arg(&archive).arg("-C").arg(outside);
    cargo::call(&mut tar).map_err(|error| failed(&archive, &error))?;
    let directory = outside.join(name);
    for file in ["LICENSE", "README.md"] {
        if files::read(&directory.join(file))? != files::read(&root.join(file))? {
            return Err(format!("{file} of {package} differs from the project's"));
        }
    }
    Ok(directory)
}
