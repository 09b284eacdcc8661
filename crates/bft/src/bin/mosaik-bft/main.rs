//! Creates, runs and changes Byzantine groups, and has their demo and benchmark.

mod bench;
mod cluster;
mod demo;
mod ledger;
mod operate;
mod receipts;

use {
    clap::{Parser, Subcommand},
    core::time::Duration,
    mosaik_toolkit::program::{Failure, failure_code},
    std::process::ExitCode,
};

/// Creates, runs and changes groups that tolerate lying validators.
#[derive(Debug, Parser)]
#[command(version)]
struct Arguments {
    /// Marks a child process.
    #[arg(long, hide = true)]
    attended: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    #[command(flatten)]
    Operate(operate::Command),
    /// Applies commands while one validator lies and another restarts, and checks the result
    Demo,
    /// Measures throughput and latency
    Bench {
        /// How long each case is measured
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=3_600))]
        seconds: u64,
    },
    #[command(hide = true)]
    Validator(cluster::Validator),
}

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { command, .. } = Arguments::parse();
    mosaik_toolkit::logging::start("error", std::io::stderr);
    let is_service = matches!(&command, Command::Operate(it) if it.is_service());
    let running = async {
        match command {
            Command::Operate(command) => Box::pin(command.run()).await,
            Command::Demo => demo::run().await,
            Command::Bench { seconds } => bench::run(Duration::from_secs(seconds)).await,
            Command::Validator(validator) => validator.run().await,
        }
    };
    // Dropping the future on a signal stops the children and removes their data.
    let outcome = tokio::select! {
        outcome = running => outcome,
        () = mosaik::shutdown_signal() => is_service.ok_or_else(|| "interrupted".into()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            mosaik_toolkit::eprintln!("mosaik-bft: {error}");
            failure_code(error.downcast_ref())
        }
    }
}
