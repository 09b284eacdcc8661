//! The deployment's functions, and [`Untyped`], the configuration that identifies it.

use {
    crate::{Config, DatumType, Error, Role},
    core::time::Duration,
    mosaik::{
        Network, SecretKey,
        deployments::{Configuration, Deployment, DeploymentId, Successor},
        functions::Preference,
        tickets::Expiration,
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
    zipnet_core::{Aggregate, ClientKeys, Envelope, Event, Freeze, Grant, Head, Params, Refusal},
};

/// How often a server repeats its status to each follower.
pub(crate) const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of a call to a server, and of each item of a feed.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(4);

mosaik::declare::deployment! {
    pub(crate) Service for Untyped, "zipnet", schema: 1;
    /// Starts a ratchet with one server.
    function register = ClientKeys -> Result<Grant, Refusal>,
        users: |it| it.config.access(Role::Client),
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT;
    /// Streams records, headers and the caller's receipts, from a round on.
    function rounds = Option<u64> -> Result<Event, Refusal>,
        users: |it| it.config.access(Role::Client),
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT, idempotent: true, prefer: Preference::RoundRobin;
    /// Hands an envelope to an aggregator.
    function submit = Envelope -> Result<(), Refusal>,
        users: |it| it.config.access(Role::Client),
        operators: |it| it.config.access(Role::Aggregator),
        idempotent: true;
    /// Streams records, from a round on.
    function records = Option<u64> -> Result<Event, Refusal>,
        users: |it| it.config.access(Role::Reader),
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT, idempotent: true, prefer: Preference::RoundRobin;
    /// Streams headers.
    function headers = Option<u64> -> Result<Event, Refusal>,
        users: |it| it.config.access(Role::Aggregator),
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT, idempotent: true, prefer: Preference::RoundRobin;
    /// Commits an aggregate.
    function fold = Aggregate -> Result<(), Refusal>,
        users: |it| it.config.access(Role::Aggregator),
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT, idempotent: true, prefer: Preference::RoundRobin;
    /// Anybody may call this, because orders carry the operator's signature.
    function manage = Order -> Result<Standing, Refusal>,
        operators: |it| it.config.access(Role::Server),
        timeout: TIMEOUT;
}

/// A request of the operator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Order {
    Inspect,
    Freeze(Freeze),
    Remember(Successor),
}

/// A server's state after an [`Order`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Standing {
    pub(crate) head: Head,
    pub(crate) successors: Vec<Successor>,
}

/// A deployment whose message type is known only at run time. Its messages are plain bytes.
///
/// Each method does the same as its namesake of [`Zipnet`](crate::Zipnet).
#[derive(Clone, Debug, Configuration)]
pub struct Untyped {
    #[flatten(1)]
    pub(crate) config: Config,
    #[flatten(2)]
    pub(crate) datum: DatumType,
}

impl Untyped {
    /// Combines the two parts of a deployment's identity.
    pub const fn new(config: Config, datum: DatumType) -> Self {
        Self { config, datum }
    }

    /// Returns the configuration.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Returns the type of the messages.
    pub const fn datum(&self) -> DatumType {
        self.datum
    }

    /// Computes the deployment's id, without any I/O.
    pub fn deployment_id(&self) -> DeploymentId {
        Service::deployment_id(self)
    }

    /// Returns an error that names the first invalid setting.
    pub fn validate(&self) -> Result<(), Error> {
        self.params().map(drop)
    }

    pub(crate) fn params(&self) -> Result<Arc<Params>, Error> {
        if self.config.datum_in_file.is_some_and(|it| it != self.datum) {
            let why =
                "the program's type does not match the file's `message_type` and `message_size`";
            return Err(Error::File(why.into()));
        }
        let settings = &self.config.settings;
        let window = settings.window;
        let params = Params {
            deployment: *self.deployment_id().as_bytes(),
            datum_bytes: self.datum.message_size,
            min_participants: window.min_participants,
            max_participants: window.max_participants,
            round_period: window.round_period,
            fold_deadline: window.fold_deadline,
            round_deadline: window.round_deadline,
            servers: settings.servers.to_vec(),
            committee_size: settings.committee_size,
            min_servers: settings.min_servers.unwrap_or(settings.committee_size),
            retention: settings.retention,
            operator: self.config.instance.operator(),
        };
        params.validate()?;
        Ok(Arc::new(params))
    }

    /// Publishes this node's proof that it holds one of the keys pinned for `role`.
    pub(crate) fn prove(
        &self,
        network: &Network,
        role: Role,
        key: Option<&SecretKey>,
    ) -> Result<(), Error> {
        let pinned = self.config.keys(role);
        if !pinned.is_empty() {
            let key = key.filter(|key| pinned.contains(key.public().as_bytes()));
            let key = key.ok_or(Error::NotPinned(role))?;
            let ticket = role.ticket(key, &network.local().id(), Expiration::Never);
            network.discovery().add_ticket(ticket);
        }
        Ok(())
    }
}
