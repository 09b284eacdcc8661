//! The command line: the list of commands, and the arguments and parsers that they share.

use {
    super::{
        call::{self, CallArgs},
        dht::{self, DhtArgs},
        doctor::{self, DoctorArgs},
        names,
        serve::{self, ServeArgs},
        ticket::TicketCommand,
    },
    clap::{
        Args, Parser, Subcommand, ValueHint,
        builder::{PossibleValuesParser, TypedValueParser},
    },
    core::{num::NonZeroUsize, str::FromStr, time::Duration},
    mosaik::{Criteria, Digest, PeerId, SecretKey, iroh::RelayUrl, network::Preset},
    std::{io::IsTerminal, net::SocketAddr, num::NonZeroU64, path::PathBuf},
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

const EXIT_CODES: &str = "\
Exit codes:
    0  done, or the program reading the output has exited, as `head` does
    1  failed
    2  wrong arguments
    3  items were lost, or did not reach every subscriber
  124  --timeout has passed
  130  interrupted before it was done
Logs go to standard error. Choose them with RUST_LOG, for example RUST_LOG=mosaik=debug.";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run several nodes in this process and watch them find each other and stream.
    Demo(DemoArgs),
    /// Publish standard input on a stream. Each line or frame is one item.
    #[command(after_help = PUB_HELP)]
    Pub(PubArgs),
    /// Write the items of a stream to standard output.
    #[command(after_help = SUB_HELP)]
    Sub(SubArgs),
    /// List the nodes in a network and what they offer.
    Peers(PeersArgs),
    /// Find out why nodes do not find each other.
    #[command(after_help = doctor::HELP)]
    Doctor(DoctorArgs),
    /// List the nodes that published themselves in the DHT.
    #[command(after_help = dht::HELP)]
    Dht(DhtArgs),
    /// Run a node through which others can join the network, until interrupted.
    #[command(after_help = BEACON_HELP)]
    Beacon(BeaconArgs),
    /// Run a relay for nodes that cannot connect to each other directly, until interrupted.
    #[cfg(feature = "relay")]
    #[command(after_help = super::relay::HELP)]
    Relay(super::relay::RelayArgs),
    /// Call a function and write its response to standard output.
    #[command(after_help = call::HELP)]
    Call(CallArgs),
    /// Serve a function by running a command for each call.
    #[command(after_help = serve::HELP)]
    Serve(ServeArgs),
    /// Read, write and watch a map that all nodes of a network share.
    #[command(subcommand, after_help = MAP_HELP)]
    Map(MapCommand),
    /// Inspect and repair groups and collections: status, backup, restore, recover, remove-member.
    #[command(subcommand, after_help = GROUP_HELP)]
    Group(GroupCommand),
    /// Inspect and verify hardware attestations, and compute expected measurements.
    #[cfg(feature = "attest")]
    #[command(subcommand)]
    Attest(super::attest::AttestCommand),
    /// Issue and verify tickets, which admit peers.
    #[command(subcommand)]
    Ticket(TicketCommand),
    /// Write a shell completion script.
    #[command(after_help = COMPLETIONS_HELP)]
    Completions(CompletionsArgs),
}

const PUB_HELP: &str = "\
Everyone who subscribed before the start receives all items from the first one on. Nothing is lost:
the slowest subscriber sets the pace. At the end of the input, `mosaik pub` waits until every
subscriber has received everything, and exits.

An item is the text of a line without its line ending. Windows line endings, byte-order marks and
UTF-16 with a byte-order mark are recognised. --frames sends any input byte for byte. Programs read
the lines of a stream as `String`.";

const BEACON_HELP: &str = "\
With --identity and --port, the node has the same id and port each time it starts, so that you can
configure others with its address:
  mosaik beacon -n weather --preset lan --identity \"$SECRET\" --port 4433";

