//! [`NetworkBuilder`]: everything that can be set before a network starts.

use {
    super::{
        admission::{Admission, Choices},
        cluster,
        credentials::CredentialsFile,
        environment::{self, Deferred},
        error::Error,
        exposure,
        handle::Network,
        identity, relay,
        store::DamagedData,
        subsystems::Subsystems,
        ticket_file::TicketFile,
    },
    iroh::{RelayMode, SecretKey},
    mosaik_groups::{NodeStore, Warden},
    mosaik_messaging::{functions, streams},
    mosaik_peers::{
        credentials::Required,
        discovery::{self, Location, Reach, Seed, Validators},
        tickets::{Ticket, TicketValidator},
        transport::{Audience, Preset},
        util::{
            NetworkId, PeerId, impl_debug,
            paths::{anchored, is_content, shown_path},
        },
    },
    mosaik_primitives::Limits,
    rustls_pki_types::CertificateDer,
    std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, sync::Arc},
};

/// The settings with which a network runs.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NetworkConfig {
    /// The network to join.
    pub network_id: NetworkId,
    /// Where the node binds and looks for peers.
    pub preset: Preset,
    /// The preset by which discovery looks for peers. A derived network uses a narrower one.
    pub(super) discovery_preset: Preset,
    /// Which relays to use. With `None`, the preset decides.
    pub relay_mode: Option<RelayMode>,
    /// The token for custom relays. With `None`, it is derived from the network id.
    pub relay_token: Option<String>,
    /// Root certificates for verifying relays, in addition to the public roots.
    pub relay_roots: Vec<CertificateDer<'static>>,
    /// The addresses to bind. If there are none, the preset decides.
    pub addresses: BTreeSet<SocketAddr>,
    pub(super) port: Option<u16>,
    pub(super) external: BTreeSet<SocketAddr>,
    pub(super) seeds: Vec<Seed>,
    /// The node's identity.
    pub secret_key: SecretKey,
    /// Discovery's configuration.
    pub discovery: discovery::ConfigBuilder,
    /// The streams' configuration.
    pub streams: streams::ConfigBuilder,
    /// The functions' configuration.
    pub functions: functions::ConfigBuilder,
    /// The groups' configuration.
    pub groups: mosaik_groups::ConfigBuilder,
    /// The directory for data that the node keeps across restarts.
    pub data_dir: Option<PathBuf>,
    /// What to do if the store in the data directory is damaged.
    pub damaged_data: DamagedData,
    /// Bounds on the resources that peers can make this node use.
    pub limits: Limits,
    pub(super) admission: Admission,
    /// The validators that every peer must satisfy.
    pub(super) validators: Validators,
    /// The validators of which a peer must satisfy one to inspect this node.
    pub(super) inspectors: Validators,
    pub(super) keepers: cluster::Settings,
    pub(super) name: String,
    /// The tickets in the node's first entry.
    pub(super) tickets: Vec<Ticket>,
    pub(super) ticket_files: Vec<TicketFile>,
    pub(super) credentials: Option<Arc<CredentialsFile>>,
    /// Whether `secret_key` was generated at this start, and is stored nowhere.
    pub(super) is_key_ephemeral: bool,
    /// Set for the network of a zone.
    pub(super) guard: Option<Guard>,
    /// The address at which metrics are served over HTTP.
    #[cfg(feature = "prometheus")]
    pub prometheus_addr: Option<SocketAddr>,
}

impl NetworkConfig {
    pub(super) fn reach(&self) -> Reach {
        let audience = match self.admission.audience {
            // A derived network can add a rule to the admission that it inherits.
            Audience::Everybody if !self.validators.0.is_empty() && self.credentials.is_none() => {
                Audience::TicketHolders
            }
            audience => audience,
        };
        Reach {
            preset: self.discovery_preset,
            audience,
        }
    }
}

