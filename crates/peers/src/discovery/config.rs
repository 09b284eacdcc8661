//! [`Config`]: the settings of discovery, with their defaults and limits.

use {
    super::{DhtAccess, bootstrap::dht},
    crate::{primitives::IntoIterOrSingle, tickets::TicketValidator, util::PeerId},
    core::fmt,
    iroh::EndpointAddr,
    mosaik_primitives::{Tag, UniqueId},
    serde::{Deserialize, Serialize},
    std::{path::PathBuf, sync::Arc, time::Duration},
};

/// The discovery configuration. The defaults suit most networks.
///
/// Nodes of the same network may use different settings.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Config {
    /// Number of events that a receiver of [`Discovery::events`](super::Discovery::events) may fall
    /// behind before it misses some. Default: 100.
    pub events_backlog: usize,
    /// Peers to contact at startup. Default: none.
    pub bootstrap_peers: Vec<EndpointAddr>,
    /// Tags of the local peer. Default: none.
    pub tags: Vec<Tag>,
    /// How long a peer stays in the catalog without announcing itself. A peer whose
    /// `announce_interval` exceeds this is repeatedly removed and rediscovered. Default: 5 min.
    pub purge_after: Duration,
    /// How far an entry's timestamp may be ahead of the local clock. Default: 50 s.
    pub max_time_drift: Duration,
    /// Mean interval between this node's heartbeat announcements. Default: 45 s.
    pub announce_interval: Duration,
    /// Random variation of the announce interval, as a fraction from 0 to 1. Default: 0.5.
    pub announce_jitter: f32,
    /// Disables discovery through the distributed hash table (DHT), which the preset
    /// `Internet` otherwise uses. Default: `false`.
    pub no_dht_bootstrap: bool,
    /// Mean interval between round-trip measurements of a peer, with 50% jitter. Default: 30 s.
    pub rtt_probe_interval: Duration,
    /// The maximum round-trip time of peers that producers, consumers and callers use. Slower peers
    /// stay in the catalog, and peers without a measurement are allowed. Default: `None`.
    pub max_rtt: Option<Duration>,
    /// How long closing the network waits for the leave message to be sent. Default: 500 ms.
    pub graceful_departure_window: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            events_backlog: 100,
            bootstrap_peers: Vec::new(),
            tags: Vec::new(),
            purge_after: Duration::from_mins(5),
            max_time_drift: Duration::from_secs(50),
            announce_interval: Duration::from_secs(45),
            announce_jitter: 0.5,
            no_dht_bootstrap: false,
            rtt_probe_interval: Duration::from_secs(30),
            max_rtt: None,
            graceful_departure_window: Duration::from_millis(500),
        }
    }
}

impl Config {
    /// A builder that starts with the defaults.
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder::default()
    }

    /// The ids of [`Config::bootstrap_peers`].
    pub fn bootstrap_peers_ids(&self) -> Vec<PeerId> {
        self.bootstrap_peers
            .iter()
            .map(|address| address.id)
            .collect()
    }

    fn validate(&self) -> Result<(), ConfigBuilderError> {
        let reject = |problem: String| Err(ConfigBuilderError::ValidationError(problem));
        if self.events_backlog == 0 || self.events_backlog > MAX_EVENTS_BACKLOG {
            return reject(format!(
                "events_backlog must be 1 to {MAX_EVENTS_BACKLOG}, is {}",
                self.events_backlog
            ));
        }
        for (name, value) in [
            ("purge_after", self.purge_after),
            ("announce_interval", self.announce_interval),
            ("rtt_probe_interval", self.rtt_probe_interval),
            ("max_rtt", self.max_rtt.unwrap_or(Duration::MAX)),
        ] {
            if value < Duration::from_millis(1) {
                return reject(format!(
                    "{name} must be at least one millisecond, is {value:?}"
                ));
            }
        }
        if !(0.0..=1.0).contains(&self.announce_jitter) {
            return reject(format!(
                "announce_jitter must be 0 to 1, is {}",
                self.announce_jitter
            ));
        }
        Ok(())
    }
}

/// The upper limit of `events_backlog`. It bounds memory use, since each event holds a whole entry.
const MAX_EVENTS_BACKLOG: usize = 1 << 20;

/// Builds a [`Config`].
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
pub struct ConfigBuilder(Config, Validators, dht::Settings);

/// A list of validators that implements `Debug`.
#[derive(Clone, Default)]
#[doc(hidden)]
pub struct Validators(pub Vec<Arc<dyn TicketValidator>>);

impl fmt::Debug for Validators {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} validators", self.0.len())
    }
}

