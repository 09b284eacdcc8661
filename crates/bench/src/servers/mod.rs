//! `mosaik-bench servers`: what dropped objects, greedy clients, delayed items, repairs and backups cost servers, which are processes of their own.

mod crowd;
pub(crate) mod cycles;
mod grants;
mod growth;
mod large;
mod repairs;
mod shares;
mod traffic;
pub(crate) mod uploads;
mod work;
mod writers;

use {
    crate::{
        end::job::Result,
        fleet::{self, Fleet, Placement, Program},
        nodes, up_to,
    },
    iroh::EndpointAddr,
    mosaik::{Network, keepers::Role, network::NetworkBuilder},
    std::{future::pending, path::PathBuf, time::Duration},
};

pub(crate) use growth::has_spread;

#[derive(clap::Subcommand)]
pub(crate) enum Case {
    /// Whether anything grows with the number of dropped objects (--cycles, --at-once, --every)
    Cycles(Options),
    /// A client's reads, alone and beside a greedy client (--seconds)
    Shares(Options),
    /// An open cluster beside one with 10,000 grants (--seconds)
    Grants(Options),
    /// What grants cost streams and calls (--seconds)
    Traffic(Options),
    /// What delayed items cost (--items, --seconds)
    Delays(Options),
    /// What the ids of items cost (--seconds)
    Ids(Options),
    /// What a reader's filter saves (--items)
    Filters(Options),
    /// How soon a test's network is ready
    Fixture,
    /// Writers' pauses while servers are destroyed in turn (--replacements)
    Churn(ToolOptions),
    /// How soon a blank server has copied everything (--objects, --data, --seconds)
    Copy(ToolOptions),
    /// How data spreads from three servers to nine (--objects, --data, --seconds)
    Grow(ToolOptions),
    /// Writers' pauses while many objects spread to six servers (--objects, --seconds)
    Crowd(ToolOptions),
    /// How well large values use a slow link
    Large(ToolOptions),
    /// How much a second backup uploads (--topic, --gain, --interval)
    Backups(ToolOptions),
    #[command(hide = true)]
    Keeper {
        of: u32,
        #[arg(long)]
        credentials: Option<PathBuf>,
        #[command(flatten)]
        placement: Placement,
    },
    #[command(hide = true)]
    Greedy {
        #[arg(value_parser = nodes::parse_seed)]
        seed: EndpointAddr,
    },
    #[command(hide = true)]
    Peer {
        #[arg(value_parser = nodes::parse_seed)]
        seed: EndpointAddr,
        credentials: Option<PathBuf>,
    },
}

/// The options of the cases whose servers are this program.
#[derive(clap::Args)]
pub(crate) struct Options {
    /// Servers, with their data in TMPDIR
    #[arg(long, default_value_t = 1, value_parser = up_to(5))]
    servers: usize,
    /// How often a map and a topic are created, written and dropped
    #[arg(long, default_value_t = 20_000, value_parser = up_to(100_000_000))]
    cycles: usize,
    /// Concurrent cycles
    #[arg(long, default_value_t = 32, value_parser = up_to(256))]
    at_once: usize,
    /// Cycles for each line of the report
    #[arg(long, default_value_t = 1_000, value_parser = up_to(100_000_000))]
    every: usize,
    /// Delayed items, or items from which a reader selects
    #[arg(long, default_value_t = 1_000_000, value_parser = up_to(2_000_000))]
    items: usize,
    /// How long each state is measured
    #[arg(long, default_value_t = 10, value_parser = up_to(600))]
    seconds: usize,
}

