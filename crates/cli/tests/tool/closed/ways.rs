//! The ways into a network, and what the host and its visitors must agree on to use them.

use {
    mosaik::{
        Network,
        machines::{Context, Machine},
        network::NetworkBuilder,
        tickets::Hs256,
    },
    serde::{Deserialize, Serialize},
    std::io,
    tokio::runtime::{Builder, Runtime},
};

pub(super) const NETWORK: &str = "shop";
/// What the host keeps in every object.
pub(super) const SECRET: &str = "card-4111";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Discovery,
    Gossip,
    Consume,
    Produce,
    Call,
    Serve,
    Group,
    ReadMap,
    WriteMap,
    ReadTopic,
    Publish,
    Machine,
    Inspection,
    Tool,
    Http,
}

impl Way {
    pub(super) const ALL: [Self; 15] = [
        Self::Discovery,
        Self::Gossip,
        Self::Consume,
        Self::Produce,
        Self::Call,
        Self::Serve,
        Self::Group,
        Self::ReadMap,
        Self::WriteMap,
        Self::ReadTopic,
        Self::Publish,
        Self::Machine,
        Self::Inspection,
        Self::Tool,
        Self::Http,
    ];

    /// Returns the name of the stream or function that a visitor uses. Each has its own, so that none takes another's items.
    pub(super) fn object(self, visitor: &str) -> String {
        format!("{visitor}/{self:?}").to_lowercase()
    }

    /// Returns the line that a process prints when `visitor` has got in this way.
    pub(super) fn used(self, visitor: &str) -> String {
        format!("used {}", self.object(visitor))
    }

    /// Returns the start of the line with which a visitor reports an error.
    pub(super) fn refused(self, visitor: &str) -> String {
        format!("refused {}:", self.object(visitor))
    }
}

/// Answers every query with [`SECRET`].
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Vault;

impl Machine for Vault {
    type Answer = String;
    type Command = ();
    type Outcome = ();
    type Output = ();
    type Query = ();

    fn apply(&mut self, (): (), _: &mut Context<'_, Self>) {}

    fn query(&self, (): ()) -> String {
        SECRET.to_owned()
    }
}

/// Every visitor has a ticket for inspection, so that only its admission decides.
pub(super) fn inspectors() -> Hs256 {
    Hs256::new([7; 32])
}

/// Prepares a child process, which logs to standard error.
pub(super) fn set_up() -> (Runtime, NetworkBuilder) {
    tracing_subscriber::fmt()
        .with_env_filter("mosaik=info")
        .with_ansi(false)
        .with_writer(io::stderr)
        .init();
    let runtime = Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build();
    (runtime.unwrap(), NetworkBuilder::from_env(NETWORK).unwrap())
}

/// Starts the line with a visitor's id of the group, by which refusals name it.
pub(super) const GROUP: &str = "group ";

/// Starts the line in which a process passes its signed entry to the test.
pub(super) const ENTRY: &str = "entry ";

pub(super) fn print_entry(network: &Network) {
    let entry = serde_json::to_string(&network.discovery().me()).unwrap();
    // The test harness has begun a line.
    println!("\n{ENTRY}{entry}");
}
