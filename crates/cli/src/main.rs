//! The command-line tool; see `mosaik --help`.
//!
//! The tool uses only the library's public API, except that `mosaik group` and `mosaik map` use its
//! control interface to reach running nodes and data directories. Results go to standard output,
//! everything else to standard error.

mod args;
#[cfg(feature = "attest")]
mod attest;
mod beacon;
mod call;
mod demo;
mod dht;
mod doctor;
mod failure;
mod group;
mod input;
mod item;
mod map;
mod members;
mod names;
mod opaque;
mod output;
mod peers;
mod publish;
#[cfg(feature = "relay")]
mod relay;
mod serve;
mod session;
mod shown;
mod subscribe;
mod text;
mod ticket;
mod units;

use {
    args::{Cli, Command, CompletionsArgs},
    clap::{CommandFactory, Parser},
    failure::Failure,
    std::{
        io::{self, Write},
        process::ExitCode,
    },
};

fn main() -> ExitCode {
    let cli = Cli::parse();
    session::start_logging(cli.command.draws(), cli.quiet);
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return Failure::new(format!("failed to start the runtime: {error}")).report(),
    };
    let outcome = runtime.block_on(async {
        session::watch_signals(demo::restore_terminal);
        match cli.command {
            Command::Demo(args) => Box::pin(demo::run(args)).await,
            Command::Pub(args) => Box::pin(publish::run(args)).await,
            Command::Sub(args) => Box::pin(subscribe::run(args)).await,
            Command::Peers(args) => Box::pin(peers::run(args)).await,
            Command::Doctor(args) => Box::pin(doctor::run(args)).await,
            Command::Dht(args) => Box::pin(dht::run(args)).await,
            Command::Beacon(args) => Box::pin(beacon::run(args)).await,
            #[cfg(feature = "relay")]
            Command::Relay(args) => Box::pin(relay::run(args)).await,
            Command::Call(args) => Box::pin(call::run(args)).await,
            Command::Serve(args) => Box::pin(serve::run(args)).await,
            Command::Map(command) => Box::pin(map::run(command)).await,
            Command::Group(command) => Box::pin(group::run(command)).await,
            #[cfg(feature = "attest")]
            Command::Attest(command) => attest::run(&command),
            Command::Ticket(command) => ticket::run(&command),
            Command::Completions(args) => complete(&args),
        }
    });
    // Do not wait for threads that are blocked on standard input: they cannot be interrupted.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure.report(),
    }
}

/// Writes the completion script to standard output.
fn complete(args: &CompletionsArgs) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut Cli::command(), "mosaik", &mut script);
    Ok(io::stdout().write_all(&script)?)
}