/// The options of the cases whose servers are the tool.
#[derive(clap::Args)]
pub(crate) struct ToolOptions {
    /// The `mosaik` program, which runs three servers
    tool: String,
    /// Servers that are destroyed in turn
    #[arg(long, default_value_t = 30, value_parser = up_to(1_000))]
    replacements: usize,
    /// Topics and maps that blank servers copy
    #[arg(long, default_value_t = 300, value_parser = up_to(9_000))]
    objects: usize,
    /// Their total size
    #[arg(long = "data", default_value_t = 100, value_parser = up_to(4_000))]
    data_mib: usize,
    /// The topic's size at the first backup
    #[arg(long = "topic", default_value_t = 1_024, value_parser = up_to(100_000))]
    topic_mib: usize,
    /// What the topic gains before the second backup
    #[arg(long = "gain", default_value_t = 10, value_parser = up_to(100_000))]
    gain_mib: usize,
    /// Seconds between the backups
    #[arg(long, default_value_t = 90, value_parser = up_to(3_600))]
    interval: usize,
    /// How long each state is measured
    #[arg(long, default_value_t = 10, value_parser = up_to(600))]
    seconds: usize,
}

impl Case {
    pub(crate) fn run(self) -> Result<()> {
        let runtime = tokio::runtime::Runtime::new()?;
        match self {
            Self::Cycles(options) => runtime.block_on(options.measure(cycles::run)),
            Self::Shares(options) => runtime.block_on(options.measure(shares::run)),
            Self::Grants(options) => runtime.block_on(grants::run(&options)),
            Self::Traffic(options) => runtime.block_on(traffic::run(&options)),
            Self::Delays(options) => runtime.block_on(options.measure(work::delays)),
            Self::Ids(options) => runtime.block_on(options.measure(work::ids)),
            Self::Filters(options) => runtime.block_on(options.measure(work::filters)),
            Self::Fixture => runtime.block_on(work::fixture()),
            Self::Churn(options) => runtime.block_on(options.measure(repairs::churn)),
            Self::Copy(options) => runtime.block_on(options.measure(repairs::copy)),
            Self::Grow(options) => runtime.block_on(options.measure(growth::run)),
            Self::Crowd(options) => runtime.block_on(options.measure(crowd::run)),
            Self::Large(options) => runtime.block_on(options.measure(large::run)),
            Self::Backups(options) => runtime.block_on(options.measure(uploads::run)),
            Self::Keeper {
                of,
                credentials,
                placement,
            } => {
                let builder = with_credentials(placement.builder(), credentials);
                let builder = builder.with_role(Role::Keeper { of });
                runtime.block_on(fleet::serve(builder, async |_| pending().await))
            }
            Self::Greedy { seed } => runtime.block_on(shares::take_all(seed)),
            Self::Peer { seed, credentials } => {
                let builder = with_credentials(nodes::seeded(Some(seed)), credentials);
                runtime.block_on(traffic::serve(builder))
            }
        }
    }
}

fn with_credentials(builder: NetworkBuilder, file: Option<PathBuf>) -> NetworkBuilder {
    file.into_iter()
        .fold(builder, NetworkBuilder::with_credentials_file)
}

impl Options {
    const fn window(&self) -> Duration {
        Duration::from_secs(self.seconds as u64)
    }

    fn keeper(&self) -> Result<Program> {
        Program::own(&["servers", "keeper", &self.servers.to_string()])
    }

    async fn measure(
        &self,
        case: impl AsyncFnOnce(&Network, &Self, &Fleet) -> Result<()>,
    ) -> Result<()> {
        let (client, fleet) = Fleet::with_client(self.keeper()?, self.servers).await?;
        case(&client, self, &fleet).await
    }
}

impl ToolOptions {
    async fn measure(
        &self,
        case: impl AsyncFnOnce(&Network, &Self, &mut Fleet) -> Result<()>,
    ) -> Result<()> {
        let (client, mut fleet) = Fleet::with_client(Program::tool(&self.tool)?, 3).await?;
        case(&client, self, &mut fleet).await
    }
}

#[test]
fn invalid_options_are_refused() {
    assert!(crate::tests::parse("servers cycles").is_ok());
    for line in [
        "--cycles",
        "--every 0",
        "--at-once x",
        "--servers 6",
        "--nonsense 1",
    ] {
        assert!(
            crate::tests::parse(&format!("servers cycles {line}")).is_err(),
            "{line}"
        );
    }
}
