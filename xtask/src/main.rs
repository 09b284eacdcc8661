//! Project checks that the compiler and clippy do not cover.
//!
//! CI runs `test`, `tidy`, `outside`, `python lint` and the programs that `examples` lists. `release` and `image` run
//! before a release (see `CONTRIBUTING.md`). `compare` measures mosaik beside other systems (see
//! `BENCHMARKS.md`), and `ledger` its tables. `container` builds an OCI image of the tool.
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
mod ledger;
mod library;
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

use {
    clap::{Args, Parser, Subcommand},
    std::{
        io::{Error, Result},
        path::{Path, PathBuf},
        process::ExitCode,
    },
};

/// The project's own checks.
#[derive(Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Run the tests whose binary or name contains a filter, or all tests
    #[command(
        override_usage = "cargo xtask test [--library] [--lib | --python | --test=NAME] [FILTER]..."
    )]
    Test(Words),
    /// Check the project's own rules
    Tidy,
    /// List the examples that CI runs
    Examples,
    /// Compile the manual's code outside the workspace
    Outside,
    /// Update the list of dependencies in THIRD-PARTY
    Notices,
    /// Check or measure the Python package
    #[command(subcommand)]
    Python(Python),
    /// Run one release check, or all
    Release {
        check: Option<String>,
        /// The release that `semver`, `mixed` or `sources` starts from
        commit: Option<String>,
    },
    /// Build an OCI image of the tool, or of a program that is built with `mosaik_cli::Program`
    Container { tool: Option<String> },
    /// Build a confidential guest twice, and boot it
    Image {
        #[arg(default_value_t = 1)]
        starts: u32,
    },
    /// Run the confidential example in emulation
    Confidential,
    /// Measure mosaik beside other systems
    #[command(disable_help_flag = true)]
    Compare(Words),
    /// Measure a ledger with tables beside one of an earlier release
    #[command(disable_help_flag = true)]
    Ledger(Words),
    /// Test other platforms in emulation
    #[command(override_usage = "cargo xtask platforms [arm | windows | cluster] [FILTER]...")]
    Platforms(Words),
    /// Run the variations of tests that CI leaves out
    Variations,
    /// Run the tests while all processors are busy
    Soak {
        #[arg(default_value_t = 20)]
        runs: u32,
    },
    /// Inject random faults into real processes
    Faults {
        #[arg(default_value_t = 30.0)]
        minutes: f64,
    },
    /// Run the fuzz targets, each for some seconds
    Fuzz {
        #[arg(default_value_t = 60)]
        seconds: u32,
        target: Option<String>,
    },
    /// Run a seeded adversary against zipnet's anonymity
    Adversary {
        #[arg(default_value_t = 5_000)]
        seeds: u32,
    },
    /// Run every lifecycle case, and random histories
    Lifecycles {
        #[arg(default_value_t = 20)]
        runs: u32,
        #[arg(default_value_t = 200)]
        histories: u32,
    },
    /// Check histories of a topic
    Topics {
        #[arg(default_value_t = 20)]
        seeds: u32,
    },
    /// Simulate servers that repair themselves
    Repairs(Simulation),
    /// Simulate clusters that place their objects
    Placements(Simulation),
    /// Simulate clients' requests
    Requests(Simulation),
    /// Simulate machines
    Machines(Simulation),
    /// Simulate Byzantine groups
    Bft {
        #[arg(default_value_t = 2_000)]
        seeds: usize,
    },
    /// Check the encoding of generated serde types
    Types {
        #[arg(default_value_t = 2_000)]
        count: u64,
        #[arg(default_value_t = 0)]
        first: u64,
    },
    /// The preprocessor that mdBook calls
    #[command(hide = true)]
    BookLinks(Words),
}

#[derive(Subcommand)]
enum Python {
    /// Check the package's sources
    Lint,
    /// Test the package with several interpreters
    #[command(override_usage = "cargo xtask python versions [PYTHON]...")]
    Versions(Words),
    /// Measure the package beside other libraries
    #[command(disable_help_flag = true)]
    Bench(Words),
}