impl ConfigBuilder {
    /// Sets [`Config::events_backlog`].
    #[must_use]
    pub fn with_events_backlog(mut self, value: usize) -> Self {
        self.0.events_backlog = value;
        self
    }

    /// Adds one or more peers to [`Config::bootstrap_peers`].
    #[must_use]
    pub fn with_bootstrap<V>(mut self, peers: impl IntoIterOrSingle<EndpointAddr, V>) -> Self {
        self.0.bootstrap_peers.extend(peers.iterator());
        self
    }

    /// Adds one or more tags to [`Config::tags`].
    #[must_use]
    pub fn with_tags<V>(mut self, tags: impl IntoIterOrSingle<Tag, V>) -> Self {
        self.0.tags.extend(tags.iterator());
        self
    }

    /// Sets [`Config::purge_after`].
    #[must_use]
    pub fn with_purge_after(mut self, value: Duration) -> Self {
        self.0.purge_after = value;
        self
    }

    /// Sets [`Config::max_time_drift`].
    #[must_use]
    pub fn with_max_time_drift(mut self, value: Duration) -> Self {
        self.0.max_time_drift = value;
        self
    }

    /// Sets [`Config::announce_interval`].
    #[must_use]
    pub fn with_announce_interval(mut self, value: Duration) -> Self {
        self.0.announce_interval = value;
        self
    }

    /// Sets [`Config::announce_jitter`].
    #[must_use]
    pub fn with_announce_jitter(mut self, value: f32) -> Self {
        self.0.announce_jitter = value;
        self
    }

    /// Sets [`Config::no_dht_bootstrap`].
    #[must_use]
    pub fn with_no_dht_bootstrap(mut self, value: bool) -> Self {
        self.0.no_dht_bootstrap = value;
        self
    }

    /// Disables DHT lookups and publishing.
    #[must_use]
    pub const fn no_dht_bootstrap(mut self) -> Self {
        self.0.no_dht_bootstrap = true;
        self
    }

    /// Sets a shared secret, so that only nodes that have it find each other in the DHT.
    ///
    /// By default, the network key is that secret. Without a key,
    /// anyone who knows the network's name can find its nodes there.
    ///
    /// Use the same random secret on all nodes, such as 64 hex digits. The secret hides addresses, and does not decide who is admitted.
    ///
    /// The secret, like the publishing and private DHT settings, is stored in this builder and not
    /// in the built [`Config`].
    #[must_use]
    pub fn with_dht_secret(mut self, secret: impl Into<UniqueId>) -> Self {
        self.2.secret = Some(secret.into());
        self
    }

    /// Sets whether other nodes can find this node in the DHT. Default: `true`.
    ///
    /// With `false`, the node still looks up peers, but publishes neither its id nor its address.
    #[must_use]
    pub const fn with_dht_publishing(mut self, value: bool) -> Self {
        self.2.is_silent = !value;
        self
    }

    /// Uses a private DHT instead of BitTorrent's, with any preset. `nodes` lists its bootstrap
    /// nodes as `host:port`.
    ///
    /// Intended for tests and private networks. Never pass nodes of a public DHT, because this mode
    /// also publishes and dials private and loopback addresses.
    #[must_use]
    pub fn with_private_dht<N: Into<String>>(mut self, nodes: impl IntoIterator<Item = N>) -> Self {
        let nodes = nodes.into_iter().map(|node| node.into().trim().to_owned());
        self.2.private_nodes.extend(nodes);
        self
    }

    /// Sets [`Config::rtt_probe_interval`].
    #[must_use]
    pub fn with_rtt_probe_interval(mut self, value: Duration) -> Self {
        self.0.rtt_probe_interval = value;
        self
    }

    /// Sets [`Config::max_rtt`].
    #[must_use]
    pub const fn with_max_rtt(mut self, max: Duration) -> Self {
        self.0.max_rtt = Some(max);
        self
    }

    /// Restricts discovery to peers with a ticket that `validator` accepts. With several
    /// validators, each must accept a ticket. Give all nodes the same validators, and add each
    /// node's ticket as soon as the node has started.
    ///
    /// A peer without a ticket learns only the entry of the node that it contacts. It is not added
    /// to catalogs, so its streams, consumers and members are not discovered. A peer whose ticket
    /// becomes invalid is removed from the catalogs within 5 s, but its running subscriptions, calls
    /// and group connections continue. To end those too, use `NetworkBuilder::require_ticket`.
    ///
    /// Pass this builder itself to `NetworkBuilder::with_discovery`: the [`Config`] that
    /// [`build`](ConfigBuilder::build) returns does not include the validators.
    #[must_use]
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.1.0.push(Arc::new(validator));
        self
    }

    /// Validates the settings and returns the configuration.
    pub fn build(self) -> Result<Config, ConfigBuilderError> {
        self.2
            .validate()
            .map_err(ConfigBuilderError::ValidationError)?;
        self.0.into_config()
    }
}

