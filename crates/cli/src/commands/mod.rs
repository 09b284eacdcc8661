//! One module per command, each with its arguments and help text.

#[cfg(feature = "attest")]
pub(crate) mod attest;
pub(crate) mod backup;
pub(crate) mod beacon;
pub(crate) mod call;
pub(crate) mod cluster;
pub(crate) mod completions;
pub(crate) mod credentials;
pub(crate) mod dashboard;
pub(crate) mod deployments;
pub(crate) mod dht;
pub(crate) mod doctor;
pub(crate) mod gateway;
pub(crate) mod grants;
pub(crate) mod group;
pub(crate) mod id;
pub(crate) mod inspect;
pub(crate) mod keeper;
pub(crate) mod key;
pub(crate) mod lock;
pub(crate) mod machine;
pub(crate) mod map;
pub(crate) mod objects;
pub(crate) mod peers;
pub(crate) mod publish;
pub(crate) mod queue;
#[cfg(feature = "relay")]
pub(crate) mod relay;
pub(crate) mod serve;
pub(crate) mod server;
pub(crate) mod subscribe;
pub(crate) mod ticket;
#[cfg(feature = "tui")]
pub(crate) mod top;
pub(crate) mod topic;
mod work;
#[cfg(feature = "attest")]
pub(crate) mod zone;

use {
    crate::{Program, demo, failure::Failure, program::name},
    clap::{CommandFactory, Parser, Subcommand},
};

/// Processes that form a distributed system from a network name alone.
#[derive(Debug, Parser)]
#[command(name = "mosaik", version, about, after_help = EXIT_CODES)]
pub(crate) struct Cli {
    #[command(subcommand)]
    pub(crate) command: Command,
    /// Write only errors to standard error.
    #[arg(short, long, global = true)]
    pub(crate) quiet: bool,
}

impl Cli {
    /// Returns the commands and options, with the program's name in their help.
    pub(crate) fn definition() -> clap::Command {
        name::in_help(Self::command())
    }
}

const EXIT_CODES: &str = "\
Exit codes:
    0  done, or the program reading the output has exited, as `head` does
    1  failed
    2  wrong arguments
    3  items were lost, or did not reach every subscriber
    4  a condition did not hold: a comparison failed, a lock is held, or there is no job
  124  --timeout has passed
  130  interrupted before it was done