const COMPLETIONS_HELP: &str = "\
  bash  mosaik completions bash > ~/.local/share/bash-completion/completions/mosaik
  zsh   mosaik completions zsh > ~/.zfunc/_mosaik    (a directory of your $fpath)
  fish  mosaik completions fish > ~/.config/fish/completions/mosaik.fish";

const SUB_HELP: &str = "\
Published lines are written as lines, and frames byte for byte. If a program publishes the stream,
text items are written as lines, byte items unchanged, and all other items as one line of JSON each.

Selection, for lines that are JSON:
  --where 'celsius > 30 and site in [\"oslo\", \"rome\"]'
  --where 'position.altitude >= 1_000 or not (tags has \"test\")'
  --where 'level == \"error\" sample 1/10 last 20'
Comparisons: == != < <= > >= in has; and, or, not, parentheses; `.` is the whole item.
`sample 1/10` selects one item in ten. `last 20` starts with the last 20 matching items that were
published before. The publisher evaluates the selection, so items that are not selected are not
sent.";

const MAP_HELP: &str = "\
A map lives as long as somebody keeps it. In one terminal, or as a service:
  mosaik map keep --network shop prices
Anywhere else:
  mosaik map set --network shop prices apple 45
  mosaik map get --network shop prices apple
Programs open the same map as `Map::<String, serde_json::Value>`.

A new keeper copies the content from the keepers and watchers that it can reach, and never starts an
empty map beside them. With --data-dir, a keeper also has the content after a restart. Stop keepers
with Ctrl-C, SIGTERM or SIGHUP, so that they hand the map over.

  1 keeper   The map waits while it is down. Without --data-dir, only watchers still have the content.
  2 keepers  Either can stop. If the follower crashes, the leader continues. If the leader crashes, the
             other continues only if the leader had no --data-dir and ran on the same machine.
  3 keepers  Any one can fail. Use this for failover between machines. Keepers with --data-dir keep
             their vote while stopped: retire one with `mosaik map leave`.

If the map cannot continue, every command says within 10 s which keepers are missing and what to do.

Keepers that start without seeing each other each found a map, and merge when they meet. With three
keepers, `--min-keepers 2` in all commands prevents that. Choose it at the start: another value opens
another map.";

const GROUP_HELP: &str = "\
Every map, lock and other collection is a group. A group needs a majority of its voters.

  a voter is gone for good, a majority is left    mosaik group remove-member GROUP MEMBER
  a majority is gone for good                     mosaik group recover GROUP
  all data is lost, or you want an earlier state  mosaik group restore FROM DIR

`status`, `recover` and `remove-member` find the nodes that you run on this machine, with or without a
data directory. Name a data directory to address that node only.";

