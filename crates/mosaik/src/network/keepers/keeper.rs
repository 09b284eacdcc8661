//! [`Keeper`]: a member of the registry, which steers the node's groups by the registry's state.

use {
    super::{
        Host, INTERVAL, Obstacle, Role, kept,
        registry::{Command, Registry, State},
        wire::MAX_BATCH,
    },
    crate::{
        groups::{Consistency, Group, keeping::Custody},
        network::inspect::Inspector,
        tickets::{Policy, TicketValidator},
        util::{GroupId, impl_debug, inspection::node},
    },
    core::sync::atomic::{AtomicBool, Ordering},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::Founding,
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::{
        sync::{Notify, RwLock, watch},
        time::sleep,
    },
};

const MAX_NAME_CHARS: usize = 64;

pub(crate) struct Keeper {
    pub(super) node: Arc<Inspector>,
    pub(super) id: Digest,
    pub(super) role: Role,
    /// Whether the registry admits only certain nodes, so that it may hold keys.
    pub(crate) is_gated: bool,
    pub(crate) rule: Policy,
    pub(crate) rules: Vec<Arc<dyn TicketValidator>>,
    /// A backup locks this for writing, and topics remove files only while they can lock it for reading.
    pub(crate) item_files: Arc<RwLock<()>>,
    pub(super) registry: Group<Registry>,
    pub(crate) state: watch::Receiver<State>,
    /// The server, if one has been started.
    pub(crate) host: Mutex<Option<Weak<dyn Host>>>,
    /// Whether this process has written to the registry. Until then, `state` may be arbitrarily old.
    is_current: AtomicBool,
}

impl_debug! { Keeper { role, .. } }

impl Keeper {
    pub(super) fn start(
        local: &Arc<Inspector>,
        role: Role,
        rules: &[Arc<dyn TicketValidator>],
        stored: Vec<GroupId>,
    ) -> Arc<Self> {
        let of = role.keepers().expect("the role is a keeper's");
        let proposed = local.groups.take_role(false);
        let (sender, state) = watch::channel(State::default());
        let registry = local
            .groups
            .with_key(super::registry::NAME)
            .with_name(super::registry::NAME)
            .with_custody(Custody::Registry(of))
            .with_state_machine(Registry(sender))
            .with_consensus_config(super::registry::consensus())
            .join_gated(rules);
        let keeper = Arc::new(Self {
            node: Arc::clone(local),
            id: node(&registry.local_id()),
            role,
            is_gated: !rules.is_empty(),
            rule: Policy::new(&local.network.id, "the rule for keepers", |_| true, rules),
            registry,
            state,
            host: Mutex::default(),
            rules: rules.to_vec(),
            item_files: Arc::default(),
            is_current: AtomicBool::new(false),
        });
        let (this, handler) = (Arc::clone(&keeper), keeper.serve());
        local.discovery.tasks().spawn(async move {
            let _handler = handler;
            tokio::join!(this.steer(), this.write(of, &stored, &proposed));
        });
        keeper
    }

    /// Returns the keepers, or an empty list if they are not known yet.
    pub(super) fn keepers(&self) -> Vec<Digest> {
        if self.is_current.load(Ordering::Acquire) {
            self.state.borrow().keepers.clone()
        } else {
            Vec::new()
        }
    }

    /// Returns whether `group` has been founded or adopted.
    pub(crate) fn exists(&self, group: &GroupId) -> bool {
        self.state.borrow().origins.contains_key(group)
    }

    /// Resolves with the cause when the registry has stopped on this node, which only a restart repairs.
    pub(crate) async fn stopped(&self) -> String {
        self.registry.ended().await;
        let why = self.registry.status().halted.map(|why| why.to_string());
        let why = why.as_deref().unwrap_or("see the log");
        format!("the keepers' registry has stopped on this node: {why}")
    }

    /// Waits until `state` has every acknowledged command.
    pub(crate) async fn refresh(&self) -> Result<(), Obstacle> {
        self.check_registry()?;
        let read = self.registry.query((), Consistency::Strong).await;
        read.map(drop)
            .map_err(|_| Obstacle::passing("the keepers' registry has no majority"))
    }

    pub(super) async fn execute(&self, command: Command) -> Result<(), Obstacle> {
        let done = self.registry.execute(command).await;
        done.map(drop).map_err(|error| {
            Obstacle::passing(format!("a write to the keepers' registry failed: {error}"))
        })
    }

    /// Records that `groups` exist.
    pub(super) async fn adopt(&self, groups: &[GroupId]) -> Result<(), Obstacle> {
        let is_new = |id: &GroupId| id != self.registry.id() && !self.exists(id);
        let new: Vec<_> = groups.iter().copied().filter(is_new).collect();
        for batch in new.chunks(MAX_BATCH) {
            self.check_room()?;
            self.execute(Command::Adopt(batch.to_vec())).await?;
        }
        Ok(())
    }

    /// Passes the registry's state to the groups, and reports their problems.
    async fn steer(&self) {
        let (mut state, mut joins) = (self.state.clone(), self.node.groups.joins());
        loop {
            let (groups, keepers) = (kept(&self.node.groups), self.keepers());
            for group in &groups {
                group.keep(&keepers, self.founding(group.config.group_id(), &keepers));
            }
            self.report(&groups, &keepers);
            drop(groups);
            tokio::select! {
                Ok(()) = state.changed() => {}
                Ok(()) = joins.changed() => {}
                () = sleep(if keepers.is_empty() { INTERVAL / 10 } else { INTERVAL }) => {}
            }
        }
    }

    fn founding(&self, group: &GroupId, keepers: &[Digest]) -> Founding {
        let open_if = |is_open| {
            if is_open {
                Founding::Open
            } else {
                Founding::Forbidden
            }
        };
        if group == self.registry.id() {
            return open_if(self.miscount().is_none());
        }
        match self.state.borrow().origins.get(group) {
            _ if keepers.is_empty() => Founding::Forbidden,
            Some(Some(genesis)) => Founding::Recorded(genesis.clone().into()),
            Some(None) => Founding::Adopted,
            None => open_if(matches!(self.role, Role::Keeper { .. })),
        }
    }

    /// Writes what this node knows to the registry. Failures show as problems of the groups that wait.
    async fn write(&self, of: u32, stored: &[GroupId], proposed: &Notify) {
        loop {
            self.registry.when().online().await;
            if let Err(obstacle) = self.write_once(of, stored).await {
                tracing::debug!("{}", obstacle.detail);
            }
            tokio::select! {
                () = proposed.notified() => {}
                () = sleep(INTERVAL) => {}
            }
        }
    }

    async fn write_once(&self, of: u32, stored: &[GroupId]) -> Result<(), Obstacle> {
        let (mut existing, mut geneses) = (stored.to_vec(), Vec::new());
        for group in kept(&self.node.groups) {
            let id = *group.config.group_id();
            existing.extend(group.shared.has_history().then_some(id));
            let genesis = group
                .shared
                .kept
                .as_ref()
                .and_then(|it| it.genesis.lock().take());
            geneses.extend(genesis.map(|it| self.execute(Command::Found(id, it.into()))));
        }
        if self.check_room().is_ok() {
            self.adopt(&existing).await?;
            futures::future::try_join_all(geneses).await?;
        }
        if !self.is_current.load(Ordering::Acquire) || !self.state.borrow().is_enrolled(&self.id) {
            let name = self.node.name.chars().take(MAX_NAME_CHARS).collect();
            self.execute(Command::Enrol {
                node: self.id,
                name,
                of,
            })
            .await?;
            self.is_current.store(true, Ordering::Release);
        }
        Ok(())
    }
}