Logs go to standard error. Choose them with RUST_LOG, for example RUST_LOG=mosaik=debug.";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run several nodes in this process and watch them find each other, stream, and replace a destroyed server.
    Demo(demo::DemoArgs),
    /// Publish standard input on a stream. Each line or frame is one item.
    #[command(after_help = publish::HELP)]
    Pub(publish::PubArgs),
    /// Write the items of a stream to standard output.
    #[command(after_help = subscribe::HELP)]
    Sub(subscribe::SubArgs),
    /// Show the problems, streams, functions and groups of running nodes.
    #[command(after_help = inspect::HELP)]
    Inspect(inspect::InspectArgs),
    /// Watch running nodes in the terminal.
    #[cfg(feature = "tui")]
    #[command(after_help = top::HELP)]
    Top(top::TopArgs),
    /// Watch running nodes in a browser, until interrupted.
    #[command(after_help = dashboard::HELP)]
    Dashboard(dashboard::DashboardArgs),
    /// Create the key that admits other machines and users to a network.
    #[command(subcommand, after_help = key::HELP)]
    Key(key::KeyCommand),
    /// List the nodes in a network and what they offer.
    Peers(peers::PeersArgs),
    /// List the deployments that the nodes in a network serve.
    #[command(after_help = deployments::HELP)]
    Deployments(deployments::DeploymentsArgs),
    /// Find out why nodes do not find each other.
    #[command(after_help = doctor::HELP)]
    Doctor(doctor::DoctorArgs),
    /// List the nodes that published themselves in the DHT.
    #[command(after_help = dht::HELP)]
    Dht(dht::DhtArgs),
    /// Run a node through which others can join the network, until interrupted.
    #[command(after_help = beacon::HELP)]
    Beacon(beacon::BeaconArgs),
    /// Run a relay for nodes that cannot connect to each other directly, until interrupted.
    #[cfg(feature = "relay")]
    #[command(after_help = relay::HELP)]
    Relay(relay::RelayArgs),
    /// Call a function and write its response to standard output.
    #[command(after_help = call::HELP)]
    Call(call::CallArgs),
    /// Serve a function by running a command for each call.
    #[command(after_help = serve::HELP)]
    Serve(serve::ServeArgs),
    /// Read, write and watch a map that all nodes of a network share.
    #[command(subcommand, after_help = map::HELP)]
    Map(map::MapCommand),
    /// Run a command while holding a lock that all nodes of a network share.
    #[command(after_help = lock::HELP)]
    Lock(lock::LockArgs),
    /// Add jobs to a queue that all nodes of a network share, and work on them.
    #[command(subcommand, after_help = queue::HELP)]
    Queue(queue::QueueCommand),
    /// Publish, replay and work on durable streams that the servers keep.
    #[command(subcommand, after_help = topic::HELP)]
    Topic(topic::TopicCommand),
    /// Execute commands and queries on a program's machine, and activate its versions.
    #[command(subcommand, after_help = machine::HELP)]
    Machine(machine::MachineCommand),
    /// Keep every collection, lock and topic that clients open, and this program's machines, until interrupted.
    #[command(after_help = server::HELP)]
    Server(server::ServerArgs),
    /// Serve maps, topics, queues, locks, functions and machines over HTTP, until interrupted.
    #[command(after_help = gateway::HELP)]
    Gateway(gateway::GatewayArgs),
    /// List, add, replace and retire the keepers of all groups.
    #[command(after_help = keeper::HELP)]
    Keeper(keeper::KeeperArgs),
    /// Show the servers' feature level, or raise it to finish an upgrade.
    #[command(subcommand, after_help = cluster::HELP)]
    Cluster(cluster::ClusterCommand),
    /// List, restore and delete the servers' scheduled backups.
    #[command(subcommand, after_help = backup::HELP)]
    Backup(backup::BackupCommand),
    /// List the servers' topics and collections.
    Ls(objects::ListArgs),
    /// Remove a topic or collection from the servers, and erase its data.
    #[command(after_help = objects::DROP_HELP)]
    Drop(objects::DropArgs),
    /// Erase deleted and expired values from the servers' files.
    Purge(objects::PurgeArgs),
    /// Write topics and collections to a file, from the servers or from a backup.
    #[command(after_help = objects::EXPORT_HELP)]
    Export(objects::ExportArgs),
    /// Create the topics and collections of an export on the servers.
    #[command(after_help = objects::EXPORT_HELP)]
    Import(objects::TransferArgs),
    /// Secure a network with one file for each service: create a root, and issue, inspect, revoke and rotate.
    #[command(subcommand, after_help = credentials::HELP)]
    Credentials(credentials::CredentialsCommand),
    /// Give a service rights on the servers' topics and collections.
    #[command(after_help = grants::HELP)]
    Grant(grants::GrantArgs),
    /// Take grants away from a service.
    #[command(after_help = grants::HELP)]
    Revoke(grants::RevokeArgs),
    /// List the grants, limits and revoked credentials.
    Grants(grants::ListArgs),
    /// Limit the number and size of the objects with a prefix.
    Limit(grants::LimitArgs),
    /// Inspect and repair groups and collections: status, backup, restore, recover, remove-member.
    #[command(subcommand, after_help = group::HELP)]
    Group(group::GroupCommand),
    /// Inspect and verify hardware attestations, and compute expected measurements.
    #[cfg(feature = "attest")]
    #[command(subcommand)]
    Attest(attest::AttestCommand),
    /// Own a trust zone: create it, sign and publish its manifests, found it and recover it.
    #[cfg(feature = "attest")]
    #[command(subcommand, after_help = zone::HELP)]
    Zone(zone::ZoneCommand),
    /// Print the peer id of an identity, for example to issue a ticket to it.
    #[command(after_help = id::HELP)]
    Id(id::IdArgs),
    /// Issue and verify tickets, which admit peers.
    #[command(subcommand)]
    Ticket(ticket::TicketCommand),
    /// Print a shell completion script.
    #[command(after_help = completions::HELP)]
    Completions(completions::CompletionsArgs),
}

