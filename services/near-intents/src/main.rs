//! Trades on NEAR Intents without a central relay.
//!
//! Users, solvers, auctioneers and relayers are processes that find each other by the name of their
//! network. What decides is in `near-intents-core`; this package connects it:
//!
//! | role | does |
//! |---|---|
//! | auctioneer | is one of three members that order, match and remember |
//! | solver | sees open intents and competes for them |
//! | user | signs intents, and sends them until somebody says what became of them |
//! | relayer | submits what was matched, and reports what arrives at the verifier |
//! | gateway | serves wallets and solvers that were written for the central relay, and a page for people |
//!
//! `near-intents demo` runs all of them on this machine. The relayer then is the verifier as well.
//! `near-intents load 20000` measures how fast the auctioneers are.

mod auctioneer;
mod council;
mod demo;
mod file;
mod gateway;
mod load;
mod machine;
mod market;
mod messages;
mod meter;
mod node;
mod nodes;
mod relayer;
mod solver;
mod user;

use {
    clap::{Parser, Subcommand},
    mosaik::futures::future::OptionFuture,
    node::Node,
    std::{process::ExitCode, time::Duration},
};

/// Trades on NEAR Intents without a central relay.
#[derive(Parser)]
#[command(name = "near-intents", version)]
struct Arguments {
    /// End with the standard input, as whoever started this process does
    #[arg(long, hide = true)]
    attended: bool,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Run the whole service on this machine, and kill an auctioneer on the way
    Demo {
        /// Go on after the last trade, until the process is stopped
        #[arg(long)]
        stay: bool,
    },
    /// Measure three auctioneers on this machine
    Load {
        #[command(flatten)]
        plan: load::Plan,
        /// Kill the auctioneer that leads, again and again. In seconds, as in `5s`
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        kill_leader_every: Option<Duration>,
    },
    /// Order and match, as one of three
    Auctioneer {
        #[command(flatten)]
        node: Node,
    },
    /// Compete for intents, at the prices of the demonstration
    Solver {
        #[command(flatten)]
        node: Node,
        /// north or south
        name: String,
    },
    /// Submit settlements to the demonstration's verifier
    Relayer {
        #[command(flatten)]
        node: Node,
        /// How many, before the balances are compared
        settlements: Option<u64>,
        /// Give an account something to trade at first. Can be repeated
        #[arg(long, value_name = "ACCOUNT")]
        fund: Vec<near_intents_core::AccountId>,
    },
    /// Serve wallets and solvers of the central relay
    Gateway {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        gateway: gateway::Settings,
    },
    /// Make three swaps
    User {
        #[command(flatten)]
        node: Node,
        /// Make them again and again
        #[arg(long)]
        again: bool,
    },
    /// Publish the intents of `load`
    #[command(hide = true)]
    Traders {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        plan: load::Plan,
    },
}

/// Why a node can not go on, for people.
type Failure = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { attended, role } = Arguments::parse();
    // The others start nodes, and end with them as any program does.
    let is_node = !matches!(role, Role::Demo { .. } | Role::Load { .. });
    let node = async {
        match role {
            Role::Demo { stay } => demo::run(stay),
            Role::Load {
                plan,
                kill_leader_every,
            } => load::run(&plan, kill_leader_every),
            Role::Auctioneer { node } => auctioneer::run(&node).await,
            Role::Solver { node, name } => solver::run(&node, &name).await,
            Role::Relayer {
                node,
                settlements,
                fund,
            } => relayer::run(&node, settlements, &fund).await,
            Role::Gateway { node, gateway } => gateway::run(&node, &gateway).await,
            Role::User { node, again } => user::run(&node, again).await,
            Role::Traders { node, plan } => load::trade(&node, &plan).await,
        }
    };
    // Not called for the others: its handlers would keep signals from ending them.
    let shutdown = OptionFuture::from(is_node.then(mosaik::shutdown_signal));
    // Dropping `node` closes its network, and waits for that.
    let done = tokio::select! {
        done = node => done,
        end = abandoned(), if attended => end.map_err(Into::into),
        Some(()) = shutdown => Ok(()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::FAILURE
        }
    }
}

fn seconds(text: &str) -> Result<Duration, String> {
    match text.strip_suffix('s').unwrap_or(text).parse() {
        Ok(seconds @ 1..=3600) => Ok(Duration::from_secs(seconds)),
        _ => Err("1 to 3600 seconds are expected".to_owned()),
    }
}

/// Resolves when the standard input ends, which is how whoever started this process says that it may
/// go.
async fn abandoned() -> std::io::Result<()> {
    let (gone, abandoned) = tokio::sync::oneshot::channel();
    // A thread of its own: a task that reads the standard input would keep the runtime from ending.
    std::thread::spawn(move || {
        let read = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        // Nobody listens if the node is done.
        let _ = gone.send(read.map(drop));
    });
    abandoned.await.unwrap_or(Ok(()))
}
