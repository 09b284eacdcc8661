//! [`DerivedBuilder`]: configures and starts a derived network.

use {
    super::{
        credentials,
        introduction::{self, Prover},
        secret::{Key, Secret},
    },
    crate::{
        DamagedData, Error, Network, NetworkBuilder, NetworkConfig, admission::Admission,
        builder::Guard, relay,
    },
    futures::FutureExt,
    iroh::{RelayMode, SecretKey},
    mosaik_messaging::functions::Functions,
    mosaik_peers::{
        discovery::Validators,
        peer::Location,
        tickets::TicketValidator,
        transport::{Audience, Preset},
        util::{NetworkId, PeerId, impl_debug, inspection::report::Subject},
    },
    mosaik_primitives::{Limits, UniqueId},
    parking_lot::Mutex,
    rustls_pki_types::CertificateDer,
    std::{collections::BTreeSet, net::SocketAddr, path::PathBuf, sync::Arc},
};

/// Why a network could not be derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DeriveError {
    /// The secret is empty, or consists of whitespace.
    #[error("the secret is empty")]
    EmptySecret,
    /// The secret is a text that a node could guess.
    #[error("the secret has fewer than 32 characters; make one with `mosaik key create`")]
    ShortSecret,
    /// The secret key, or the data directory that holds it, is the parent's.
    #[error("it needs its own secret key and data directory, and was given the parent's")]
    KeyOfParent,
    /// A network with this label is already running on the parent node.
    #[error("this node is already a member; close the first network with this label")]
    AlreadyDerived,
    /// The parent was closed before the network was built.
    #[error("the parent network is closed")]
    ParentClosed,
    /// Credentials or tickets restrict the parent or the introductions, and nothing would restrict
    /// the derived network.
    #[error(
        "it does not inherit credentials or ticket rules; give it a secret (`with_secret`), or admit every node that \
         knows its label (`open`)"
    )]
    Unprotected,
}

/// The settings that a network passes on to those derived from it.
pub(crate) struct Inherited {
    pub(crate) preset: Preset,
    relay_mode: Option<RelayMode>,
    relay_token: Mutex<String>,
    relay_roots: Vec<CertificateDer<'static>>,
    addresses: BTreeSet<SocketAddr>,
    limits: Limits,
    admission: Admission,
    /// Whether credentials or ticket rules decide who is admitted.
    has_rule: bool,
    name: String,
    network: Subject,
    is_key_ephemeral: bool,
}

impl Inherited {
    pub(crate) fn of(config: &NetworkConfig) -> Self {
        let with_free_port = |mut address: SocketAddr| {
            address.set_port(0);
            address
        };
        Self {
            preset: config.preset,
            relay_mode: config.relay_mode.clone(),
            // This includes the default token, because a relay may admit only the parent's id.
            relay_token: Mutex::new(relay::token_of(config)),
            relay_roots: config.relay_roots.clone(),
            addresses: config
                .addresses
                .iter()
                .copied()
                .map(with_free_port)
                .collect(),
            limits: config.limits.clone(),
            admission: config.admission.clone(),
            has_rule: !config.validators.0.is_empty() || !config.discovery.validators().is_empty(),
            name: config.name.clone(),
            network: Subject::of(config.network_id),
            is_key_ephemeral: config.is_key_ephemeral,
        }
    }

    pub(crate) fn set_relay_token(&self, token: String) {
        *self.relay_token.lock() = token;
    }
}

impl_debug! { Inherited { .. } }