impl Command {
    /// Returns whether the command can run indefinitely, with nobody reading its messages.
    pub(crate) const fn may_run_unattended(&self) -> bool {
        match self {
            #[cfg(feature = "relay")]
            Self::Relay(_) => true,
            #[cfg(feature = "tui")]
            Self::Top(_) => true,
            Self::Beacon(_)
            | Self::Dashboard(_)
            | Self::Demo(_)
            | Self::Dht(_)
            | Self::Gateway(_)
            | Self::Lock(_)
            | Self::Map(_)
            | Self::Peers(_)
            | Self::Pub(_)
            | Self::Queue(_)
            | Self::Serve(_)
            | Self::Server(_)
            | Self::Sub(_)
            | Self::Topic(_) => true,
            _ => false,
        }
    }

    /// Returns whether the command shows a full-screen view.
    pub(crate) fn draws(&self) -> bool {
        match self {
            #[cfg(feature = "tui")]
            Self::Top(_) => true,
            Self::Demo(args) => args.draws(),
            _ => false,
        }
    }
}

pub(crate) async fn run(command: Command, program: Program) -> Result<(), Failure> {
    match command {
        Command::Demo(args) => Box::pin(demo::run(args)).await,
        Command::Pub(args) => Box::pin(publish::run(args)).await,
        Command::Sub(args) => Box::pin(subscribe::run(args)).await,
        Command::Inspect(args) => Box::pin(inspect::run(args)).await,
        #[cfg(feature = "tui")]
        Command::Top(args) => Box::pin(top::run(args)).await,
        Command::Dashboard(args) => Box::pin(dashboard::run(args)).await,
        Command::Key(command) => key::run(&command),
        Command::Peers(args) => Box::pin(peers::run(args)).await,
        Command::Deployments(args) => Box::pin(deployments::run(args)).await,
        Command::Doctor(args) => Box::pin(doctor::run(args)).await,
        Command::Dht(args) => Box::pin(dht::run(args)).await,
        Command::Beacon(args) => Box::pin(beacon::run(args)).await,
        #[cfg(feature = "relay")]
        Command::Relay(args) => Box::pin(relay::run(args)).await,
        Command::Call(args) => Box::pin(call::run(args)).await,
        Command::Serve(args) => Box::pin(serve::run(args)).await,
        Command::Map(command) => Box::pin(map::run(command)).await,
        Command::Lock(args) => Box::pin(lock::run(args)).await,
        Command::Queue(command) => Box::pin(queue::run(command)).await,
        Command::Topic(command) => Box::pin(topic::run(command)).await,
        Command::Machine(command) => Box::pin(machine::run(command)).await,
        Command::Server(args) => Box::pin(server::run(args, &program)).await,
        Command::Gateway(args) => Box::pin(gateway::run(args)).await,
        Command::Keeper(args) => Box::pin(keeper::run(args)).await,
        Command::Cluster(command) => Box::pin(cluster::run(command)).await,
        Command::Backup(command) => Box::pin(backup::run(command, program)).await,
        Command::Ls(args) => Box::pin(objects::list(args)).await,
        Command::Drop(args) => Box::pin(objects::drop(args)).await,
        Command::Purge(args) => Box::pin(objects::purge(args)).await,
        Command::Export(args) => Box::pin(objects::export(args)).await,
        Command::Import(args) => Box::pin(objects::import(args)).await,
        Command::Credentials(command) => Box::pin(credentials::run(command)).await,
        Command::Grant(args) => Box::pin(grants::grant(args)).await,
        Command::Revoke(args) => Box::pin(grants::revoke(args)).await,
        Command::Grants(args) => Box::pin(grants::list(args)).await,
        Command::Limit(args) => Box::pin(grants::limit(args)).await,
        Command::Group(command) => Box::pin(group::run(command)).await,
        #[cfg(feature = "attest")]
        Command::Attest(command) => Box::pin(attest::run(&command)).await,
        #[cfg(feature = "attest")]
        Command::Zone(command) => Box::pin(zone::run(command)).await,
        Command::Id(args) => Box::pin(id::run(args)).await,
        Command::Ticket(command) => ticket::run(&command),
        Command::Completions(args) => completions::run(&args),
    }
}
