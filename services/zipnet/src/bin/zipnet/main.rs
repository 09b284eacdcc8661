//! The command-line tool `zipnet`, which runs every role from a configuration file.

#[macro_use(eprintln)]
extern crate mosaik_toolkit;

mod bench;
mod demo;

mod init;
mod input;
mod keys;
mod node;

mod roles;
mod submit;

mod text;

use {
    clap::{Parser, Subcommand},
    mosaik_toolkit::program::{Failure, failure_code},
    std::{path::PathBuf, process::ExitCode},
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
    /// Print the deployment's fingerprint, against which programs can check their copy of the file
    Fingerprint {
        /// The deployment's configuration file
        #[arg(short, long, value_name = "FILE", default_value = init::CONFIG_FILE)]
        config: PathBuf,
    },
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

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { attended, command } = Arguments::parse();
    mosaik_toolkit::logging::start("warn,zipnet::file=info", std::io::stderr);
    let done = match command {
        Command::Demo => demo::run(),
        Command::Init(init) => init.run(),
        Command::Fingerprint { config } => init::print_fingerprint(&config),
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
            failure_code(match why.downcast_ref() {
                Some(zipnet::Error::Network(error)) => Some(error),
                _ => None,
            })
        }
    }
}