#[derive(Debug, Subcommand)]
pub(crate) enum MapCommand {
    /// Keep the map for others, until interrupted.
    Keep {
        #[command(flatten)]
        map: MapArgs,
        /// Also store the map on disk, in this directory.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: Option<PathBuf>,
    },
    /// Write the value of a key to standard output, as JSON.
    Get {
        #[command(flatten)]
        map: MapArgs,
        /// The key.
        key: String,
    },
    /// Set the value of a key.
    Set {
        #[command(flatten)]
        map: MapArgs,
        /// The key.
        key: String,
        /// The value: JSON, or any other text.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Remove the key after this time, unless it is set again: `30`, `500ms`, `2m`
        /// [default: never]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<Duration>,
    },
    /// Remove a key. Fails if it is not there.
    Rm {
        #[command(flatten)]
        map: MapArgs,
        /// The key.
        key: String,
    },
    /// List all keys and values, one entry per line, with a tab in between.
    Ls {
        #[command(flatten)]
        map: MapArgs,
    },
    /// Write all entries, and then every change: `set`, `rm` or `clear`, with tabs in between.
    ///
    /// With --timeout, fails once the map has been unavailable for that long. A lack of changes
    /// does not count as a timeout.
    Watch {
        #[command(flatten)]
        map: MapArgs,
    },
    /// Retire a stopped keeper: give up its vote and erase its copy. The other keepers must be running.
    Leave {
        #[command(flatten)]
        map: MapArgs,
        /// The keeper's data directory.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: PathBuf,
    },
    /// Remove all entries on every node. Running keepers go on with an empty map.
    Delete {
        #[command(flatten)]
        map: MapArgs,
        /// Act as the stopped keeper with this data directory, and erase the map from it too.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: Option<PathBuf>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

/// The arguments that identify a map.
#[derive(Debug, Args)]
pub(crate) struct MapArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The map's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) store: String,
    /// Create the map only once this many keepers are present. A majority of all keepers prevents
    /// the map from being created twice with different content. Must be the same in all commands:
    /// another value opens another map.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=5))]
    pub(crate) min_keepers: u32,
}

#[derive(Debug, Subcommand)]
pub(crate) enum GroupCommand {
    /// Show a node's groups: their leaders, unresponsive members and fault tolerance.
    #[command(after_help = STATUS_HELP)]
    Status(StatusArgs),
    /// Copy the data of a node, which may be running, into a new directory.
    #[command(after_help = BACKUP_HELP)]
    Backup(BackupArgs),
    /// Make a new data directory from a backup.
    #[command(after_help = RESTORE_HELP)]
    Restore(RestoreArgs),
    /// Continue a group from one member after a majority of its voters was lost for good.
    #[command(after_help = RECOVER_HELP, override_usage = "mosaik group recover [OPTIONS] [DIR] <GROUP>")]
    Recover(RecoverArgs),
    /// Remove a member that is gone for good, so that it no longer counts towards majorities.
    #[command(after_help = REMOVE_HELP, override_usage = "mosaik group remove-member [OPTIONS] [DIR] <GROUP> <MEMBER>")]
    RemoveMember(RemoveArgs),
}

const STATUS_HELP: &str = "\
Without DIR, shows every node that you run on this machine and that has joined a group. A stalled
group is shown with its missing voters and the command that helps.

DIR is the directory that the program gives to `with_data_dir`. If no program uses it, the command
shows what is stored there. Only the user that the node runs as can ask a running node, and root.";

const BACKUP_HELP: &str = "\
The backup contains everything that the node had acknowledged when the command started. Groups
continue to work meanwhile. The backup is complete or the command fails.

A backup is for the loss of a majority of a group, or of all its data. A single member that lost its
data needs none: started with an empty directory, it gets everything from the others.

The backup also contains the node's identity, unless the program sets the key itself. A node that is
started from the backup is the same node to all others, so keep the backup as secret as the data
directory, and never run the node twice.";

const RESTORE_HELP: &str = "\
Then start the program with the new directory. The node must not run anywhere else. To return a group
to its backups, stop all of its voters, restore each, and start them: the group continues from the
most recent backup.

A restored state is never merged with later writes. Readers and watchers reset to it. Members without
a leader follow it too, and first save their data under `set-aside/` in their data directory. If both
the restored and the original group have a leader, they stay apart and say so.";

const RECOVER_HELP: &str = "\
GROUP is the group's id as `mosaik group status` or a log shows it; the first digits are enough.

Commands that only the lost voters had stored are lost. First try to get enough of the voters back.
Otherwise run this once, on one machine. Members that come back later join the continued group.

Without DIR or --node, the command chooses a voting writer on this machine, preferably one with a data
directory. That may be a new one which is still waiting to join: it continues from the best copy that
it can reach, including a reader's. Keep the remaining members running.

The command fails, and changes nothing, while a majority of the voters answers.";

const REMOVE_HELP: &str = "\
GROUP and MEMBER are ids as `mosaik group status` shows them; the first digits are enough.

Stop the member first. The group needs a majority to remove it; without one, see `mosaik group
recover`. Removal is not a ban: a member that starts again rejoins.";

/// Filters for the nodes on this machine.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// Only nodes in this network: its name, or the beginning of its id.
    #[arg(short, long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) network: Option<String>,
    /// Only the node whose id has this prefix.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    pub(crate) node: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// The node's data directory.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
    /// Write one line of JSON for each node.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The node's data directory.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
    /// A directory for the backup that does not exist yet, or is empty.
    #[arg(value_hint = ValueHint::DirPath)]
    pub(crate) to: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The backup.
    #[arg(value_hint = ValueHint::DirPath)]
    pub(crate) from: PathBuf,
    /// The new data directory, which must be empty or not exist yet.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(crate) directory: PathBuf,
}