/// What protects the groups of a zone from the host.
#[derive(Clone)]
#[doc(hidden)]
pub struct Guard {
    pub warden: Arc<dyn Warden>,
    /// The zone's store. A zone has no data directory, because that would hold the node's key and a
    /// control socket.
    pub store: Option<NodeStore>,
}

impl_debug! { Guard { .. } }

/// Fixes the file against later changes of the working directory. A secret that was given as a path
/// must stay recognizable, or an error would show it.
fn anchor_secret_file(path: PathBuf) -> PathBuf {
    if is_content(&path) {
        path
    } else {
        anchored(path)
    }
}

/// Builds a [`Network`]. Only the network id is required.
#[derive(Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct NetworkBuilder {
    network_id: Option<NetworkId>,
    preset: Option<Preset>,
    relay_mode: Option<RelayMode>,
    relay_token: Option<String>,
    relay_certificates: Option<Vec<u8>>,
    addresses: BTreeSet<SocketAddr>,
    port: Option<u16>,
    external: BTreeSet<SocketAddr>,
    seeds: Vec<Seed>,
    from_env: Deferred,
    admission: Choices,
    credentials: Option<PathBuf>,
    secret_key: Option<SecretKey>,
    discovery: discovery::ConfigBuilder,
    streams: streams::ConfigBuilder,
    functions: functions::ConfigBuilder,
    groups: mosaik_groups::ConfigBuilder,
    data_dir: Option<PathBuf>,
    damaged_data: DamagedData,
    limits: Limits,
    validators: Validators,
    inspectors: Validators,
    keepers: cluster::Settings,
    name: Option<String>,
    location: Option<Location>,
    tickets: Vec<Ticket>,
    #[cfg(feature = "prometheus")]
    prometheus_addr: Option<SocketAddr>,
}

impl NetworkBuilder {
    /// Returns a builder with the settings in these environment variables, so that one image runs
    /// anywhere. Empty variables count as unset. Later calls override a value, or add to a list.
    ///
    /// | variable | value |
    /// |---|---|
    /// | `MOSAIK_PEERS` | [seeds](Self::with_seed), separated by commas |
    /// | `MOSAIK_PORT` | the [UDP port](Self::with_port) |
    /// | `MOSAIK_EXTERNAL_ADDRESS` | [external addresses](Self::with_external_address), separated by commas |
    /// | `MOSAIK_DATA_DIR` | the [data directory](Self::with_data_dir) |
    /// | `MOSAIK_LOCATION` | the [location](Self::with_location) |
    /// | `MOSAIK_ROLE` | the [role](Self::with_role) |
    /// | `MOSAIK_CLUSTER` | the [cluster](Self::with_cluster) |
    /// | `MOSAIK_IDENTITY`, `MOSAIK_IDENTITY_FILE` | a secret as `mosaik id --create` writes it, unless the data directory has one |
    /// | `MOSAIK_CREDENTIALS_FILE` | the [credentials](Self::with_credentials_file); an empty value is an error |
    /// | `MOSAIK_TICKET_FILE` | files with a JWT each, separated as in `PATH`, which are reloaded when they change |
    ///
    /// Every builder also reads the [variables for a network key](Self::with_network_key). No other
    /// constructor reads those in the table, and derived networks do not inherit them. Do not call
    /// this in a confidential guest, whose host sets some of them.
    ///
    /// If the tool's `MOSAIK_REQUIRE_NETWORK_TICKET` is set, the node starts only with
    /// [`require_ticket`](Self::require_ticket), so that it is not open by mistake. A server does
    /// not start if `MOSAIK_BACKUP_TO` or another variable for backups is set, because only the
    /// tool and a `mosaik_cli::Program` make scheduled backups.
    pub fn from_env(network_id: impl Into<NetworkId>) -> Result<Self, Error> {
        let mut builder = Self {
            seeds: environment::seeds()?,
            port: environment::port()?,
            location: environment::location()?,
            external: environment::external_addresses()?.into_iter().collect(),
            data_dir: environment::path(environment::DATA_DIR).map(anchored),
            from_env: Deferred::read()?,
            credentials: environment::credentials_file()?.map(anchor_secret_file),
            ..Self::default()
        };
        builder.keepers.role = environment::role()?;
        builder.keepers.cluster = environment::cluster()?;
        Ok(builder.with_network_id(network_id))
    }

