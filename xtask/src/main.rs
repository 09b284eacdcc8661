//! Project checks that the compiler and clippy do not cover.
//!
//! CI runs `test`, `tidy`, `outside` and the programs that `examples` lists. `release` and `image` run
//! before a release (see `CONTRIBUTING.md`). `compare` measures mosaik beside other systems (see
//! `BENCHMARKS.md`). mdBook calls `book-links`. The other commands are long test runs (see
//! `docs/testing.md`).

mod adversary;
mod cargo;
mod compare;
mod examples;
mod faults;
mod files;
mod fuzz;
mod image;
mod lifecycles;
mod manual;
mod mixed;
mod outside;
mod release;
mod soak;
mod test;
mod tidy;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

const USAGE: &str = "usage: cargo xtask \
     <test [--lib | --test=NAME] [FILTER...] | tidy | examples | outside | soak [RUNS] | faults [MINUTES] | fuzz [SECONDS [TARGET]] | image [STARTS] \
     | adversary [SEEDS] | lifecycles [RUNS HISTORIES] | upgrade OLD_TOOL | release [CHECK] | compare [OPTION...]>";
/// Default run counts and durations for the long runs.
const ADVERSARY_SEEDS: u32 = 5_000;
const SOAK_RUNS: u32 = 20;
const FAULTS_MINUTES: f64 = 30.0;
const LIFECYCLE_RUNS: u32 = 20;
const LIFECYCLE_HISTORIES: u32 = 200;
const FUZZ_SECONDS: u32 = 60;
/// How many times `cargo xtask image` boots the guest by default.
const STARTS: u32 = 1;

fn main() -> ExitCode {
    let args = std::env::args().skip(1);
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let words: Vec<String> = args.collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    match words[..] {
        ["test", ref filters @ ..] => ended("test", test::run(&root, filters)),
        ["compare", ref options @ ..] => ended("compare", compare::run(&root, options)),
        ["tidy"] => run_tidy(&root),
        ["outside"] => ended(
            "outside",
            outside::check(&root).map_err(std::io::Error::other),
        ),
        ["book-links"] => ended("book-links", manual::book::preprocess(&root)),
        // mdBook first asks whether the preprocessor supports its renderer.
        ["book-links", "supports", _] => ExitCode::SUCCESS,
        ["examples"] => list_examples(&root),
        ["release"] => ended("release", release::run(&root, None)),
        ["release", check] => ended("release", release::run(&root, Some(check))),
        ["soak"] => ended("soak", soak::run(&root, SOAK_RUNS)),
        ["soak", runs] => match runs.parse() {
            Ok(runs) => ended("soak", soak::run(&root, runs)),
            Err(_) => misused(),
        },
        ["adversary"] => ended("adversary", adversary::run(&root, ADVERSARY_SEEDS)),
        ["adversary", seeds] => match seeds.parse() {
            Ok(seeds) => ended("adversary", adversary::run(&root, seeds)),
            Err(_) => misused(),
        },
        ["faults"] => ended("faults", faults::run(&root, FAULTS_MINUTES)),
        ["faults", minutes] => match minutes.parse() {
            Ok(minutes) => ended("faults", faults::run(&root, minutes)),
            Err(_) => misused(),
        },
        ["lifecycles"] => ended(
            "lifecycles",
            lifecycles::run(&root, LIFECYCLE_RUNS, LIFECYCLE_HISTORIES),
        ),
        ["lifecycles", runs, histories] => match (runs.parse(), histories.parse()) {
            (Ok(runs), Ok(histories)) => {
                ended("lifecycles", lifecycles::run(&root, runs, histories))
            }
            _ => misused(),
        },
        ["upgrade", old] => ended("upgrade", lifecycles::upgrade(&root, Path::new(old))),
        ["image"] => ended("image", image::run(&root, STARTS)),
        ["image", starts] => match starts.parse() {
            Ok(starts) => ended("image", image::run(&root, starts)),
            Err(_) => misused(),
        },
        ["fuzz"] => ended("fuzz", fuzz::run(&root, FUZZ_SECONDS, "")),
        ["fuzz", seconds, ref filter @ ..] if filter.len() <= 1 => match seconds.parse() {
            Ok(seconds) => ended(
                "fuzz",
                fuzz::run(&root, seconds, filter.first().unwrap_or(&"")),
            ),
            Err(_) => misused(),
        },
        _ => misused(),
    }
}

fn misused() -> ExitCode {
    eprintln!("{USAGE}");
    ExitCode::FAILURE
}

fn ended(what: &str, outcome: std::io::Result<()>) -> ExitCode {
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{what}: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run_tidy(root: &Path) -> ExitCode {
    match tidy::run(root) {
        Ok(violations) if violations.is_empty() => ExitCode::SUCCESS,
        Ok(violations) => {
            for violation in &violations {
                eprintln!("{violation}");
            }
            eprintln!("tidy: {} violations", violations.len());
            ExitCode::FAILURE
        }
        Err(error) => {
            eprintln!("tidy: {error}");
            ExitCode::FAILURE
        }
    }
}

fn list_examples(root: &Path) -> ExitCode {
    match examples::list(root) {
        Ok(examples) => {
            for example in examples {
                println!("{example}");
            }
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("examples: {error}");
            ExitCode::FAILURE
        }
    }
}
