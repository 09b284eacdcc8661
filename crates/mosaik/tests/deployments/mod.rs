//! Deployments: their ids, binding, their surface and succession.

mod binding;
mod identity;
mod machines;
mod succession;
mod surface;

use {
    crate::support::{succeeds, tickets::Clerks, until, within},
    mosaik::{
        Network,
        collections::{CollectionConfig, Map},
        deployments::{Access, BindError, BindOptions, Configuration, Deployment, Instance},
        groups::ConsensusConfig,
    },
    std::{borrow::Cow, time::Duration},
    testkit::seconds,
};

#[derive(Clone, Configuration)]
pub struct Window {
    #[content(1)]
    period: Duration,
    #[content(2)]
    slots: u32,
}

#[derive(Clone, Configuration)]
pub struct Config {
    #[intent]
    instance: Instance,
    #[nested(1)]
    window: Window,
    #[content(2)]
    labels: Cow<'static, [&'static str]>,
    #[access(3)]
    clients: Access,
    #[access(4)]
    servers: Access,
    #[not_consensus("only affects this process")]
    attempts: u32,
}

impl Config {
    const fn new(name: &'static str) -> Self {
        Self {
            instance: Instance::new(name),
            window: Window {
                period: Duration::from_millis(1_500),
                slots: 0,
            },
            labels: Cow::Borrowed(&["a", "bc"]),
            clients: Access::OPEN,
            servers: Access::OPEN,
            attempts: 1,
        }
    }

    const fn with_slots(mut self, slots: u32) -> Self {
        self.window.slots = slots;
        self
    }

    fn clients(&self) -> Access {
        self.clients.clone()
    }

    fn servers(&self) -> Access {
        self.servers.clone()
    }
}

const FRONT: Config = Config::new("front").with_slots(8);

fn quickly(_: &Config) -> CollectionConfig {
    CollectionConfig::default().with_consensus(ConsensusConfig {
        bootstrap_delay: Duration::from_millis(50),
        ..ConsensusConfig::default()
    })
}

mosaik::declare::deployment! {
    pub Desk for Config, "desk", schema: 1;
    /// Doubles a number.
    function double = u32 -> Result<u32, String>,
        users: |config| config.clients(), operators: |config| config.servers(),
        idempotent: true, timeout: seconds(60), max_concurrent: 64;
    function idle = () -> (), operators: |_| Access::OPEN;
    stream to_users news = String, users: Config::clients, operators: Config::servers;
    stream from_users orders = u32, users: Config::clients, operators: Config::servers,
        buffer_size: 8,;
    collection read_only prices = Map<u8, u8>, operators: Config::servers, config: quickly;
    collection read_write notes = Map<u8, u8>, users: Config::clients, config: quickly;
}

fn clerks() -> Access {
    Access::OPEN.require(Clerks::only())
}

fn make_clerk(node: &Network) {
    node.discovery().add_ticket(Clerks::ticket(b"clerk"));
}

/// Returns a function that reads what this thread has logged since.
fn capture_log() -> impl Fn() -> String {
    let directory = testkit::TempDir::new("log");
    let path = directory.file("log");
    let logger = tracing_subscriber::fmt().with_writer(std::fs::File::create(&path).unwrap());
    // While only one subscriber exists, `tracing` disables an event for all threads if a thread
    // without that subscriber reaches the event first.
    let second = tracing::Dispatch::new(tracing::subscriber::NoSubscriber::new());
    // A test's runtime has one thread, so this subscriber sees the events of all its tasks.
    let logging = tracing::subscriber::set_default(logger.finish());
    let guards = (logging, second, directory);
    move || {
        let _ = &guards;
        std::fs::read_to_string(&path).unwrap()
    }
}

/// Waits until `node` knows the current entry of `peer`.
async fn sees(node: &Network, peer: &Network) {
    until("the entry arrives", || {
        let (catalog, entry) = (node.discovery().catalog(), peer.discovery().me());
        let known = catalog.get(entry.id());
        known.is_some_and(|known| known.update_version() >= entry.update_version())
    })
    .await;
}

async fn bound(node: &Network, config: &Config) -> DeskHandles {
    let options = BindOptions::default().with_timeout(seconds(60));
    succeeds("binding", Desk::bind_with(node, config, options)).await
}

/// Returns the error that the entries which `node` already knows lead to.
async fn refusal<D: Deployment>(node: &Network, config: &D::Config) -> BindError {
    let options = BindOptions::default().with_timeout(seconds(1) / 4);
    let outcome = within("binding", D::bind_with(node, config, options)).await;
    outcome.err().expect("the bind fails")
}
