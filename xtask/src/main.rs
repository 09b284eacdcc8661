//! Project checks that the compiler and clippy do not cover.
//!
//! CI runs `test`, `tidy`, `outside`, `python lint` and the programs that `examples` lists. `release` and `image` run
//! before a release (see `CONTRIBUTING.md`). `compare` measures mosaik beside other systems (see
//! `BENCHMARKS.md`). `container` builds an OCI image of the tool.
//! mdBook calls `book-links`. The other commands are long test runs (see
//! `docs/internals/testing.md`).

mod cargo;
mod compare;
mod confidential;
mod container;
mod examples;
mod files;
mod fuzz;
mod guest;
mod image;
mod long_runs;
mod manual;
mod notices;
mod outside;
mod platforms;
mod python;
mod release;
mod soak;
mod test;
mod tidy;
mod types;

use std::{
    io::{Error, Result},
    path::{Path, PathBuf},
    process::ExitCode,
    str::FromStr,
};

const USAGE: &str = "usage: cargo xtask \
     <test [--library] [--lib | --python | --test=NAME] [FILTER...] | tidy | examples | outside | soak [RUNS] | faults [MINUTES] | fuzz [SECONDS [TARGET]] | image [STARTS] \
     | confidential | adversary [SEEDS] | lifecycles [RUNS HISTORIES] | topics [SEEDS] | repairs [SEEDS] | placements [SEEDS] | requests [SEEDS] | machines [SEEDS] | bft [SEEDS] | types [COUNT [FIRST]] | variations | platforms [arm | windows | cluster] [FILTER...] \
     | python <lint | bench | versions [PYTHON...]> | notices | container [TOOL] | release [CHECK | semver COMMIT | mixed COMMIT | sources COMMIT] | compare [OPTION...]>";
/// Default run counts and durations for the long runs.
const ADVERSARY_SEEDS: u32 = 5_000;
const SOAK_RUNS: u32 = 20;
const FAULTS_MINUTES: f64 = 30.0;
const LIFECYCLE_RUNS: u32 = 20;
const LIFECYCLE_HISTORIES: u32 = 200;
const TOPIC_SEEDS: u32 = 20;
const SERVER_SEEDS: u32 = 20_000;
const BFT_SEEDS: usize = 2_000;
const TYPES: u64 = 2_000;
const FUZZ_SECONDS: u32 = 60;
/// How many times `cargo xtask image` boots the guest by default.
const STARTS: u32 = 1;

fn main() -> ExitCode {
    let args = std::env::args().skip(1);
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let words: Vec<String> = args.collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    if let Err(error) = run(&root, &words) {
        eprintln!("{}: {error}", words.first().unwrap_or(&"xtask"));
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(root: &Path, words: &[&str]) -> Result<()> {
    let [first, second] = [1, 2].map(|at| words.get(at).copied());
    match *words {
        ["test", ref filters @ ..] => test::run(root, filters),
        ["compare", ref options @ ..] => compare::run(root, options),
        ["container"] | ["container", _] => container::run(root, first),
        ["confidential"] => confidential::run(root),
        ["python", "lint"] => python::lint(root),
        ["python", "versions", ref interpreters @ ..] => python::versions(root, interpreters),
        ["notices"] => std::fs::write(
            root.join(notices::FILE),
            notices::text(root).map_err(Error::other)?,
        ),
        ["python", "bench", ref options @ ..] => python::bench(root, options),
        ["tidy"] => run_tidy(root),
        ["outside"] => outside::check(root, false).map_err(Error::other),
        ["book-links"] => manual::book::preprocess(root),
        // mdBook first asks whether the preprocessor supports its renderer.
        ["book-links", "supports", _] => Ok(()),
        ["examples"] => {
            println!("{}", examples::list(root).map_err(Error::other)?.join("\n"));
            Ok(())
        }
        ["release", "mixed", commit] => release::mixed::run(root, commit),
        ["release", "sources", commit] => release::sources::run(root, commit),
        ["release", "semver", commit] => release::semver(root, commit),
        ["release"] | ["release", _] => release::run(root, first),
        ["soak"] | ["soak", _] => soak::run(root, number(first, SOAK_RUNS)?),
        ["adversary"] | ["adversary", _] => {
            long_runs::adversary(root, number(first, ADVERSARY_SEEDS)?)
        }
        ["faults"] | ["faults", _] => long_runs::faults(root, number(first, FAULTS_MINUTES)?),
        ["lifecycles"] | ["lifecycles", _, _] => {
            let runs = number(first, LIFECYCLE_RUNS)?;
            long_runs::lifecycles(root, runs, number(second, LIFECYCLE_HISTORIES)?)
        }
        ["topics"] | ["topics", _] => long_runs::topics(root, number(first, TOPIC_SEEDS)?),
        ["repairs"] | ["repairs", _] => {
            long_runs::simulate(root, "--repair-runs", number(first, SERVER_SEEDS)?)
        }
        ["placements"] | ["placements", _] => {
            long_runs::simulate(root, "--placement-runs", number(first, SERVER_SEEDS)?)
        }
        ["requests"] | ["requests", _] => {
            long_runs::simulate(root, "--request-runs", number(first, SERVER_SEEDS)?)
        }
        ["machines"] | ["machines", _] => long_runs::machines(root, number(first, SERVER_SEEDS)?),
        ["bft"] | ["bft", _] => long_runs::bft(root, number(first, BFT_SEEDS)?),
        ["types", ..] if words.len() <= 3 => {
            types::run(root, number(first, TYPES)?, number(second, 0)?)
        }
        ["platforms", ref part @ ..] => platforms::run(root, part),
        ["variations"] => long_runs::variations(root),
        ["image"] | ["image", _] => image::run(root, number(first, STARTS)?),
        ["fuzz", ..] if words.len() <= 3 => {
            fuzz::run(root, number(first, FUZZ_SECONDS)?, second.unwrap_or(""))
        }
        _ => Err(Error::other(USAGE)),
    }
}

fn number<T: FromStr>(word: Option<&str>, default: T) -> Result<T> {
    let parsed = word.map_or(Ok(default), str::parse);
    parsed.map_err(|_| Error::other(USAGE))
}

fn run_tidy(root: &Path) -> Result<()> {
    let violations = tidy::run(root).map_err(Error::other)?;
    for violation in &violations {
        eprintln!("{violation}");
    }
    match violations.len() {
        0 => Ok(()),
        count => Err(Error::other(format!("{count} violations"))),
    }
}