#[doc(hidden)]
impl ConfigBuilder {
    pub fn dht(&self, data_dir: Option<PathBuf>) -> DhtAccess {
        DhtAccess::new(self.2.clone(), data_dir)
    }

    pub fn bootstrap_peers(&self) -> &[EndpointAddr] {
        &self.0.bootstrap_peers
    }

    pub fn private_dht(&self) -> &[String] {
        &self.2.private_nodes
    }

    pub fn validators(&self) -> &[Arc<dyn TicketValidator>] {
        &self.1.0
    }
}

crate::util::builder_error!(ConfigBuilderError);

/// A [`Config`] or its builder.
#[doc(hidden)]
pub trait IntoConfig {
    /// Validates and returns the configuration.
    fn into_config(self) -> Result<Config, ConfigBuilderError>;
}

impl IntoConfig for Config {
    fn into_config(self) -> Result<Config, ConfigBuilderError> {
        self.validate()?;
        Ok(self)
    }
}

impl IntoConfig for ConfigBuilder {
    fn into_config(self) -> Result<Config, ConfigBuilderError> {
        self.build()
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn the_defaults_are_the_documented_ones() {
        let config = Config::builder().build().unwrap();
        assert_eq!(config, Config::default());
        assert_eq!(config.events_backlog, 100);
        assert_eq!(config.purge_after, Duration::from_mins(5));
        assert_eq!(config.max_time_drift, Duration::from_secs(50));
        assert_eq!(config.announce_interval, Duration::from_secs(45));
        assert!((config.announce_jitter - 0.5).abs() < f32::EPSILON);
        assert!(!config.no_dht_bootstrap);
        assert_eq!(config.rtt_probe_interval, Duration::from_secs(30));
        assert_eq!(config.max_rtt, None);
        assert_eq!(config.graceful_departure_window, Duration::from_millis(500));
    }

    #[test]
    fn bootstrap_peers_and_tags_accumulate() {
        let peer = |n: u8| SecretKey::from_bytes(&[n; 32]).public();
        let config = Config::builder()
            .with_bootstrap(peer(1))
            .with_bootstrap([peer(2), peer(3)])
            .with_tags("one")
            .with_tags(["two", "three"])
            .build()
            .unwrap();
        assert_eq!(config.bootstrap_peers_ids(), [peer(1), peer(2), peer(3)]);
        assert_eq!(config.tags, ["one", "two", "three"].map(Tag::from));
    }

    #[test]
    fn invalid_settings_are_rejected_by_name() {
        let zero = Duration::ZERO;
        for (builder, name) in [
            (Config::builder().with_events_backlog(0), "events_backlog"),
            (
                Config::builder().with_events_backlog(usize::MAX),
                "events_backlog",
            ),
            (Config::builder().with_purge_after(zero), "purge_after"),
            (
                Config::builder().with_announce_interval(zero),
                "announce_interval",
            ),
            (
                Config::builder().with_rtt_probe_interval(zero),
                "rtt_probe_interval",
            ),
            (Config::builder().with_max_rtt(zero), "max_rtt"),
            (
                Config::builder().with_announce_jitter(1.1),
                "announce_jitter",
            ),
            (
                Config::builder().with_announce_jitter(-0.1),
                "announce_jitter",
            ),
            (
                Config::builder().with_announce_jitter(f32::NAN),
                "announce_jitter",
            ),
        ] {
            let problem = builder.build().unwrap_err().to_string();
            assert!(problem.starts_with(name), "{problem}");
        }
        for node in ["", "10.0.0.1", ":6881", "dht.example.org:http"] {
            let built = Config::builder().with_private_dht([node]).build();
            let problem = built.unwrap_err().to_string();
            assert!(problem.contains(&format!("`{node}`")), "{problem}");
        }
        let nodes = [" 10.0.0.1:6881\r\n", "dht.example.org:6881", "[::1]:1"];
        assert!(Config::builder().with_private_dht(nodes).build().is_ok());
    }

    #[test]
    fn encoding_round_trips() {
        let config = Config::builder()
            .with_tags("x")
            .no_dht_bootstrap()
            .build()
            .unwrap();
        let text = serde_json::to_string(&config).unwrap();
        assert_eq!(serde_json::from_str::<Config>(&text).unwrap(), config);
    }
}
