//! `mosaik-bench end`: one process of a benchmark that has a process for each end.
//!
//! This is mosaik's side of `cargo xtask compare`, which starts the processes and links them.

#[cfg(unix)]
mod allocations;
mod clients;
pub(crate) mod job;
mod large_topic;
mod method;
mod roles;
mod topics;

use {job::Job, std::process::ExitCode};

pub(crate) const COMMAND: &str = "end";

pub(crate) fn main(words: impl Iterator<Item = String>) -> ExitCode {
    let job = match Job::parse(words) {
        Ok(job) => job,
        Err(error) => {
            eprintln!("{error}\n\nmosaik-bench {}", job::USAGE);
            return ExitCode::from(2);
        }
    };
    let runtime = tokio::runtime::Runtime::new().expect("the runtime starts");
    let measured = runtime.block_on(roles::run(&job));
    match measured.and_then(|measured| Ok(serde_json::to_string(&measured)?)) {
        Ok(line) => {
            println!("{line}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}