impl Network {
    /// Returns a builder for a private network whose members find each other through this one.
    ///
    /// All nodes of this network that derive the same `label` become members. The result is an
    /// ordinary [`Network`] with its own key, socket and catalog, so nothing that is opened on it
    /// shows on the parent. It inherits the preset, the relays with their current token and
    /// certificates, the limits and the network keys.
    ///
    /// The label protects nothing, so only a [secret](DerivedBuilder::with_secret) keeps out other
    /// nodes of the parent. If the parent has credentials or a ticket rule, building fails without
    /// a secret or [`open`](DerivedBuilder::open). The parent's grants also cover the derived
    /// network's streams and functions.
    ///
    /// The two networks are closed separately. If the parent closes first, the derived network
    /// keeps running, but this node no longer looks for members or gives out its address.
    ///
    /// ```no_run
    /// # async fn example(secret: [u8; 32]) -> Result<(), mosaik::network::Error> {
    /// let network = mosaik::Network::new("exchange").await?;
    /// let inner = network.derive("matching").with_secret(secret).build().await?;
    /// let orders = inner.streams().produce::<u64>();
    /// # Ok(())
    /// # }
    /// ```
    pub fn derive(&self, label: impl Into<UniqueId>) -> DerivedBuilder {
        let (label, inherited) = (label.into(), self.inherited());
        let name = format!(
            "{}/{}",
            inherited.network.label(),
            Subject::of(label).label()
        );
        let id = self.network_id().derive("mosaik.derived").derive(label);
        let mut network = Self::builder(id.named(&name))
            .with_name(&inherited.name)
            .with_preset(inherited.preset)
            .with_relay_token(inherited.relay_token.lock().clone())
            .with_addresses(inherited.addresses.clone())
            .with_limits(inherited.limits.clone());
        if let Some(mode) = &inherited.relay_mode {
            network = network.with_relay_mode(mode.clone());
        }
        DerivedBuilder {
            id,
            network,
            relay_roots: inherited.relay_roots.clone(),
            parent: self.functions().clone(),
            parent_node: self.local().id(),
            location: self.discovery().my_info().location(),
            admission: inherited.admission.clone(),
            parent_has_rule: inherited.has_rule,
            is_open: false,
            secret: None,
            validators: Validators::default(),
            guard: None,
        }
    }

    /// Returns whether this node generated its key at this start, and has stored it nowhere.
    #[doc(hidden)]
    pub fn has_ephemeral_key(&self) -> bool {
        self.inherited().is_key_ephemeral
    }
}

/// Builds a derived network. See [`Network::derive`].
#[derive(Debug)]
#[must_use = "a builder does nothing until it is built"]
pub struct DerivedBuilder {
    id: NetworkId,
    network: NetworkBuilder,
    relay_roots: Vec<CertificateDer<'static>>,
    parent: Functions,
    parent_node: PeerId,
    location: Option<Location>,
    admission: Admission,
    parent_has_rule: bool,
    is_open: bool,
    secret: Option<Secret>,
    validators: Validators,
    guard: Option<Guard>,
}

impl DerivedBuilder {
    /// Admits only nodes that have this secret. Others get no address from the parent, and members
    /// [refuse](NetworkBuilder::require_ticket) them if they learn one in another way. A node with
    /// a different secret causes a warning on both sides.
    ///
    /// A text needs at least 32 characters, because a node that poses as a member can test guesses
    /// offline.
    pub fn with_secret(mut self, secret: impl Into<Secret>) -> Self {
        self.secret = Some(secret.into());
        self
    }

    /// Admits every node that learns a member's address, which any node of the parent can ask for.
    /// The parent's network keys and a [secret](Self::with_secret) still apply.
    pub const fn open(mut self) -> Self {
        self.is_open = true;
        self
    }