#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// The group's id, optionally after the data directory of the running member to continue from.
    #[arg(value_name = "GROUP", required = true, value_hint = ValueHint::DirPath)]
    pub(crate) operands: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
    /// Do not ask for confirmation.
    #[arg(long)]
    pub(crate) yes: bool,
}

#[derive(Debug, Args)]
pub(crate) struct RemoveArgs {
    /// The ids of the group and of the member, optionally after the data directory of a running member.
    #[arg(value_name = "ID", required = true, value_hint = ValueHint::DirPath)]
    pub(crate) operands: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) nodes: NodeArgs,
}

/// Parses an id prefix and converts it to lower case.
pub(crate) fn parse_id(text: &str) -> Result<String, &'static str> {
    let text = text.trim().to_ascii_lowercase();
    let is_hex = text.chars().all(|letter| letter.is_ascii_hexdigit());
    if text.len() < 4 || text.len() > 64 || !is_hex {
        return Err("an id has 64 hex digits, of which at least 4 are needed");
    }
    Ok(text)
}

impl Command {
    /// Whether the command draws on the whole terminal.
    pub(crate) fn draws(&self) -> bool {
        matches!(self, Self::Demo(args) if args.draws())
    }
}

/// The arguments that identify a network and configure how to join it.
#[derive(Debug, Args)]
pub(crate) struct NetworkArgs {
    /// The network's name, or its id as 64 hex digits.
    #[arg(short, long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) network: String,
    /// How far the network reaches: isolated, local, lan or internet [default: `MOSAIK_PRESET` if
    /// set, otherwise local, or internet for `doctor` and `dht`]
    #[arg(long, value_name = "PRESET", value_parser = preset(), hide_possible_values = true, ignore_case = true)]
    pub(crate) preset: Option<Preset>,
    /// A node through which to join: its id, or `id@host:port`. Repeatable. Not needed between
    /// processes of the same user on one machine.
    #[arg(short, long = "peer", visible_alias = "peers", value_name = "PEER")]
    pub(crate) peers: Vec<Peer>,
    /// This node's identity: a secret key as 64 hex digits, or any text to derive one from. Nodes
    /// that run at the same time need different ones [default: a new one]
    #[arg(short = 's', long, alias = "secret", value_name = "SECRET", value_parser = parse_secret)]
    pub(crate) identity: Option<Secret>,
    /// Do not use the DHT, even if the preset does.
    #[arg(long)]
    pub(crate) no_dht: bool,
    /// A node of a private DHT to use instead of BitTorrent's. Repeatable. Never name a public DHT,
    /// because private addresses are published there.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "no_dht", value_parser = parse_host)]
    pub(crate) private_dht: Vec<String>,
    /// A relay for peers that cannot be reached directly. Replaces the preset's relays. Repeatable.
    #[arg(long = "relay", value_name = "URL", value_parser = parse_relay)]
    pub(crate) relays: Vec<RelayUrl>,
    /// A file with the access token for these relays, such as a ticket.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "relays")]
    pub(crate) relay_token: Option<PathBuf>,
}

/// The `--timeout` option.
#[derive(Debug, Args)]
pub(crate) struct TimeoutArgs {
    /// Give up after waiting this long without progress: `10`, `500ms`, `2m` [default: never]
    #[arg(long, value_name = "TIME", value_parser = parse_timeout)]
    pub(crate) timeout: Option<Duration>,
}

