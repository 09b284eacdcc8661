//! The command-line tool `zipnet`, which runs every role from a configuration file.

/// Unlike the standard macro, this does not panic if the output is closed or its disk is full.
macro_rules! eprintln {
    ($($format:tt)*) => {{
        let line = format!($($format)*) + "\n";
        // A node does not depend on anyone reading its messages.
        let _ = std::io::Write::write_all(&mut std::io::stderr(), line.as_bytes());
    }};
}

mod bench;
mod demo;
mod file;
mod init;
mod input;
mod keys;
mod node;
mod revoked;
mod roles;
mod submit;
mod tdx;
mod text;

use {
    clap::{Parser, Subcommand},
    std::{io::IsTerminal, path::PathBuf, process::ExitCode},
    tracing_subscriber::{
        EnvFilter,
        filter::{LevelFilter, filter_fn},
        prelude::*,
    },
};

/// Anonymous broadcast: readers get every message, and nobody learns who sent which.
#[derive(Parser)]
#[command(name = "zipnet", version)]
struct Arguments {
    /// Exit when standard input closes, so that this process does not outlive its parent
    #[arg(long, hide = true, global = true)]
    attended: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a whole deployment on this machine, and kill parts of it
    Demo,
    /// Write the configuration file and the keys of a new deployment
    Init(init::Init),
    /// Run one of the committee's servers
    Server(roles::Server),
    /// Run an aggregator
    Aggregator(roles::Aggregator),
    /// Publish messages anonymously, and report the outcome of each
    Submit(submit::Submit),
    /// Take part in every round without messages, so that senders have somebody to hide among
    Cover(node::User),
    /// Print the published messages, one per line
    Read(roles::Read),
    /// Write a new secret key to a file, and print its public key
    Keygen {
        /// The file to create
        file: PathBuf,
    },
    /// Print a ticket that admits a client or a reader
    Ticket(keys::Issue),
    /// End a deployment, and move its clients and readers to the next version
    Succeed(roles::Succeed),
    /// Measure performance on this machine
    #[command(subcommand)]
    Bench(bench::Bench),
}

/// An error that is only displayed, never matched on.
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { attended, command } = Arguments::parse();
    start_logging();
    let done = match command {
        Command::Demo => demo::run(),
        Command::Init(init) => init.run(),
        Command::Keygen { file } => keys::keygen(&file),
        Command::Ticket(issue) => issue.run(),
        Command::Server(server) => server.run(attended).await,
        Command::Aggregator(aggregator) => aggregator.run(attended).await,
        Command::Submit(submit) => submit.run(attended).await,
        Command::Cover(user) => submit::cover(&user, attended).await,
        Command::Read(read) => read.run(attended).await,
        Command::Succeed(succeed) => succeed.run().await,
        Command::Bench(bench) => Box::pin(bench.run()).await,
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("zipnet: {}", text::printable(&why.to_string()));
            ExitCode::FAILURE
        }
    }
}

fn start_logging() {
    // Gossip and QUIC warn whenever a peer exits.
    let default = "warn,iroh_gossip=error,noq_proto=error";
    let filter = std::env::var(EnvFilter::DEFAULT_ENV).unwrap_or_else(|_| default.to_owned());
    // iroh can log an error from this module while it closes, which no caller can prevent.
    let not_from_closing = filter_fn(|event| {
        event.target() != "iroh::socket::transports::relay" || *event.level() != LevelFilter::ERROR
    });
    tracing_subscriber::fmt()
        .log_internal_errors(false)
        .with_env_filter(EnvFilter::builder().parse_lossy(filter))
        .with_writer(std::io::stderr)
        .with_ansi(std::io::stderr().is_terminal())
        .finish()
        .with(not_from_closing)
        .init();
}