/// Arguments that a task interprets itself, or passes to another program.
#[derive(Args)]
struct Words {
    #[arg(allow_hyphen_values = true, hide = true)]
    words: Vec<String>,
}

impl Words {
    fn all(&self) -> Vec<&str> {
        self.words.iter().map(String::as_str).collect()
    }
}

#[derive(Args)]
struct Simulation {
    #[arg(default_value_t = 20_000)]
    seeds: u32,
}

fn main() -> ExitCode {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    if let Err(error) = run(&root, Task::parse()) {
        eprintln!("error: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn run(root: &Path, task: Task) -> Result<()> {
    match task {
        Task::Test(words) => test::run(root, &words.all()),
        Task::Tidy => run_tidy(root),
        Task::Examples => {
            println!("{}", examples::list(root).map_err(Error::other)?.join("\n"));
            Ok(())
        }
        Task::Outside => outside::check(root, false).map_err(Error::other),
        Task::Notices => std::fs::write(
            root.join(notices::FILE),
            notices::text(root).map_err(Error::other)?,
        ),
        Task::Python(Python::Lint) => python::lint(root),
        Task::Python(Python::Versions(words)) => python::versions(root, &words.all()),
        Task::Python(Python::Bench(words)) => python::bench(root, &words.all()),
        Task::Release { check, commit } => match (check.as_deref(), commit.as_deref()) {
            (check, None) => release::run(root, check),
            (Some("mixed"), Some(commit)) => release::mixed::run(root, commit),
            (Some("sources"), Some(commit)) => release::sources::run(root, commit),
            (Some("semver"), Some(commit)) => release::semver(root, commit),
            _ => Err(Error::other("only semver, mixed and sources take a commit")),
        },
        Task::Container { tool } => container::run(root, tool.as_deref()),
        Task::Image { starts } => image::run(root, starts),
        Task::Confidential => confidential::run(root),
        Task::Compare(words) => compare::run(root, &words.all()),
        Task::Ledger(words) => ledger::run(root, &words.all()),
        Task::Platforms(words) => platforms::run(root, &words.all()),
        Task::Variations => long_runs::variations(root),
        Task::Soak { runs } => soak::run(root, runs),
        Task::Faults { minutes } => long_runs::faults(root, minutes),
        Task::Fuzz { seconds, target } => fuzz::run(root, seconds, &target.unwrap_or_default()),
        Task::Adversary { seeds } => long_runs::adversary(root, seeds),
        Task::Lifecycles { runs, histories } => long_runs::lifecycles(root, runs, histories),
        Task::Topics { seeds } => long_runs::topics(root, seeds),
        Task::Repairs(runs) => long_runs::simulate(root, "--repair-runs", runs.seeds),
        Task::Placements(runs) => long_runs::simulate(root, "--placement-runs", runs.seeds),
        Task::Requests(runs) => long_runs::simulate(root, "--request-runs", runs.seeds),
        Task::Machines(runs) => long_runs::machines(root, runs.seeds),
        Task::Bft { seeds } => long_runs::bft(root, seeds),
        Task::Types { count, first } => types::run(root, count, first),
        // mdBook first asks whether the preprocessor supports its renderer.
        Task::BookLinks(words) if matches!(words.all()[..], ["supports", _]) => Ok(()),
        Task::BookLinks(_) => manual::book::preprocess(root),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_other_programs_are_passed_on() {
        for (task, passed) in [
            ("test", "--library --test=integration streams::"),
            ("test", "streams:: --lib"),
            ("compare", "--help"),
            ("compare", "--only idle --seconds 2"),
            ("ledger", "kept --transfers 100000"),
            ("python bench", "--help"),
            ("book-links", "supports html"),
        ] {
            let line = format!("xtask {task} {passed}");
            let (Task::Test(words)
            | Task::Compare(words)
            | Task::Ledger(words)
            | Task::BookLinks(words)
            | Task::Python(Python::Bench(words))) = Task::try_parse_from(line.split(' ')).unwrap()
            else {
                panic!("{line}");
            };
            assert_eq!(words.all().join(" "), passed);
        }
    }
}