#[derive(Debug, Args)]
pub(crate) struct DemoArgs {
    /// Number of nodes. One of them streams to the others.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(2..=64))]
    pub(crate) nodes: u16,
    /// How many seconds to stream.
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) seconds: u32,
    /// Items per second; 0 means as many as possible.
    #[arg(long, default_value_t = 10_000)]
    pub(crate) rate: u32,
    /// Print lines even if standard output is a terminal.
    #[arg(long)]
    pub(crate) plain: bool,
}

impl DemoArgs {
    pub(crate) fn draws(&self) -> bool {
        let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
        cfg!(unix) && !self.plain && !is_dumb && std::io::stdout().is_terminal()
    }
}

#[derive(Debug, Args)]
pub(crate) struct PubArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The stream's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) stream: String,
    /// Send frames of this many bytes instead of lines.
    #[arg(
        long,
        value_name = "BYTES",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "65536",
        value_parser = parse_frame
    )]
    pub(crate) frames: Option<usize>,
    /// Start once there are this many subscribers. With 0, items are lost while nobody subscribes.
    #[arg(long, value_name = "N", default_value_t = 1)]
    pub(crate) wait: usize,
    /// Keep this many items for subscribers that ask for the `last` ones.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub(crate) history: usize,
}

#[derive(Debug, Args)]
pub(crate) struct SubArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The stream's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) stream: String,
    /// Exit after this many items.
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<NonZeroU64>,
    /// Exit once every publisher has finished and all their items have arrived. Fails if a
    /// publisher died before it finished.
    #[arg(long)]
    pub(crate) until_end: bool,
    /// Receive only the items that this selects; see below.
    #[arg(long = "where", value_name = "SELECTION", value_parser = parse_criteria)]
    pub(crate) criteria: Option<Criteria>,
    /// Write every item as JSON, including text.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct PeersArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// How long to listen before listing.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "2", value_parser = parse_time)]
    pub(crate) wait: Duration,
    /// A name to show instead of the id derived from it, if it is used in this network. Repeatable.
    /// Not needed for names that `mosaik pub` and `mosaik beacon` use.
    #[arg(long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) known: Vec<String>,
    /// Keep running, and report nodes that join or leave.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Write one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
}

#[derive(Debug, Args)]
pub(crate) struct BeaconArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// A tag of this node. Repeatable.
    #[arg(
        short,
        long = "tags",
        value_name = "TAG",
        default_value = "beacon-node",
        value_parser = names::parse
    )]
    pub(crate) tags: Vec<String>,
    /// Listen on this UDP port, so that others can be configured with it [default: any free port]
    #[arg(long, conflicts_with = "listen", value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: Option<u16>,
    /// Listen only on this address. Repeatable.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) listen: Vec<SocketAddr>,
    /// Do not use relays, even if the preset does.
    #[arg(long, conflicts_with = "relays")]
    pub(crate) no_relay: bool,
}

#[derive(Debug, Args)]
pub(crate) struct CompletionsArgs {
    /// The shell.
    pub(crate) shell: clap_complete::Shell,
}

/// A `--peer` argument: a node's id and, optionally, its address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Peer {
    pub(crate) id: PeerId,
    /// `host:port`; the host is a name or an address.
    pub(crate) address: Option<String>,
}

impl FromStr for Peer {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (id, address) = match text.trim().split_once('@') {
            Some((id, address)) => (id, Some(address)),
            None => (text.trim(), None),
        };
        let id = id
            .parse()
            .map_err(|error| format!("`{id}` is not a peer's id: {error}"))?;
        Ok(Self {
            id,
            address: address.map(parse_host).transpose()?,
        })
    }
}

/// A secret key that is redacted in `Debug` output.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) SecretKey);

