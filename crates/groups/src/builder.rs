//! [`GroupBuilder`]: configures a group before it is joined.

use {
    super::{
        GroupKey,
        carrier::Carrier,
        config::GroupConfig,
        consensus::ConsensusConfig,
        handle::Group,
        keeping::HostingMode,
        log_store::{InMemoryLogStore, Storage},
        machine::{NoOp, StateMachine},
        naming::Naming,
        registry::Groups,
        replica::MachineFactory,
        secrets::GroupSecret,
    },
    mosaik_peers::{tickets::TicketValidator, util::impl_debug},
    mosaik_primitives::shape::Shape,
    std::sync::Arc,
};

/// State that a collection shares with its handles, and with the driver during a merge.
pub(crate) type View = Arc<dyn Carrier>;

type ShapeOf = fn() -> Option<Arc<Shape>>;

/// Configures a group. Settings that members must agree on are part of the group's id, see
/// [`GroupConfig`].
#[must_use = "a group is joined with `join`"]
pub struct GroupBuilder<'g, S = (), M = ()> {
    groups: &'g Groups,
    key: GroupKey,
    secret: GroupSecret,
    refusal: Option<&'static str>,
    consensus: ConsensusConfig,
    /// Replaces `consensus` once the id has been derived.
    timings: Option<ConsensusConfig>,
    commands: Option<ShapeOf>,
    auth: Vec<Arc<dyn TicketValidator>>,
    writers: Vec<Arc<dyn TicketValidator>>,
    storage: S,
    machine: M,
    factory: Option<MachineFactory<M>>,
    view: Option<View>,
    name: Option<Arc<str>>,
    kind: Option<Arc<str>>,
    types: [String; 2],
    hosting_mode: HostingMode,
    naming: Naming,
}

impl_debug! { [S, M] GroupBuilder<'_, S, M> { key, consensus, .. } }

impl<'g> GroupBuilder<'g> {
    pub(super) fn new(groups: &'g Groups, key: GroupKey) -> Self {
        Self {
            groups,
            key,
            secret: GroupSecret::None,
            refusal: None,
            consensus: ConsensusConfig::default(),
            timings: None,
            commands: None,
            auth: Vec::new(),
            writers: Vec::new(),
            storage: (),
            machine: (),
            factory: None,
            view: None,
            name: None,
            kind: None,
            types: Default::default(),
            hosting_mode: HostingMode::default(),
            naming: Naming::default(),
        }
    }

    /// Sets the state machine that the group replicates.
    pub fn with_state_machine<SM: StateMachine>(
        self,
        state_machine: SM,
    ) -> GroupBuilder<'g, InMemoryLogStore<SM::Command>, SM> {
        GroupBuilder {
            groups: self.groups,
            key: self.key,
            secret: self.secret,
            refusal: self.refusal,
            consensus: self.consensus,
            timings: self.timings,
            commands: self.commands,
            auth: self.auth,
            writers: self.writers,
            storage: InMemoryLogStore::default(),
            machine: state_machine,
            factory: None,
            view: None,
            name: self.name,
            kind: self.kind,
            types: self.types,
            hosting_mode: self.hosting_mode,
            naming: self.naming,
        }
    }

    /// Sets a factory for the state machine, so that the group can reset the machine by itself:
    ///
    /// ```
    /// # use mosaik::{Group, Network, groups::NoOp as Counter};
    /// # fn join(network: &Network) -> Group<Counter> {
    /// let groups = network.groups();
    /// groups.with_key("the key").with_state_machine_fn(Counter::default).join()
    /// # }
    /// ```
    ///
    /// The factory is called once now, and again whenever this node is on the losing side of a
    /// merge. The new machine then applies the winning side's commands from the start. Each call
    /// must return the same initial state. [`StateMachine::start_over`] takes precedence if the
    /// machine implements it.
    pub fn with_state_machine_fn<SM: StateMachine>(
        self,
        make: impl Fn() -> SM + Send + Sync + 'static,
    ) -> GroupBuilder<'g, InMemoryLogStore<SM::Command>, SM> {
        let mut builder = self.with_state_machine(make());
        builder.factory = Some(Box::new(make));
        builder
    }

    /// Joins a group without a state, which only elects a leader.
    pub fn join(self) -> Group<NoOp> {
        self.with_state_machine(NoOp).join()
    }
}

impl<'g, M: StateMachine> GroupBuilder<'g, InMemoryLogStore<M::Command>, M> {
    /// Sets the store to which this member appends committed commands as it applies them. The
    /// application and the state sync can read them from there.
    ///
    /// The default is [`InMemoryLogStore`]. With [`LogReplaySync`](super::LogReplaySync) the
    /// default store is left empty, because nothing reads it: members that fall behind are
    /// served from the group's own log.
    pub fn with_log_storage<S: Storage<M::Command>>(self, storage: S) -> GroupBuilder<'g, S, M> {
        GroupBuilder {
            groups: self.groups,
            key: self.key,
            secret: self.secret,
            refusal: self.refusal,
            consensus: self.consensus,
            timings: self.timings,
            commands: self.commands,
            auth: self.auth,
            writers: self.writers,
            storage,
            machine: self.machine,
            factory: self.factory,
            view: self.view,
            name: self.name,
            kind: self.kind,
            types: self.types,
            hosting_mode: self.hosting_mode,
            naming: self.naming,
        }
    }
}

