//! Node-wide and per-group configuration.

use {
    super::{
        GroupKey,
        consensus::ConsensusConfig,
        keeping::HostingMode,
        machine::StateMachine,
        naming::Naming,
        secrets::{self, GroupSecret},
        shard::MachineShard,
        sync::StateSync,
    },
    core::time::Duration,
    mosaik_peers::{
        peer::{Membership, SignedPeerEntry},
        tickets::{Expiration, InvalidTicket, TicketValidator},
        util::{GroupId, impl_debug, inspection::report::Subject, report},
    },
    mosaik_primitives::{Datum, Digest, UniqueId, shape::Shape, stable_type_name},
    std::sync::Arc,
};

/// The kind of a group that is neither a collection nor a topic.
const PROGRAM_KIND: &str = "group";

/// Settings that apply to all groups of a node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Config {
    /// The time that a peer has to complete a group's handshake. Default: 2 s.
    pub handshake_timeout: Duration,
    /// How long one call of a program's state machine may run before it counts as stuck.
    pub(crate) stuck_timeout: Duration,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(2),
            stuck_timeout: Duration::from_secs(10),
        }
    }
}

impl Config {
    /// Returns a builder that starts with the defaults.
    pub fn builder() -> ConfigBuilder {
        ConfigBuilder::default()
    }
}

/// Builds a [`Config`].
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ConfigBuilder(Config);

mosaik_peers::util::builder_error!(ConfigBuilderError);

impl ConfigBuilder {
    /// Sets [`Config::handshake_timeout`].
    pub const fn with_handshake_timeout(mut self, value: Duration) -> Self {
        self.0.handshake_timeout = value;
        self
    }

    /// Sets how long one call of a program's state machine may run. For tests.
    #[doc(hidden)]
    pub const fn with_stuck_timeout(mut self, value: Duration) -> Self {
        self.0.stuck_timeout = value;
        self
    }

    /// Returns the configuration after checking it: the handshake timeout must be between 1 ms and
    /// 1 h.
    pub fn build(self) -> Result<Config, ConfigBuilderError> {
        let timeout = self.0.handshake_timeout;
        if timeout < Duration::from_millis(1) || timeout > Duration::from_hours(1) {
            let problem = format!("handshake_timeout must be between 1 ms and 1 h, is {timeout:?}");
            return Err(problem.into());
        }
        Ok(self.0)
    }
}

/// Whether a member keeps its log when its process ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Durability {
    /// The log is lost: after a restart, the node catches up as a new member.
    #[default]
    Memory,
    /// The log is kept: the member writes to disk before it acknowledges anything.
    Disk,
}

/// The configuration of one group, and the group id that follows from it.
///
/// The id is derived from everything that members must agree on: the group's key, the heartbeat
/// settings, the numbers of voters, the panic policy, the signatures of the state machine and of
/// the state synchronisation, and the ticket validators in their order. Nodes that disagree on any
/// of these are in different groups.
#[derive(Clone)]
pub struct GroupConfig {
    key: GroupKey,
    /// The secret that is folded into `key`. `plain_key` is the key without it.
    secret: GroupSecret,
    plain_key: GroupKey,
    id: GroupId,
    consensus: ConsensusConfig,
    machine: UniqueId,
    sync: UniqueId,
    auth: Vec<Arc<dyn TicketValidator>>,
    /// Validators for write access. If there are none, every member may write.
    writers: Vec<Arc<dyn TicketValidator>>,
    /// The combined signature of all validators, cached because computing it runs user code.
    auth_signature: UniqueId,
    /// The validator signatures that are hashed into the group id, in order.
    signatures: Vec<UniqueId>,
    durability: Durability,
    /// What reports call the group, and what kind of group it is. Not part of its id.
    name: Arc<str>,
    kind: Arc<str>,
    /// The key and value types of a collection, for reports.
    pub(super) types: [String; 2],
    /// The shape of the commands, unless they have an encoding of their own.
    pub(super) commands: fn() -> Option<Arc<Shape>>,
    /// Whether the group stops its heartbeats while it is idle. It then notices a dead leader only
    /// by the link's silence, which takes longer than a short election timeout.
    pub(super) may_go_quiet: bool,
    #[doc(hidden)]
    pub hosting_mode: HostingMode,
    #[doc(hidden)]
    pub naming: Naming,
    #[doc(hidden)]
    pub shard: Option<MachineShard>,
    /// Why the group must not start.
    #[doc(hidden)]
    pub refusal: Option<&'static str>,
}