impl core::fmt::Debug for Secret {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Secret")
    }
}

fn parse_secret(text: &str) -> Result<Secret, &'static str> {
    if text.trim().is_empty() {
        // Otherwise all nodes started with an unset variable would share one identity.
        return Err("an identity cannot be empty; is a variable unset?");
    }
    Ok(Secret(SecretKey::from_bytes(Digest::from(text).as_bytes())))
}

fn parse_criteria(text: &str) -> Result<Criteria, String> {
    text.parse().map_err(|error| format!("{error:#}"))
}

fn parse_frame(text: &str) -> Result<usize, String> {
    const MAX: usize = 16 << 20;
    let bytes: NonZeroUsize = text.parse().map_err(|error| format!("{error}"))?;
    if bytes.get() > MAX {
        Err(format!("at most {MAX}"))
    } else {
        Ok(bytes.get())
    }
}

fn parse_timeout(text: &str) -> Result<Duration, &'static str> {
    match parse_time(text)? {
        Duration::ZERO => Err("the timeout must be positive; omit --timeout to wait indefinitely"),
        time => Ok(time),
    }
}

fn parse_ttl(text: &str) -> Result<Duration, &'static str> {
    match parse_time(text)? {
        Duration::ZERO => Err("the time to live must be positive"),
        time => Ok(time),
    }
}

/// Parses a duration such as `500ms` or `1h30m`. A number without a unit means seconds.
pub(crate) fn parse_time(text: &str) -> Result<Duration, &'static str> {
    let (mut rest, mut all) = (text.trim(), 0.0);
    loop {
        let letters = |letter: char| letter.is_ascii_alphabetic();
        let (number, after) = rest.split_at(rest.find(letters).unwrap_or(rest.len()));
        let (unit, after) = after.split_at(after.find(|at| !letters(at)).unwrap_or(after.len()));
        let seconds = match unit.to_ascii_lowercase().as_str() {
            "" | "s" => 1.0,
            "ms" => 1e-3,
            "m" | "min" => 60.0,
            "h" => 3_600.0,
            "d" => 86_400.0,
            _ => return Err("the units are ms, s, m, h and d"),
        };
        let number: Result<f64, _> = number.trim().parse();
        let number = number.ok().filter(|number| *number >= 0.0);
        all += number.map_or(f64::INFINITY, |number| number * seconds);
        rest = after.trim_start();
        if rest.is_empty() {
            break;
        }
    }
    if (0.0..=1e9).contains(&all) {
        Ok(Duration::from_secs_f64(all))
    } else {
        Err("a time is a number of seconds, or one with its unit: 10, 0.5, 500ms, 2m, 1h30m")
    }
}

/// Validates a `host:port` address for [`tokio::net::lookup_host`].
fn parse_host(text: &str) -> Result<String, String> {
    match text.trim().rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => {
            Ok(text.trim().to_owned())
        }
        _ => Err(format!(
            "`{text}` is not an address like 10.0.0.7:4433 or example.org:4433"
        )),
    }
}

/// Parses a preset from a fixed list of names, so that shells can complete them.
fn preset() -> impl TypedValueParser<Value = Preset> {
    let names = PossibleValuesParser::new(["isolated", "local", "lan", "internet"]);
    names.try_map(|name| name.parse::<Preset>())
}

fn parse_relay(text: &str) -> Result<RelayUrl, &'static str> {
    let url: Option<RelayUrl> = text.trim().parse().ok();
    let url = url.filter(|url| matches!(url.scheme(), "http" | "https") && url.host().is_some());
    url.ok_or("a relay has a URL such as https://relay.example.com")
}

#[cfg(test)]
mod tests {
    use {super::*, clap::CommandFactory};

    fn parse(line: &str) -> Result<Command, clap::Error> {
        Cli::try_parse_from(line.split('|')).map(|cli| cli.command)
    }

