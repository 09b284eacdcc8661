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
        shard::MachineShard,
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
    options: Options,
    storage: S,
    machine: M,
    factory: Option<MachineFactory<M>>,
    view: Option<View>,
}

/// The settings that stay when the builder gets a state machine or a store.
#[derive(Default)]
struct Options {
    secret: GroupSecret,
    refusal: Option<&'static str>,
    consensus: ConsensusConfig,
    /// Replaces `consensus` once the id has been derived.
    timings: Option<ConsensusConfig>,
    commands: Option<ShapeOf>,
    auth: Vec<Arc<dyn TicketValidator>>,
    writers: Vec<Arc<dyn TicketValidator>>,
    name: Option<Arc<str>>,
    kind: Option<Arc<str>>,
    types: [String; 2],
    hosting_mode: HostingMode,
    naming: Naming,
    shard: Option<MachineShard>,
}

impl_debug! { [S, M] GroupBuilder<'_, S, M> { key, consensus: .options.consensus, .. } }

impl<'g> GroupBuilder<'g> {
    pub(super) fn new(groups: &'g Groups, key: GroupKey) -> Self {
        Self {
            groups,
            key,
            options: Options::default(),
            storage: (),
            machine: (),
            factory: None,
            view: None,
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
            options: self.options,
            storage: InMemoryLogStore::default(),
            machine: state_machine,
            factory: None,
            view: None,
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
            options: self.options,
            storage,
            machine: self.machine,
            factory: self.factory,
            view: self.view,
        }
    }
}

impl<S, M> GroupBuilder<'_, S, M> {
    /// Sets the consensus timeouts and size limits. Default: [`ConsensusConfig::default`].
    pub const fn with_consensus_config(mut self, consensus: ConsensusConfig) -> Self {
        self.options.consensus = consensus;
        self
    }

    /// Admits only peers with a ticket that `auth` accepts. If there are several validators, each
    /// of them must accept a ticket of the peer.
    pub fn require_ticket(mut self, auth: impl TicketValidator) -> Self {
        self.options.auth.push(Arc::new(auth));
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
        self.options.writers.push(Arc::new(writers));
        self
    }

    /// Sets the name under which reports show the group. It is not part of the
    /// group's id. Default: the type of the state machine.
    pub fn with_name(mut self, name: &str) -> Self {
        self.options.name = Some(name.into());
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
        self.options.timings = Some(timings);
        self
    }

    /// Replaces the machine's command shape. Members compare their shapes with each other's, and
    /// with that of the stored log.
    pub const fn with_commands(mut self, shape: ShapeOf) -> Self {
        self.options.commands = Some(shape);
        self
    }

    pub fn consensus(&self) -> ConsensusConfig {
        self.options.consensus.clone()
    }

    pub fn with_naming(mut self, naming: Naming) -> Self {
        self.options.naming = naming;
        self
    }

    pub fn with_hosting_mode(mut self, hosting_mode: HostingMode) -> Self {
        self.options.hosting_mode = hosting_mode;
        self
    }

    /// Makes the servers list the group as a machine, unless the group is exempt from them.
    pub fn with_machine_description(self, description: Vec<u8>) -> Self {
        match self.options.hosting_mode {
            HostingMode::Exempt => self,
            _ => self.with_hosting_mode(HostingMode::Machine(description.into())),
        }
    }

    /// Makes the group a machine's shard, whose state machine runs on a thread of its own.
    pub fn with_machine_shard(mut self, shard: MachineShard) -> Self {
        self.options.shard = Some(shard);
        self
    }

    /// See [`Naming::is_unlisted`].
    pub const fn unlisted(mut self, is_unlisted: bool) -> Self {
        self.options.naming.is_unlisted = is_unlisted;
        self
    }

    /// Adds a collection's secret to the key, which is only its name.
    pub const fn with_secret(mut self, secret: GroupSecret) -> Self {
        self.options.secret = secret;
        self
    }

    /// Makes the group end at once if `refusal` gives a reason.
    pub const fn with_refusal(mut self, refusal: Option<&'static str>) -> Self {
        self.options.refusal = refusal;
        self
    }

    /// Tells reports which collection the group holds, and its key and value types.
    pub fn with_kind(mut self, kind: &str, types: [String; 2]) -> Self {
        self.options.kind = Some(kind.into());
        self.options.types = types;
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
        let options = self.options;
        let mut config = GroupConfig::new(self.key, options.consensus, &self.machine, options.auth)
            .with_writers(options.writers)
            .with_secret(options.secret)
            .with_labels(options.name, options.kind)
            .with_gate(gate)
            .with_timings(options.timings);
        config.types = options.types;
        config.hosting_mode = options.hosting_mode;
        config.naming = options.naming;
        config.shard = options.shard;
        config.refusal = options.refusal;
        config.commands = options.commands.unwrap_or(config.commands);
        self.groups
            .join(config, self.machine, self.factory, self.storage, self.view)
    }
}