impl GroupConfig {
    /// Creates the configuration of the group that has this `key` and runs `state_machine`.
    pub fn new<M: StateMachine>(
        key: GroupKey,
        consensus: ConsensusConfig,
        state_machine: &M,
        auth: Vec<Arc<dyn TicketValidator>>,
    ) -> Self {
        let machine = state_machine.signature();
        let sync = state_machine.state_sync().signature();
        let signatures: Vec<_> = auth.iter().map(TicketValidator::signature).collect();
        let all = |id: UniqueId| signatures.iter().fold(id, |id, one| id.derive(one));
        let mut config = Self {
            id: Digest::zero(),
            key,
            secret: GroupSecret::None,
            plain_key: key,
            consensus,
            machine,
            sync,
            auth,
            writers: Vec::new(),
            auth_signature: all(Digest::zero()),
            signatures,
            durability: Durability::Memory,
            name: stable_type_name::<M>().into(),
            kind: PROGRAM_KIND.into(),
            types: Default::default(),
            commands: M::Command::positional_shape,
            may_go_quiet: true,
            hosting_mode: HostingMode::default(),
            naming: Naming::default(),
            shard: None,
            refusal: None,
        };
        config.id = config.id_with(&config.consensus);
        config
    }

    /// Returns a digest of the group's kind and name, which ignores its types and settings.
    pub(crate) fn name_key(&self) -> Digest {
        let of_program = || self.key.fingerprint().derive(&*self.name);
        self.naming.key.unwrap_or_else(of_program)
    }

    /// Returns whether this is the keepers' registry.
    pub(crate) const fn is_registry(&self) -> bool {
        matches!(self.hosting_mode, HostingMode::Registry(_))
    }

    /// Returns the id that this collection would have with another description.
    pub(crate) fn id_as(&self, kind: &str) -> GroupId {
        Self {
            machine: UniqueId::hash(kind.as_bytes()),
            ..self.clone()
        }
        .id_with(&self.consensus)
    }

    /// Returns the id that the group would have if its consensus settings were `consensus`.
    pub(crate) fn id_with(&self, consensus: &ConsensusConfig) -> GroupId {
        let id_of = |key: &GroupKey| {
            let id = key
                .fingerprint()
                .derive(consensus.digest())
                .derive(self.machine)
                .derive(self.sync);
            self.signatures.iter().fold(id, |id, one| id.derive(one))
        };
        if self.has_secret() {
            secrets::combine(&id_of(&self.key), &id_of(&self.plain_key))
        } else {
            id_of(&self.key)
        }
    }

    /// Admits only peers that `validators` accept, without changing the id.
    pub(super) fn with_gate(mut self, validators: &[Arc<dyn TicketValidator>]) -> Self {
        self.auth.extend_from_slice(validators);
        self
    }

    /// Replaces the consensus settings, without changing the id.
    pub(super) fn with_timings(mut self, timings: Option<ConsensusConfig>) -> Self {
        if let Some(timings) = timings {
            self.may_go_quiet = timings.election_timeout == self.consensus.election_timeout;
            self.consensus = timings;
        }
        self
    }

    pub(super) const fn has_secret(&self) -> bool {
        !matches!(self.secret, GroupSecret::None)
    }

    pub(crate) const fn with_durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Returns the group's id.
    pub const fn group_id(&self) -> &GroupId {
        &self.id
    }

    /// Returns the group key.
    pub const fn key(&self) -> &GroupKey {
        &self.key
    }

    /// Returns the consensus settings.
    pub const fn consensus(&self) -> &ConsensusConfig {
        &self.consensus
    }

    /// Returns the validators that check members' tickets.
    pub fn auth(&self) -> &[Arc<dyn TicketValidator>] {
        &self.auth
    }

    /// Returns the validators that check the tickets of members that write.
    pub fn writers(&self) -> &[Arc<dyn TicketValidator>] {
        &self.writers
    }

    /// Returns whether this member keeps its log when the process ends.
    pub const fn durability(&self) -> Durability {
        self.durability
    }

    /// Returns the signature of the state machine.
    pub const fn machine_signature(&self) -> &UniqueId {
        &self.machine
    }

    /// Returns the signature of the state synchronisation.
    pub const fn sync_signature(&self) -> &UniqueId {
        &self.sync
    }

    /// Returns a signature of all ticket validators, in their order.
    pub const fn auth_signature(&self) -> UniqueId {
        self.auth_signature
    }

    /// Validates a peer's tickets and returns when its admission expires, or `None` if the group
    /// requires no tickets. Every validator must accept a ticket, and the earliest expiry applies.
    pub fn authorize_peer(
        &self,
        peer: &SignedPeerEntry,
    ) -> Result<Option<Expiration>, InvalidTicket> {
        peer.validate_tickets(&self.auth)
    }
}

#[doc(hidden)]
impl GroupConfig {
    #[must_use]
    pub fn with_labels(mut self, name: Option<Arc<str>>, kind: Option<Arc<str>>) -> Self {
        self.name = name.unwrap_or(self.name);
        self.kind = kind.unwrap_or(self.kind);
        self
    }

    pub const fn types(&self) -> &[String; 2] {
        &self.types
    }

    pub fn subject(&self) -> Subject {
        report!(Subject {
            id: self.id,
            name: self.name.to_string(),
        })
    }