impl<S, M> GroupBuilder<'_, S, M> {
    /// Sets the consensus timeouts and size limits. Default: [`ConsensusConfig::default`].
    pub const fn with_consensus_config(mut self, consensus: ConsensusConfig) -> Self {
        self.consensus = consensus;
        self
    }

    /// Admits only peers with a ticket that `auth` accepts. If there are several validators, each
    /// of them must accept a ticket of the peer.
    pub fn require_ticket(mut self, auth: impl TicketValidator) -> Self {
        self.auth.push(Arc::new(auth));
        self
    }

    /// Requires a ticket that `writers` accepts to execute commands, vote or lead.
    ///
    /// With several validators, each must accept one of the member's tickets. All other members are
    /// [observers](super::LeadershipPreference::Observer).
    ///
    /// Every member enforces this against the authenticated identity of the connection.
    /// Unauthorized messages are ignored, counted, and reported as
    /// [`Event::NotAllowed`](super::Event::NotAllowed).
    pub fn require_writer_ticket(mut self, writers: impl TicketValidator) -> Self {
        self.writers.push(Arc::new(writers));
        self
    }

    /// Sets the name under which reports show the group. It is not part of the
    /// group's id. Default: the type of the state machine.
    pub fn with_name(mut self, name: &str) -> Self {
        self.name = Some(name.into());
        self
    }

    /// Exempts the group from this node's role: its writers found it and
    /// vote, and the promises of keepers do not apply. Set this on all members that have a role.
    pub fn without_keepers(self) -> Self {
        self.with_hosting_mode(HostingMode::Exempt)
    }
}

#[doc(hidden)]
impl<S, M> GroupBuilder<'_, S, M> {
    /// Runs the group with `timings`, while its id still derives from the consensus settings.
    pub const fn with_timings(mut self, timings: ConsensusConfig) -> Self {
        self.timings = Some(timings);
        self
    }

    /// Replaces the machine's command shape. Members compare their shapes with each other's, and
    /// with that of the stored log.
    pub const fn with_commands(mut self, shape: ShapeOf) -> Self {
        self.commands = Some(shape);
        self
    }

    pub fn consensus(&self) -> ConsensusConfig {
        self.consensus.clone()
    }

    pub fn with_naming(mut self, naming: Naming) -> Self {
        self.naming = naming;
        self
    }

    pub fn with_hosting_mode(mut self, hosting_mode: HostingMode) -> Self {
        self.hosting_mode = hosting_mode;
        self
    }

    /// Makes the servers list the group as a machine, unless the group is exempt from them.
    pub fn with_machine_description(self, description: Vec<u8>) -> Self {
        match self.hosting_mode {
            HostingMode::Exempt => self,
            _ => self.with_hosting_mode(HostingMode::Machine(description.into())),
        }
    }

    /// See [`Naming::is_unlisted`].
    pub const fn unlisted(mut self, is_unlisted: bool) -> Self {
        self.naming.is_unlisted = is_unlisted;
        self
    }

    /// Adds a collection's secret to the key, which is only its name.
    pub const fn with_secret(mut self, secret: GroupSecret) -> Self {
        self.secret = secret;
        self
    }

    /// Makes the group end at once if `refusal` gives a reason.
    pub const fn with_refusal(mut self, refusal: Option<&'static str>) -> Self {
        self.refusal = refusal;
        self
    }

    /// Tells reports which collection the group holds, and its key and value types.
    pub fn with_kind(mut self, kind: &str, types: [String; 2]) -> Self {
        self.kind = Some(kind.into());
        self.types = types;
        self
    }

    /// Attaches a collection's shared state, which its handles retrieve with [`Group::view`].
    pub fn with_view(mut self, view: View) -> Self {
        self.view = Some(view);
        self
    }
}

impl<S, M> GroupBuilder<'_, S, M>
where
    S: Storage<M::Command>,
    M: StateMachine,
{
    /// Joins the group. Returns at once; [`When::online`](super::When::online) resolves when this
    /// member can execute commands.
    ///
    /// If this node has already joined the group, this returns a handle to it and drops the given
    /// state machine. An observer then becomes eligible to vote, unless the new machine's
    /// [`leadership_preference`](StateMachine::leadership_preference) is also `Observer`. If the
    /// configuration is invalid, the group ends immediately, see [`Group::ended`].
    pub fn join(self) -> Group<M> {
        self.join_gated(&[])
    }

    /// Joins the group with further validators, which are not part of its id.
    #[inline(never)]
    #[doc(hidden)]
    pub fn join_gated(self, gate: &[Arc<dyn TicketValidator>]) -> Group<M> {
        let mut config = GroupConfig::new(self.key, self.consensus, &self.machine, self.auth)
            .with_writers(self.writers)
            .with_secret(self.secret)
            .with_labels(self.name, self.kind)
            .with_types(self.types)
            .with_gate(gate)
            .with_timings(self.timings);
        config.hosting_mode = self.hosting_mode;
        config.naming = self.naming;
        config.refusal = self.refusal;
        config.commands = self.commands.unwrap_or(config.commands);
        self.groups
            .join(config, self.machine, self.factory, self.storage, self.view)
    }
}
