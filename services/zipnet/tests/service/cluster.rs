//! Nodes in this process.

use {
    core::time::Duration,
    futures::StreamExt,
    mosaik::{Network, NetworkId, SecretKey, UniqueId, discovery, network::Preset},
    testkit::{TempDir, seconds},
    zipnet::{
        Aggregator, Config, DecodeError, Entries, Entry, Role, Server, ServerSettings,
        ShuffleDatum, ShuffleWindow, Zipnet,
    },
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Note(pub(crate) u64);

impl ShuffleDatum for Note {
    const TYPE_TAG: UniqueId = mosaik::unique_id!("test.note");
    const WIRE_SIZE: usize = 8;

    fn encode(&self) -> Vec<u8> {
        self.0.to_le_bytes().to_vec()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let bytes = bytes.try_into().map_err(DecodeError::new)?;
        Ok(Self(u64::from_le_bytes(bytes)))
    }
}

pub(crate) type Notes = Zipnet<Note>;

pub(crate) const FAST: ShuffleWindow = ShuffleWindow {
    round_period: Duration::from_millis(150),
    min_participants: 3,
    max_participants: 16,
    fold_deadline: Duration::from_millis(40),
    round_deadline: Duration::from_secs(3),
};

pub(crate) fn key(number: u8) -> SecretKey {
    SecretKey::from_bytes(&[number; 32])
}

pub(crate) fn public(numbers: &[u8]) -> Vec<[u8; 32]> {
    numbers
        .iter()
        .map(|number| *key(*number).public().as_bytes())
        .collect()
}

/// Returns a fast deployment whose servers have the keys with these numbers.
pub(crate) fn config(servers: &[u8]) -> Config {
    let config = Config::new("test")
        .with_window(FAST)
        .allow_unsafe_resends()
        .with_max_attempts(u32::MAX);
    config.with_keys(Role::Server, public(servers))
}

pub(crate) async fn within<T>(what: &str, work: impl Future<Output = T>) -> T {
    let done = tokio::time::timeout(seconds(120), work).await;
    done.unwrap_or_else(|_| panic!("timed out: {what}"))
}

/// Reads `count` messages with their epochs and rounds. There must be no gap.
pub(crate) async fn take(entries: &mut Entries<Note>, count: usize) -> Vec<(u32, u64, Note)> {
    let mut read = Vec::new();
    while read.len() < count {
        match within("a message", entries.next()).await.unwrap() {
            Entry::Message {
                datum,
                epoch,
                record,
                ..
            } => read.push((epoch, record.body.round, datum.unwrap())),
            other => panic!("{other:?}"),
        }
    }
    read
}

/// Nodes that know only each other, so that tests can use the same network id at once.
pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Network>,
    id: NetworkId,
    directory: TempDir,
}

impl Cluster {
    pub(crate) async fn new(nodes: usize) -> Self {
        let logs = tracing_subscriber::EnvFilter::from_default_env();
        // Fails if another test of this process has installed one.
        drop(tracing_subscriber::fmt().with_env_filter(logs).try_init());
        let mut cluster = Self {
            nodes: Vec::new(),
            id: zipnet::UNIVERSE,
            directory: TempDir::new("zipnet"),
        };
        for _ in 0..nodes {
            cluster.nodes.push(cluster.join().await);
        }
        cluster
    }

    pub(crate) async fn join(&self) -> Network {
        let first = self.nodes.first().map(|first| first.local().addr());
        let builder = Network::builder(self.id).with_preset(Preset::Isolated);
        let discovery = discovery::Config::builder().with_bootstrap(Vec::from_iter(first));
        builder.with_discovery(discovery).build().await.unwrap()
    }

    pub(crate) fn settings(&self, number: u8) -> ServerSettings {
        ServerSettings::new(
            key(number),
            [7; 32],
            self.directory.file(number.to_string()),
        )
    }

    /// Runs a server with each key on the first nodes, and an aggregator on the first node.
    pub(crate) async fn serve(&self, config: &Config, keys: &[u8]) -> (Vec<Server>, Aggregator) {
        let mut servers = Vec::new();
        for (node, number) in self.nodes.iter().zip(keys) {
            servers.push(
                Notes::serve(node, config, self.settings(*number))
                    .await
                    .unwrap(),
            );
        }
        for server in &servers {
            within("the committee", server.ready()).await;
        }
        (
            servers,
            Notes::aggregate(&self.nodes[0], config, None).unwrap(),
        )
    }
}