    pub fn kind(&self) -> &str {
        &self.kind
    }

    /// Returns whether the group runs a program's own state machine.
    pub fn is_programs(&self) -> bool {
        *self.kind == *PROGRAM_KIND && !self.is_registry()
    }

    /// Returns the ids that this collection would have with compatible value types, each with a
    /// description of the difference.
    pub fn alternatives(&self) -> Vec<(GroupId, String)> {
        let kinds = self.naming.alternatives.iter();
        kinds
            .map(|kind| (self.id_as(kind), format!("as a {kind}")))
            .collect()
    }

    /// Folds `secret` into the key.
    #[must_use]
    pub fn with_secret(mut self, secret: GroupSecret) -> Self {
        self.key = match secret {
            GroupSecret::None => return self,
            GroupSecret::Empty => GroupKey::random(),
            GroupSecret::Some(secret) => GroupKey::new(secret.derive(self.plain_key.secret())),
        };
        self.secret = secret;
        self.id = self.id_with(&self.consensus);
        self
    }

    /// Returns whether the group is closed to nodes that know only its name.
    pub fn is_protected(&self) -> bool {
        self.has_secret() || !self.signatures.is_empty()
    }

    /// Restricts writes to peers that have a valid ticket for each validator.
    #[must_use]
    pub fn with_writers(mut self, writers: Vec<Arc<dyn TicketValidator>>) -> Self {
        for validator in &writers {
            let signature = Digest::hash(b"mosaik.groups.writers").derive(validator.signature());
            self.signatures.push(signature);
            self.id = self.id_with(&self.consensus);
            self.auth_signature = self.auth_signature.derive(signature);
        }
        self.writers = writers;
        self
    }

    /// Returns the summary of this group that the node publishes in its discovery entry.
    pub fn membership(&self) -> Membership {
        Membership::new(
            self.group_id(),
            &self.key().fingerprint(),
            &self.machine_signature().derive(self.sync_signature()),
            self.consensus().min_voters,
            self.consensus().max_voters,
        )
    }
}

impl_debug! {
    GroupConfig {
        id,
        key,
        consensus,
        auth: .auth.len(),
        writers: .writers.len(),
        durability,
        ..
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::NoOp,
        mosaik_peers::{discovery::PeerEntry, tickets::TicketClass},
    };

    struct Signed(&'static str);

    impl TicketValidator for Signed {
        fn class(&self) -> TicketClass {
            TicketClass::from("class")
        }

        fn signature(&self) -> UniqueId {
            UniqueId::from(self.0)
        }

        fn validate(&self, _: &[u8], _: &PeerEntry) -> Result<Expiration, InvalidTicket> {
            Err(InvalidTicket)
        }
    }

    fn id(consensus: ConsensusConfig, auth: &[&'static str]) -> GroupId {
        let auth = auth.iter().map(|name| Arc::new(Signed(name)) as _);
        let config = GroupConfig::new(GroupKey::from("key"), consensus, &NoOp, auth.collect());
        *config.group_id()
    }

    #[test]
    fn the_id_is_derived_from_key_heartbeats_machine_sync_and_validators() {
        let mut timing = Vec::new();
        for value in [500u128, 150, 10] {
            timing.extend_from_slice(&value.to_le_bytes());
        }
        let expected = Digest::from("key")
            .hashed()
            .derive(Digest::hash(&timing))
            .derive(NoOp.signature())
            .derive(NoOp.state_sync().signature());
        assert_eq!(id(ConsensusConfig::default(), &[]), expected);
        let expected = expected
            .derive(UniqueId::from("one"))
            .derive(UniqueId::from("two"));
        assert_eq!(id(ConsensusConfig::default(), &["one", "two"]), expected);
    }

    #[test]
    fn only_shared_settings_affect_the_group_id() {
        let base = || ConsensusConfig::builder();
        let default = id(ConsensusConfig::default(), &[]);
        let local = base()
            .with_election_timeout(Duration::from_secs(9))
            .with_forward_timeout(Duration::from_secs(9));
        assert_eq!(id(local.build().unwrap(), &[]), default);
        let voters = base().with_min_voters(2).with_max_voters(7);
        for other in [voters, base().with_heartbeat_jitter(Duration::ZERO)] {
            assert_ne!(id(other.build().unwrap(), &[]), default);
        }
        let validators = |auth| id(ConsensusConfig::default(), auth);
        assert_ne!(validators(&["one", "two"]), validators(&["two", "one"]));
    }

    #[test]
    fn zero_or_huge_handshake_timeout_is_rejected() {
        let build = |timeout| {
            let builder = Config::builder().with_handshake_timeout(timeout);
            builder.build().is_ok()
        };
        assert!(Config::builder().build().is_ok() && build(Duration::from_millis(1)));
        assert!(!build(Duration::ZERO) && !build(Duration::MAX));
    }
}