    /// Sets the network to join. Required.
    pub fn with_network_id<VALUE: Into<NetworkId>>(mut self, value: VALUE) -> Self {
        self.network_id = Some(value.into());
        self
    }

    /// Sets where the node binds and looks for peers. The [default](Preset) depends on whom the
    /// node admits.
    pub const fn with_preset(mut self, value: Preset) -> Self {
        self.preset = Some(value);
        self
    }

    /// Admits the nodes that have the same key, on any machine, and no others. Ticket rules apply
    /// in addition.
    ///
    /// `mosaik key create` makes a key. A key has at least 32 characters, without spaces. With
    /// several keys, up to eight, any match admits a peer. The key is part of no id and of no
    /// stored data, so it can be changed.
    ///
    /// Default: the key in `MOSAIK_NETWORK_KEY` and the file in `MOSAIK_NETWORK_KEY_FILE`. These
    /// variables and `MOSAIK_OPEN` are ignored once the program has set a key or called
    /// [`open`](Self::open).
    ///
    /// Without a key, credentials, a ticket rule or `open`, the node admits only this user's
    /// processes on this machine. Starting then fails with [`Error::Exposed`] if another setting
    /// leads to other machines.
    pub fn with_network_key(mut self, key: impl Into<String>) -> Self {
        self.admission.keys.push(key.into());
        self
    }

