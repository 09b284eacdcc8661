//! The command line of the program `near-intents`.

use {
    crate::{
        auctioneer,
        auctioneer_key::AuctioneerKey,
        demo, gateway, load,
        node::{self, Node},
        relayer, simulated, solver, user,
    },
    clap::{Parser, Subcommand},
    mosaik::futures::future::OptionFuture,
    mosaik_toolkit::{
        logging,
        process::stdin_closed,
        program::{failure_code, print_line},
    },
    std::{path::PathBuf, process::ExitCode, time::Duration},
};

/// Trades on NEAR Intents without a central relay.
#[derive(Parser)]
#[command(name = "near-intents", version)]
struct Arguments {
    /// Exit when standard input closes, so that this process does not outlive its parent
    #[arg(long, hide = true)]
    attended: bool,
    #[command(subcommand)]
    role: Role,
}

#[derive(Subcommand)]
enum Role {
    /// Run the whole service on this machine, and kill the leader to demonstrate failover
    Demo {
        /// Keep trading until the process is stopped
        #[arg(long)]
        stay: bool,
    },
    /// Load-test three auctioneers on this machine
    Load {
        #[command(flatten)]
        plan: load::Plan,
        /// Kill the leading auctioneer at this interval, in seconds (such as `5s`)
        #[arg(long, value_name = "TIME", value_parser = seconds)]
        kill_leader_every: Option<Duration>,
    },
    /// Compare the work of three and of nine auctioneers in a market with shards, on this machine
    Scale {
        #[command(flatten)]
        plan: load::scale::Plan,
    },
    /// Run one of the auctioneers that order and match intents
    Auctioneer {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        auctioneer: auctioneer::Settings,
    },
    #[cfg(feature = "byzantine")]
    #[command(flatten)]
    Founding(crate::byzantine::Founding),
    /// Print the line for the market's file that keeps orders and quotes from other nodes
    AuctioneerKey {
        /// A file containing the secret of the auction's group
        #[arg(long, value_name = "FILE")]
        group_secret: PathBuf,
    },
    /// Run a demo solver that bids on intents at fixed prices
    Solver {
        #[command(flatten)]
        node: Node,
        /// The solver's strategy: north or south
        name: String,
    },
    /// Read the chain for the auction, and submit settlements to it
    Relayer {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        relayer: relayer::Settings,
    },
    /// Serve the central relay's API to wallets and solvers
    Gateway {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        gateway: gateway::Settings,
    },
    /// Serve a simulated NEAR chain over JSON-RPC, for demos and tests
    Chain {
        #[command(flatten)]
        chain: simulated::Settings,
    },
    /// Run a demo user that makes three swaps
    User {
        #[command(flatten)]
        node: Node,
        /// Repeat the swaps until the process is stopped
        #[arg(long)]
        again: bool,
    },
    /// Generate the traffic for a load test. Started by the `load` command
    #[command(hide = true)]
    Traders {
        #[command(flatten)]
        node: Node,
        #[command(flatten)]
        plan: load::Plan,
    },
}

/// Runs the command line.
#[tokio::main]
pub async fn main() -> ExitCode {
    let Arguments { attended, role } = Arguments::parse();
    // The library's warnings explain why a group has no leader or a peer is refused.
    logging::start("mosaik=warn,near_intents=warn", std::io::stderr);
    // `demo` and `load` only spawn nodes, and have no network of their own to shut down.
    let is_node = !matches!(role, Role::Demo { .. } | Role::Load { .. });
    let node = async {
        match role {
            Role::Demo { stay } => demo::run(stay),
            Role::Load {
                plan,
                kill_leader_every,
            } => load::run(&plan, kill_leader_every),
            Role::Scale { plan } => Box::pin(load::scale::run(&plan)).await,
            Role::Auctioneer { node, auctioneer } => auctioneer::run(&node, &auctioneer).await,
            #[cfg(feature = "byzantine")]
            Role::Founding(command) => command.run().await,
            Role::AuctioneerKey { group_secret } => {
                print_line(AuctioneerKey::of(&node::read_secret(&group_secret)?))
            }
            Role::Solver { node, name } => solver::run(&node, &name).await,
            Role::Relayer { node, relayer } => relayer::run(&node, &relayer).await,
            Role::Gateway { node, gateway } => gateway::run(&node, &gateway).await,
            Role::Chain { chain } => simulated::run(chain).await,
            Role::User { node, again } => user::run(&node, again).await,
            Role::Traders { node, plan } => load::trade(&node, &plan).await,
        }
    };
    // Install signal handlers only for node roles, which shut down gracefully. `demo` and
    // `load` keep the default behaviour, so a signal terminates them at once.
    let shutdown = OptionFuture::from(is_node.then(mosaik::shutdown_signal));
    // Dropping `node` closes its network and waits for the shutdown to finish.
    let done = tokio::select! {
        done = node => done,
        () = stdin_closed(), if attended => Ok(()),
        Some(()) = shutdown => Ok(()),
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("{why}");
            failure_code(why.downcast_ref())
        }
    }
}

fn seconds(text: &str) -> Result<Duration, String> {
    match text.strip_suffix('s').unwrap_or(text).parse() {
        Ok(seconds @ 1..=3600) => Ok(Duration::from_secs(seconds)),
        _ => Err("expected 1 to 3600 seconds".to_owned()),
    }
}