    #[test]
    fn the_definition_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn frames_may_have_a_size() {
        let frames = |line: &str| match parse(line) {
            Ok(Command::Pub(args)) => Ok((args.frames, args.stream)),
            Ok(_) => unreachable!("it is a pub"),
            Err(error) => Err(error.kind()),
        };
        assert_eq!(frames("mosaik|pub|-n|a|s"), Ok((None, "s".into())));
        assert_eq!(
            frames("mosaik|pub|-n|a|--frames|s"),
            Ok((Some(65_536), "s".into()))
        );
        assert_eq!(
            frames("mosaik|pub|-n|a|--frames=100|s"),
            Ok((Some(100), "s".into()))
        );
        assert!(frames("mosaik|pub|-n|a|--frames=0|s").is_err());
        assert!(frames("mosaik|pub|-n|a|--frames=99999999|s").is_err());
    }

    #[test]
    fn a_wrong_selection_points_at_the_place() {
        let error = parse("mosaik|sub|-n|a|s|--where|n > ")
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("column 5") && error.contains("\n  n > \n      ^"),
            "{error}"
        );
    }

    #[test]
    fn beacons_take_the_documented_options() {
        let secret = "00".repeat(32);
        let id = SecretKey::from_bytes(&[0; 32]).public();
        let line = format!(
            "mosaik|beacon|-n|a|-s|{secret}|-p|{id}|--peers|{id}@127.0.0.1:9|-t|x|--no-relay"
        );
        let Ok(Command::Beacon(args)) = parse(&line) else {
            panic!("not a beacon: {line}")
        };
        assert_eq!(args.tags, ["x"]);
        assert!(args.no_relay);
        assert_eq!(
            args.network.identity.map(|secret| secret.0.public()),
            Some(id)
        );
        let address = Some("127.0.0.1:9".to_owned());
        assert_eq!(
            args.network.peers,
            [Peer { id, address: None }, Peer { id, address }]
        );
        assert!(parse("mosaik|beacon|-n|a|-p|nobody").is_err());
        assert!(parse(&format!("mosaik|beacon|-n|a|-p|{id}@localhost:4433")).is_ok());
        for wrong in ["localhost", ":1", "localhost:http", "localhost:99999"] {
            assert!(parse(&format!("mosaik|beacon|-n|a|-p|{id}@{wrong}")).is_err());
        }
        assert!(parse("mosaik|beacon|-n|a|--preset|wan").is_err());
    }

    #[test]
    fn what_was_once_called_otherwise_still_works() {
        for old in [
            "mosaik|sub|-n|a|--secret|text|s",
            "mosaik|sub|-n|a|-s|text|s",
            "mosaik|peers|-n|a|--wait|0.5",
        ] {
            assert!(parse(old).is_ok(), "{old}");
        }
    }

    #[test]
    fn what_is_empty_is_refused() {
        for wrong in [
            "mosaik|sub|-n||s",
            "mosaik|sub|-n|a| ",
            "mosaik|pub|-n|a|",
            "mosaik|beacon|-n|a|-t|",
            "mosaik|beacon|-n|a|--identity|",
        ] {
            let error = parse(wrong).expect_err(wrong).to_string();
            assert!(error.contains("empty"), "{wrong}: {error}");
        }
    }

    #[test]
    fn a_time_may_have_a_unit() {
        for (text, millis) in [
            ("2", 2_000),
            ("0.5", 500),
            ("500ms", 500),
            ("1.5 s", 1_500),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("1h30m", 5_400_000),
            ("1H 5 min", 3_900_000),
            ("7d", 604_800_000),
        ] {
            assert_eq!(
                parse_time(text),
                Ok(Duration::from_millis(millis)),
                "{text}"
            );
        }
        for wrong in [
            "", "s", "-1", "1y", "nan", "inf", "1e99", "2,5", "1h-5m", "h5",
        ] {
            assert!(parse_time(wrong).is_err(), "{wrong}");
        }
    }
}