    /// Exchanges addresses only with nodes that have a ticket **on the parent** that `validator`
    /// accepts. This node needs one too. Give all members the same validators in the same order.
    ///
    /// The derived network itself does not check these tickets, so a member whose ticket expires
    /// stays. Unless the parent admits only this user, building fails without a
    /// [secret](Self::with_secret), which keeps out a node that knows an address, or
    /// [`open`](Self::open).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.validators.0.push(Arc::new(validator));
        self
    }

    /// See [`NetworkBuilder::allow_inspection`]. The parent's setting is not inherited.
    pub fn allow_inspection(mut self, validator: impl TicketValidator) -> Self {
        self.network = self.network.allow_inspection(validator);
        self
    }

    /// Keeps the member's identity and groups in a directory, which must not be the parent's. See
    /// [`NetworkBuilder::with_data_dir`]. Default: everything is kept in memory.
    pub fn with_data_dir(mut self, directory: impl Into<PathBuf>) -> Self {
        self.network = self.network.with_data_dir(directory);
        self
    }

    /// See [`NetworkBuilder::with_damaged_data`].
    pub fn with_damaged_data(mut self, value: DamagedData) -> Self {
        self.network = self.network.with_damaged_data(value);
        self
    }

    /// Sets the member's identity, which must not be the parent's. Default: the one kept in the
    /// data directory, or a new random key.
    pub fn with_secret_key(mut self, key: impl Into<SecretKey>) -> Self {
        self.network = self.network.with_secret_key(key);
        self
    }

    /// Binds only these addresses. Default: the parent's IP addresses, with a free port.
    pub fn with_addresses(mut self, addresses: impl Into<BTreeSet<SocketAddr>>) -> Self {
        self.network = self.network.with_addresses(addresses);
        self
    }

    /// Sets the token for the relays. Default: the parent's, which a relay refuses if it is a
    /// ticket for the parent's key.
    pub fn with_relay_token(mut self, token: impl Into<String>) -> Self {
        self.network = self.network.with_relay_token(token);
        self
    }

    #[doc(hidden)]
    pub const fn id(&self) -> NetworkId {
        self.id
    }

    /// Makes this the network of a zone, whose members satisfy `validator` on it.
    #[doc(hidden)]
    pub fn guarded(mut self, validator: impl TicketValidator, guard: Guard) -> Self {
        self.network = self.network.require_ticket(validator);
        self.guard = Some(guard);
        self
    }

    /// Starts the network. Like [`NetworkBuilder::build`], this does not wait for other members.
    ///
    /// # Cancel safety
    /// A cancelled call stops what it has started, in the background.
    pub async fn build(self) -> Result<Network, Error> {
        if self.parent.closed().now_or_never().is_some() {
            return Err(DeriveError::ParentClosed.into());
        }
        let has_tickets =
            !self.validators.0.is_empty() && self.admission.audience != Audience::ThisUser;
        let is_decided = self.secret.is_some() || self.guard.is_some() || self.is_open;
        if (self.parent_has_rule || has_tickets) && !is_decided {
            return Err(DeriveError::Unprotected.into());
        }
        let admission = if self.is_open {
            self.admission.opened()
        } else {
            self.admission
        };
        // A zone's members are attested, and its host must not decide what they may do.
        let access = self
            .parent
            .owner()
            .access
            .cloned()
            .filter(|_| self.guard.is_none());
        let key = self.secret.map(|secret| Key::new(&secret, &self.id));
        let key = key.transpose()?;
        let mut builder = self.network.inheriting(admission);
        if let Some(location) = self.location {
            builder = builder.with_location(location);
        }
        let mut config = builder.config()?;
        if config.secret_key.public() == self.parent_node {
            return Err(DeriveError::KeyOfParent.into());
        }
        config.relay_roots = self.relay_roots;
        config.guard = self.guard;
        if let Some(key) = &key {
            config.validators.0.push(Arc::new(key.validator()));
        }
        // Multicast DNS and the DHT would show the address to outsiders. The runtime directory
        // shows it only to this user, and groups use it to check on processes, but it would
        // introduce nodes without asking for their tickets.
        let uses_directory =
            cfg!(unix) && config.preset.has_rendezvous() && self.validators.0.is_empty();
        config.discovery_preset = if uses_directory {
            Preset::Local
        } else {
            Preset::Isolated
        };
        let member = config.secret_key.public();
        let presented = access.map(|access| (access.ticket(&member), access));
        config
            .tickets
            .extend(presented.as_ref().map(|((ticket, _), _)| ticket.clone()));
        // Boxed to keep the caller's future small.
        let network = Box::pin(Network::start(config)).await?;
        let discovery = network.discovery();
        if let Some((ticket, access)) = presented {
            credentials::inherit(&network, access, ticket);
        }
        if let Some(key) = &key {
            discovery.add_ticket(key.ticket(&network.local().id()));
        }
        let id = self.parent_node;
        let prover = Prover { key, id };
        match introduction::start(&self.parent, discovery, prover, &self.validators.0) {
            Ok(()) => Ok(network),
            Err(error) => {
                network.close().await;
                Err(error.into())
            }
        }
    }
}