    /// Like [`with_network_key`](Self::with_network_key), with a file that has a key on each line.
    ///
    /// The file is read again every two seconds. To rotate a key, add the new one to the files of
    /// all nodes, and then remove the old one. Peers that hold only a removed key are disconnected.
    ///
    /// Starting fails with [`Error::NetworkKey`] if everybody may read the file, unless it is on a
    /// read-only mount.
    pub fn with_network_key_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.admission.files.push(anchor_secret_file(path.into()));
        self
    }

    /// Admits everybody who knows the network's name, as `MOSAIK_OPEN=1` does. With the default
    /// preset, that includes the internet. A key or a ticket rule that the program sets still
    /// applies.
    pub const fn open(mut self) -> Self {
        self.admission.is_open = true;
        self
    }

    /// Admits the same nodes as the parent of a derived network, whatever the environment says.
    pub(super) fn inheriting(mut self, admission: Admission) -> Self {
        self.admission.inherited = Some(admission);
        self
    }

    /// Returns whom the node would admit with its current settings and environment. Credentials
    /// count even if they only report, because no file is read yet.
    pub fn audience(&self) -> Result<Audience, Error> {
        let has_rule = self.is_gated() || self.credentials.is_some();
        self.admission.audience(has_rule)
    }

    fn is_gated(&self) -> bool {
        !self.validators.0.is_empty() || !self.discovery.validators().is_empty()
    }

    /// Sets which relays to use. Default: the preset's.
    ///
    /// Peers without a direct path reach this node through its nearest working relay. This node
    /// looks for peers at all of its relays, so it needs only a peer's id to reach a peer that
    /// uses the same relays.
    pub fn with_relay_mode(mut self, value: RelayMode) -> Self {
        self.relay_mode = Some(value);
        self
    }

    /// Sets the token, such as a ticket, for the relays in
    /// [`with_relay_mode`](Self::with_relay_mode).
    ///
    /// The default token identifies the network without revealing its name. Public relays receive
    /// no token. Use [`Network::set_relay_token`] to replace it at run time.
    pub fn with_relay_token<VALUE: Into<String>>(mut self, value: VALUE) -> Self {
        self.relay_token = Some(value.into());
        self
    }

    /// Sets PEM root certificates for verifying relays, in addition to the public roots.
    pub fn with_relay_certificates<VALUE: Into<Vec<u8>>>(mut self, value: VALUE) -> Self {
        self.relay_certificates = Some(value.into());
        self
    }

    /// Binds only these addresses. Default: the preset's addresses, with a free port.
    pub fn with_addresses<VALUE: Into<BTreeSet<SocketAddr>>>(mut self, value: VALUE) -> Self {
        self.addresses = value.into();
        self
    }

    /// Binds this UDP port on the preset's addresses, and fails if it is taken. Has no effect
    /// together with [`with_addresses`](Self::with_addresses). Default: derived from the node's
    /// key, or any free port.
    pub const fn with_port(mut self, port: u16) -> Self {
        self.port = Some(port);
        self
    }

    /// Announces a further address that leads to this node, such as a container's published port.
    pub fn with_external_address(mut self, address: SocketAddr) -> Self {
        self.external.insert(address);
        self
    }

    /// Adds a seed through which to join, such as `"shop.internal:4433".parse()?`.
    ///
    /// The node contacts all addresses of the name, which may include its own, and resolves the
    /// name again while it runs. A name that does not resolve is logged as a warning.
    pub fn with_seed(mut self, seed: Seed) -> Self {
        self.seeds.push(seed);
        self
    }

    /// The node's identity. Default: the one kept in the data directory, or a new random key.
    pub fn with_secret_key<VALUE: Into<SecretKey>>(mut self, value: VALUE) -> Self {
        self.secret_key = Some(value.into());
        self
    }

    /// Admits only peers with a ticket that `validator` accepts, to everything on this node:
    /// discovery, streams, functions, groups and collections. This applies whichever side connects,
    /// and in addition to the requirements of a single producer, handler or group. With several
    /// validators, each must accept a ticket.
    ///
    /// Within 5 s after a peer's ticket expires, is revoked or is removed, the node drops the peer
    /// from its catalog and closes its connections with it. That ends their subscriptions, running
    /// calls and replication. The peer is admitted again once it publishes a valid ticket. A peer
    /// is also refused if its entry cannot be fetched, or if the validator panics or stalls.
    ///
    /// Each node enforces its own requirement, so give all nodes the same validators, and give each
    /// node its ticket, [at startup](Self::with_ticket) or soon after. A peer
    /// without a ticket can still read the entry of a node that it contacts, because two nodes
    /// exchange their entries to validate each other.
    ///
    /// If this node's own ticket expires or is revoked, its groups and collections refuse commands
    /// and strong reads with `NotAllowed`. The other members count it as a missing voter.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.validators.0.push(Arc::new(validator));
        self
    }

    /// Sets the name under which [reports](crate::inspect) show this node. It need not be unique,
    /// and is not published in discovery. Default: the file name of the program.
    pub fn with_name(mut self, name: &str) -> Self {
        self.name = Some(name.to_owned());
        self
    }

    /// Gives the node a role in all of its groups and collections. Derived
    /// networks do not inherit it. Default: none, so that every writer votes.
    pub const fn with_role(mut self, role: cluster::Role) -> Self {
        self.keepers.role = Some(role);
        self
    }

    /// Uses only the servers of this cluster. A blank server joins the cluster or waits, and never
    /// founds one.
    ///
    /// Default: the first cluster that answers, until the node closes. This guards against
    /// accidents. Only a [rule for keepers](Self::require_keeper_ticket) guards against a node that
    /// lies.
    pub const fn with_cluster(mut self, cluster: cluster::ClusterId) -> Self {
        self.keepers.cluster = Some(cluster);
        self
    }

    /// Lets a blank server found a cluster, although this machine knows of another one in the
    /// network. It overrides no [pin](Self::with_cluster). The node does not start if its data
    /// directory has data, so this cannot stay in a configuration.
    pub const fn new_cluster(mut self) -> Self {
        self.keepers.is_new_cluster = true;
        self
    }

    /// Lets a node with [`Role::Server`](cluster::Role::Server) start without a network key or a
    /// [rule for keepers](Self::require_keeper_ticket), although other machines can reach it. Any
    /// node of the network can then gain a vote. A rule that is set still applies.
    pub const fn allow_any_server(mut self) -> Self {
        self.keepers.allows_any_server = true;
        self
    }

    /// Sets how long a [server](cluster::Role::Server) must be missing before a spare replaces it:
    /// at least 1 s, and 60 s by default. While a new server without data is present, the wait is
    /// at most 10 s. Give all servers the same time.
    pub const fn with_replace_after(mut self, time: core::time::Duration) -> Self {
        self.keepers.replace_after = Some(time);
        self
    }

    /// Accepts as keepers only nodes with a ticket that `validator` accepts. The rule is part of no
    /// id.
    ///
    /// Servers learn the keys of the collections that they keep. Clients and keepers therefore need
    /// this rule or [`with_keeper_ids`](Self::with_keeper_ids) if the network requires tickets, and
    /// for collections that have a secret or validators.
    pub fn require_keeper_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.keepers.validators.0.push(Arc::new(validator));
        self
    }

    /// Accepts as keepers only these nodes. They must also meet any
    /// [ticket rule](Self::require_keeper_ticket).
    pub fn with_keeper_ids(mut self, ids: impl IntoIterator<Item = PeerId>) -> Self {
        self.keepers.pinned.get_or_insert_default().extend(ids);
        self
    }

    /// Lets peers with a ticket that `validator` accepts read this node's [report](crate::inspect).
    /// With several validators, one of them must accept a ticket. Default: no peer may.
    ///
    /// A report shows the names of the node's collections, and anyone in the network who knows a
    /// collection's name can open it unless the collection requires tickets.
    pub fn allow_inspection(mut self, validator: impl TicketValidator) -> Self {
        self.inspectors.0.push(Arc::new(validator));
        self
    }

    /// Publishes `ticket` from the start, so that no peer sees this node without it. A ticket is
    /// issued to a peer id, so set the node's [key](Self::with_secret_key) too.
    ///
    /// [`Discovery::add_ticket`](discovery::Discovery::add_ticket) adds one to a running node.
    pub fn with_ticket(mut self, ticket: Ticket) -> Self {
        self.tickets.push(ticket);
        self
    }

    /// Publishes the JSON Web Token in a file, and the new one whenever the file changes.
    pub fn with_ticket_file(mut self, path: impl Into<PathBuf>) -> std::io::Result<Self> {
        let path = path.into();
        let file = TicketFile::read(&path)
            .map_err(|why| std::io::Error::other(format!("{}: {why}", shown_path(&path))))?;
        self.from_env.tickets.push(file);
        Ok(self)
    }

    /// Secures the node with a file of [credentials](mosaik_peers::credentials), which is reloaded when it
    /// changes.
    ///
    /// The node then admits only peers with credentials from the same root, accepts only servers as
    /// keepers, and lets admins inspect it. Its [role](Self::with_role) defaults to a client's.
    /// Other rules apply in addition, and no id changes. Derived networks do not inherit the file.
    ///
    /// Starting fails with [`Error::Credentials`] if the file is damaged or has expired.
    pub fn with_credentials_file(mut self, path: impl Into<PathBuf>) -> Self {
        self.credentials = Some(anchor_secret_file(path.into()));
        self
    }

    fn open_credentials(&mut self) -> Result<Option<Arc<CredentialsFile>>, Error> {
        let Some((path, network)) = self.credentials.take().zip(self.network_id) else {
            return Ok(None);
        };
        let file = CredentialsFile::open(
            path,
            network,
            *self.keepers.role.get_or_insert(cluster::Role::Client),
        )?;
        self.keepers.access = Some(Arc::clone(&file.access));
        Ok(Some(Arc::new(file)))
    }

    /// States where the node runs, so that [callers](functions::Preference::Nearest) and
    /// [consumers](streams::consumer::Builder::prefer_nearest) can prefer nearby peers. Derived
    /// networks inherit the location.
    pub fn with_location(mut self, location: Location) -> Self {
        self.location = Some(location);
        self
    }

    /// Discovery's configuration.
    pub fn with_discovery(mut self, value: discovery::ConfigBuilder) -> Self {
        self.discovery = value;
        self
    }

    /// The streams' configuration.
    pub fn with_streams(mut self, value: streams::ConfigBuilder) -> Self {
        self.streams = value;
        self
    }

    /// The functions' configuration.
    pub const fn with_functions(mut self, value: functions::ConfigBuilder) -> Self {
        self.functions = value;
        self
    }

    /// The groups' configuration.
    pub fn with_groups(mut self, value: mosaik_groups::ConfigBuilder) -> Self {
        self.groups = value;
        self
    }

    /// A directory for the data that the node keeps across restarts: the logs of its groups and,
    /// unless a secret key is set, its identity. The directory is created if it does not exist.
    /// Only one process at a time can use it.
    ///
    /// On Unix, the directory also holds the control socket through which `mosaik group` shows,
    /// backs up and recovers the node's groups. Only the owning user and root can connect to it.
    ///
    /// This makes groups durable: a member writes to disk before it acknowledges, and a restarted
    /// node continues as the same member. Damaged data is never used and never reset, see
    /// [`with_damaged_data`](Self::with_damaged_data). Default: no directory, everything is kept in
    /// memory.
    pub fn with_data_dir<VALUE: Into<PathBuf>>(mut self, value: VALUE) -> Self {
        self.data_dir = Some(anchored(value));
        self
    }

    /// What to do if the store in the data directory is damaged. Default: [`DamagedData::Refuse`],
    /// the network does not start and the data is left unchanged.
    pub const fn with_damaged_data(mut self, value: DamagedData) -> Self {
        self.damaged_data = value;
        self
    }

    /// Bounds on the resources that peers can make this node use. Default: [`Limits::DEFAULT`].
    pub fn with_limits(mut self, value: Limits) -> Self {
        self.limits = value;
        self
    }

    /// Serves the metrics of this process over HTTP in Prometheus' text format, at `GET /metrics`.
    ///
    /// All networks of a process share its metrics. Each network with this setting serves all of
    /// them, at its own address, until it is closed. Metrics without a `network` label are labelled
    /// with the first network that used this setting. Starting fails with [`Error::Prometheus`] if
    /// the address cannot be bound, or if the program has installed another metrics recorder.
    #[cfg(feature = "prometheus")]
    pub fn with_prometheus_addr<VALUE: Into<Option<SocketAddr>>>(mut self, value: VALUE) -> Self {
        self.prometheus_addr = value.into();
        self
    }

    /// Prefers the servers whose [locations](Self::with_location) are nearest to this one as
    /// leaders of the busy groups and the program's own groups, while they are fit to lead. Give
    /// all servers the same location. By default, those leaders spread over all servers.
    pub fn with_leader_location(mut self, location: Location) -> Self {
        self.keepers.leader_location = Some(location);
        self
    }

    /// Fails if a setting leads to other machines, but the program has not said which peers to
    /// admit from there.
    fn check_exposure(&self, preset: Preset, audience: Audience) -> Result<(), Error> {
        let relays = self.relay_mode.as_ref();
        let inbound_setting =
            exposure::inbound_setting(preset, relays, &self.addresses, &self.external);
        let is_exposed = inbound_setting.is_some();
        if audience == Audience::ThisUser
            && let Some(setting) = inbound_setting
                .or_else(|| exposure::outbound_setting(preset, &self.seeds, &self.discovery))
        {
            return Err(Error::Exposed(setting));
        }
        let admits_without_key = is_exposed && audience != Audience::KeyHolders;
        Ok(self.keepers.validate_repairs(admits_without_key)?)
    }

    pub(super) fn config(mut self) -> Result<NetworkConfig, Error> {
        self.limits.validate()?;
        let credentials = self.open_credentials()?;
        let is_gated = self.is_gated();
        let is_secured = credentials
            .as_ref()
            .is_some_and(|file| file.access.enforces());
        if let Some(file) = credentials.as_ref().filter(|_| is_secured)
            && self.admission.audience(is_gated)? == Audience::ThisUser
        {
            // Nothing but the credentials keeps strangers out.
            file.access.keep_enforcing();
        }
        let admission = core::mem::take(&mut self.admission).resolve(is_gated || is_secured)?;
        self.keepers.validate(self.data_dir.is_some(), is_gated)?;
        self.from_env
            .check_requirement(!self.validators.0.is_empty())?;
        self.from_env.check_backups(self.keepers.role)?;
        if let Some(file) = &credentials {
            self.validators
                .0
                .insert(0, file.access.validator(Required::Member));
            self.inspectors
                .0
                .push(file.access.validator(Required::Operator));
        }
        self.from_env.check_data_dir(self.data_dir.as_deref())?;
        if self.secret_key.is_none() {
            self.secret_key = self.from_env.identity(self.data_dir.as_deref())?;
        }
        self.tickets
            .extend(self.from_env.tickets.iter().map(TicketFile::ticket));
        self.tickets
            .extend(self.location.take().map(Location::into_ticket));
        let network_id = self.network_id.ok_or(Error::MissingNetworkId)?;
        let audience = admission.audience;
        let preset = self
            .preset
            .map_or_else(|| Preset::default_for(audience), Ok)?;
        self.check_exposure(preset, audience)?;
        Ok(NetworkConfig {
            network_id,
            preset,
            discovery_preset: preset,
            relay_mode: self.relay_mode,
            relay_token: self
                .relay_token
                .map(|token| relay::token(&token))
                .transpose()?,
            relay_roots: match self.relay_certificates {
                Some(pem) => relay::certificates(&pem)?,
                None => Vec::new(),
            },
            addresses: self.addresses,
            port: self.port,
            external: self.external,
            seeds: self.seeds,
            ticket_files: self.from_env.tickets,
            credentials,
            is_key_ephemeral: self.secret_key.is_none() && self.data_dir.is_none(),
            guard: None,
            secret_key: match (self.secret_key, &self.data_dir) {
                (Some(key), _) => key,
                (None, Some(directory)) => identity::load(directory).map_err(Error::DataDir)?,
                (None, None) => SecretKey::generate(),
            },
            discovery: self.discovery,
            streams: self.streams,
            functions: self.functions,
            groups: self.groups,
            data_dir: self.data_dir,
            damaged_data: self.damaged_data,
            limits: self.limits,
            admission,
            validators: self.validators,
            keepers: self.keepers,
            inspectors: self.inspectors,
            name: self.name.unwrap_or_else(Subsystems::default_name),
            tickets: self.tickets,
            #[cfg(feature = "prometheus")]
            prometheus_addr: self.prometheus_addr,
        })
    }

    /// Starts the network.
    ///
    /// Returns when the socket is bound and the protocols are served. It waits for nothing outside
    /// the process: no relay, no DNS, no peer.
    ///
    /// # Cancel safety
    /// A cancelled call stops what it has started, in the background.
    #[mosaik_macros::precompiled]
    pub async fn build(self) -> Result<Network, Error> {
        environment::check_runtime_dir()?;
        // Boxed to keep the caller's future small.
        Box::pin(Network::start(self.config()?)).await
    }
}

#[doc(hidden)]
impl NetworkBuilder {
    /// Implements `--open`. Unlike with [`open`](Self::open), a key in the environment still
    /// applies.
    pub const fn open_by_option(mut self) -> Self {
        self.admission.is_open_by_option = true;
        self
    }

    /// Implements `mosaik server --backup-to`.
    pub fn with_offsite(
        mut self,
        offsite: tokio::sync::watch::Receiver<cluster::offsite::Offsite>,
    ) -> Self {
        self.keepers.offsite = Some(offsite);
        self
    }

    /// Lets a keeper form its cluster at once, on a network whose name no other process can know
    /// yet.
    pub const fn first_of_its_network(mut self) -> Self {
        self.keepers.is_first = true;
        self
    }
}
