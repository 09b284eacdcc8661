//! [`Keeper`]: a member of the registry, which steers the node's groups by the registry's state.

use {
    super::{
        ClusterId, CollectionHost, Copies, INTERVAL, Locator, Refusal, Role, Settings,
        conflicts::ClusterConflicts,
        holding::Holdings,
        kept_of,
        planning::Planning,
        refusals::starting,
        registry::{Command, Registry, State},
        wire::MAX_BATCH,
    },
    crate::subsystems::Subsystems,
    core::{
        sync::atomic::{AtomicBool, AtomicU64, Ordering},
        time::Duration,
    },
    mosaik_groups::{
        Consistency, Group, Halted, Overview, WAKING,
        keeping::{HostingMode, Signals},
        naming::Naming,
        peer_policy::PeerPolicy,
        sweep::{Scope, Sweep},
    },
    mosaik_peers::{
        peer::PeerInfo,
        tickets::{Policy, TicketValidator},
        util::{
            GroupId, impl_debug,
            inspection::{node, unix_millis},
        },
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Founding, Seating},
    mosaik_state::cluster::{Fate, Generation, Level, registry::Standing},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Arc, Weak},
    },
    tokio::{
        sync::{RwLock, watch},
        time::{Instant, sleep, timeout},
    },
};

const MAX_NAME_CHARS: usize = 64;
/// The pause for each group after a round that has steered many, which leaves the processor to
/// those groups.
const PAUSE_PER_GROUP: Duration = Duration::from_micros(100);
/// How long a server whose store has failed stays up, so that probes and reports show the cause.
const REPORTING_TIME: Duration = Duration::from_mins(1);

pub struct Keeper {
    pub(super) node: Arc<Subsystems>,
    pub(super) id: Digest,
    pub(super) role: Role,
    pub rule: Policy,
    pub rules: Vec<Arc<dyn TicketValidator>>,
    /// A backup locks this for writing, and topics remove files only while they can lock it for
    /// reading.
    pub item_files: Arc<RwLock<()>>,
    pub(super) registry: Group<Registry>,
    pub state: watch::Receiver<State>,
    /// The server, if one has been started.
    pub host: Mutex<Option<Weak<dyn CollectionHost>>>,
    /// Whether this process has written to the registry. Until then, `state` may be arbitrarily
    /// old.
    is_current: AtomicBool,
    /// The id of the epoch in which `state` has caught up.
    pub(super) confirmed: AtomicU64,
    pub(super) pinned: Option<ClusterId>,
    pub(super) offsite: Option<watch::Receiver<super::offsite::Offsite>>,
    pub(super) locator: Arc<Locator>,
    pub(super) conflicts: Mutex<ClusterConflicts>,
    pub(super) copies: Copies,
    /// Held while objects are opened or erased.
    pub lifecycle: tokio::sync::Mutex<()>,
    /// Announces changes to `confirmed`, `conflicts` and `copies`.
    pub changed: watch::Sender<()>,
    pub signals: Arc<Signals>,
    pub(super) touched: Mutex<BTreeSet<GroupId>>,
    pub(super) started_at: u64,
    pub(super) readiness: Mutex<Sweep>,
    pub(super) liveness: Mutex<Sweep>,
    /// When a check last found no cause of unreadiness.
    pub(super) ready_at: Mutex<Option<Instant>>,
    pub(super) started_blank: bool,
    pub(super) planning: Planning,
    pub(super) holdings: Holdings,
    /// When this server last saw that the registry has a leader.
    pub(super) led_at: Mutex<Option<Instant>>,
}

impl_debug! { Keeper { role, .. } }

impl Keeper {
    pub(in crate::cluster) fn start(
        local: &Arc<Subsystems>,
        role: Role,
        settings: &Settings,
        locator: &Arc<Locator>,
        copies: Copies,
    ) -> Arc<Self> {
        let rules = &settings.rules();
        let of = role.keepers().expect("the role is a keeper's");
        let signals = local.groups.take_role(false, settings.access.clone());
        let (sender, state) = watch::channel(State::default());
        if let Some(access) = &settings.access {
            access.decide_by(&state);
        }
        let mut consensus = super::registry::consensus();
        if settings.is_first {
            consensus.bootstrap_delay = Duration::from_millis(1);
        }
        let raised = Arc::default();
        let registry = local
            .groups
            .with_key(super::registry::NAME)
            .with_name(super::registry::NAME)
            .with_hosting_mode(HostingMode::Registry(of))
            .with_naming(Naming {
                is_new_cluster: settings.is_new_cluster,
                ..Naming::default()
            })
            .with_state_machine(Registry {
                state: sender,
                changes: local.groups.changes().clone(),
                raised: Arc::clone(&raised),
                lacks: None,
            })
            .with_consensus_config(consensus)
            .join_gated(rules);
        let started_blank = copies.stored.lock().is_empty();
        let keeper = Arc::new(Self {
            node: Arc::clone(local),
            id: node(&registry.local_id()),
            role,
            rule: locator.rule.clone(),
            registry,
            state,
            host: Mutex::default(),
            rules: rules.clone(),
            item_files: Arc::default(),
            is_current: AtomicBool::new(false),
            confirmed: AtomicU64::new(0),
            pinned: settings.cluster,
            offsite: settings.offsite.clone(),
            locator: Arc::clone(locator),
            conflicts: Mutex::default(),
            copies,
            lifecycle: tokio::sync::Mutex::default(),
            changed: watch::Sender::new(()),
            signals,
            touched: Mutex::default(),
            started_at: unix_millis(),
            readiness: Mutex::default(),
            liveness: Mutex::default(),
            ready_at: Mutex::default(),
            started_blank,
            planning: Planning::new(role, settings),
            holdings: Holdings::default(),
            led_at: Mutex::default(),
        });
        local.discovery.links().probes().add(&keeper);
        let (this, handler) = (Arc::clone(&keeper), keeper.serve());
        let leader_location = settings.leader_location.clone();
        local.discovery.tasks().spawn(async move {
            let _handler = handler;
            tokio::join!(
                this.steer(),
                this.write(of),
                this.watch_conflicts(),
                this.spread_leaders(leader_location),
                this.serve_backups(),
                this.repair(),
                this.follow_placement(),
                this.follow_grants(),
                this.save_levels(&raised),
                this.follow_objects(),
                this.note_names(),
                this.follow_erasures()
            );
        });
        keeper
    }

    pub(super) fn is_current(&self) -> bool {
        self.is_current.load(Ordering::Acquire)
    }

    /// Returns whether `peer` is another server that is connected in the registry.
    pub fn is_server(&self, peer: &PeerInfo) -> bool {
        !peer.is_guest() && self.registry.bonds().contains_peer(peer.id())
    }

    /// Returns the keepers, or an empty list if they are not known yet.
    pub(super) fn keepers(&self) -> Vec<Digest> {
        if self.is_current() {
            self.state.borrow().keepers.clone()
        } else {
            Vec::new()
        }
    }

    /// Returns whether `group` has been founded or adopted, or is a topic in a shared log.
    pub fn exists(&self, group: &GroupId) -> bool {
        self.state.borrow().exists(group)
    }

    /// Returns this node's member of a group, unless the member is dormant.
    pub(super) fn open_group(&self, id: &GroupId) -> Option<Overview> {
        let scope = Scope::Only([*id].into());
        self.node.groups.overview_of(&scope).pop()
    }

    /// Returns this node's member of a group whose votes belong to keepers, if the member is running.
    pub(super) fn kept_group(&self, id: &GroupId) -> Option<Overview> {
        kept_of(&self.node.groups, &Scope::Only([*id].into())).pop()
    }

    /// Resolves with the cause when the registry has stopped on this node, which only a restart
    /// repairs.
    pub async fn stopped(&self) -> String {
        while timeout(INTERVAL, self.registry.ended()).await.is_err() {
            if let Err(why) = self.check_pin() {
                return why;
            }
        }
        let halted = self.registry.status().halted;
        if matches!(halted, Some(Halted::Storage(_))) && self.is_current() {
            sleep(REPORTING_TIME).await;
        }
        let why = halted.map(|why| why.to_string());
        let why = why.as_deref().unwrap_or("see the log");
        format!("the keepers' registry has stopped on this node: {why}")
    }

    /// Waits until `state` has every acknowledged command.
    pub async fn refresh(&self) -> Result<(), Refusal> {
        self.check_registry()?;
        self.barrier().await
    }

    pub(super) async fn barrier(&self) -> Result<(), Refusal> {
        let read = self.registry.query((), Consistency::Strong).await;
        read.map(drop)
            .map_err(|_| Refusal::temporary("the keepers' registry has no majority"))
    }

    /// Commits a command, once the registry has the level that this release's commands rely on.
    pub async fn execute(&self, command: Command) -> Result<(), Refusal> {
        if self.level() < Level::OLDEST {
            self.check_registry()?;
            return Err(starting());
        }
        self.commit(command).await
    }

    /// Executes the commands concurrently, and stops at the first failure.
    pub(super) async fn execute_all(&self, commands: Vec<Command>) -> Result<(), Refusal> {
        let executions = commands.into_iter().map(|command| self.execute(command));
        futures::future::try_join_all(executions).await.map(drop)
    }

    /// Like [`Self::execute`], at any level.
    pub(super) async fn commit(&self, command: Command) -> Result<(), Refusal> {
        if !command.is_vital() && self.lacks_space() {
            return Err(Refusal::temporary(
                "a write to the keepers' registry failed: this server's disk is full",
            ));
        }
        let done = self.registry.execute(command).await;
        done.map(drop).map_err(|error| {
            Refusal::temporary(format!("a write to the keepers' registry failed: {error}"))
        })
    }

    fn lacks_space(&self) -> bool {
        let shared = self.registry.shared();
        let status = shared.status.lock();
        status
            .stall
            .as_ref()
            .is_some_and(|stall| stall.needed_bytes.is_some())
    }

    /// Claims this server's seats in the groups that were founded in its absence.
    async fn claim_seats(&self, scope: &Scope) -> Result<(), Refusal> {
        let claims = kept_of(&self.node.groups, scope)
            .into_iter()
            .filter_map(|group| {
                Some(Command::Claim {
                    group: *group.id(),
                    keeper: self.id,
                    incarnation: group.shared.kept.as_ref()?.claim.lock().take()?,
                })
            });
        self.execute_all(claims.collect()).await
    }

    /// Records that `groups` exist.
    pub async fn adopt(&self, groups: &[GroupId]) -> Result<(), Refusal> {
        let is_new = |id: &GroupId| {
            id != self.registry.id()
                && !self.exists(id)
                && !self.state.borrow().directory.tombstones.contains(id)
        };
        let new: Vec<_> = groups.iter().copied().filter(is_new).collect();
        for batch in new.chunks(MAX_BATCH) {
            self.check_group_limit()?;
            self.execute(Command::Adopt(batch.to_vec())).await?;
        }
        Ok(())
    }

    /// Passes the registry's state to the groups, and reports their problems.
    async fn steer(&self) {
        let (mut state, mut joins) = (self.state.clone(), self.node.groups.joins());
        let mut changed = self.changed.subscribe();
        // The inputs that affect all groups. No group announces their changes, so each round
        // compares them.
        let global_inputs = || {
            let checks = [
                self.check_undisputed().is_ok(),
                self.serving().is_ok(),
                self.check_registry().is_ok(),
                self.has_had_leader(),
            ];
            let grants = self.access().map(|access| access.version());
            (
                self.keepers(),
                self.running(),
                self.identity(),
                checks,
                grants,
            )
        };
        let (mut sweep, mut known) = (Sweep::default(), global_inputs());
        let mut inputs_have_changed =
            move || core::mem::replace(&mut known, global_inputs()) != known;
        loop {
            self.advertise();
            if inputs_have_changed() {
                sweep.restart();
            }
            sweep.again(*self.registry.id());
            let scope = sweep.next(&self.node.groups);
            let (mut groups, keepers) = (
                self.node.groups.overview_with_dormant(&scope),
                self.keepers(),
            );
            groups.retain(|group| group.shared.kept.is_some() && !group.shared.has_ended());
            let pause = (groups.len() > 4 * WAKING).then(|| PAUSE_PER_GROUP * groups.len() as u32);
            for group in &groups {
                if self.awaits_listing(group) {
                    group.keep(&keepers, Founding::Forbidden, None);
                    sweep.again(*group.id());
                    self.signals.proposed.notify_one();
                    continue;
                }
                self.find_name_conflicts(group);
                // A grant on a machine's name admits clients, but no replicas.
                if let Some(grants) = group.shared.grants()
                    && super::machines::description(group).is_none()
                {
                    grants.learn_name(|| self.target(group.id()));
                }
                self.steer_one(group);
            }
            groups.retain(|group| !group.shared.is_dormant());
            if scope == Scope::All {
                self.planning.steered.lock().clone_from(&keepers);
            }
            self.report(&groups, &keepers);
            // Visit troubled groups again, because a problem is shown only once it has lasted.
            for group in groups {
                if group
                    .shared
                    .kept
                    .as_ref()
                    .is_some_and(|kept| !kept.troubled.lock().is_empty())
                {
                    sweep.again(*group.id());
                }
            }
            if inputs_have_changed() {
                sweep.restart();
            }
            if let Some(pause) = pause {
                sleep(pause).await;
            }
            tokio::select! {
                Ok(()) = state.changed() => {}
                Ok(()) = joins.changed() => {}
                Ok(()) = changed.changed() => {}
                () = sleep(if keepers.is_empty() { INTERVAL / 10 } else { INTERVAL }) => {}
            }
        }
    }

    fn steer_one(&self, group: &Overview) {
        let id = group.id();
        let is_dormant = super::machines::description(group).is_some() && !self.keeps(id);
        let holders = self.holders(id);
        let founding = if is_dormant {
            Founding::Forbidden
        } else {
            self.founding(id, &holders)
        };
        if is_dormant != group.shared.is_dormant() {
            self.node.groups.changes().note([*id]);
        }
        group.set_peer_policy(PeerPolicy {
            is_dormant,
            ..self.peer_policy(group)
        });
        group.keep(&holders, founding, self.seating(id));
    }

    fn seating(&self, group: &GroupId) -> Option<Seating> {
        let state = self.state.borrow();
        (group != self.registry.id()).then(|| Seating {
            epoch_time: state.directory.epoch.time,
            claimant: state.claimant(group, &self.id),
        })
    }

    /// Finds the stored collections that have the group's name and a compatible type, so that this
    /// keeper's program does not bootstrap a new one beside them. Clients ask the server instead.
    fn find_name_conflicts(&self, group: &Overview) {
        let config = &group.config;
        if config.naming.alternatives.is_empty() {
            return;
        }
        let is_stranded = |id: &GroupId| {
            let standing = self.object(id).map(|object| object.standing);
            let open = self.open_group(id);
            self.exists(id)
                && standing != Some(Standing::Unwritten)
                && open.is_none_or(|other| other.config.naming.is_internal)
        };
        let mut found = if self.exists(config.group_id()) {
            Vec::new()
        } else {
            config.alternatives()
        };
        found.retain(|(id, _)| is_stranded(id));
        *group.shared.namesakes.lock() = found;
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
            return open_if(
                self.pinned.is_none()
                    && self.wrong_keeper_count().is_none()
                    && self.location_forbids_founding().is_none(),
            );
        }
        let state = self.state.borrow();
        match state.origins.get(group) {
            _ if keepers.is_empty() || state.logs.is_moved(group) => Founding::Forbidden,
            Some(Some(genesis)) => Founding::Recorded(genesis.clone().into()),
            Some(None) => Founding::Adopted,
            None => open_if(!matches!(self.role, Role::Adopting { .. })),
        }
    }

    /// Keeps writing this node's state to the registry. A failure shows as a problem of the groups
    /// that wait for the write.
    async fn write(&self, of: u32) {
        let (mut sweep, mut evict_at) = (Sweep::default(), Instant::now());
        loop {
            self.registry.when().online().await;
            // Looking for idle objects is a pass over all of them.
            let evicts = evict_at <= Instant::now();
            if evicts {
                evict_at = Instant::now() + 5 * self.node.groups.pause_after_pass();
            }
            if let Err(refusal) = self.write_once(of, &mut sweep, evicts).await {
                sweep.restart();
                debug!("{}", refusal.detail);
            }
            tokio::select! {
                () = self.signals.proposed.notified() => {}
                () = sleep(if self.keepers().is_empty() { INTERVAL / 10 } else { INTERVAL }) => {}
            }
        }
    }

    /// Returns the groups to adopt, and the other commands that record how this node's groups
    /// began.
    async fn unrecorded(&self, scope: &Scope) -> (Vec<GroupId>, Vec<Command>) {
        let _lifecycle = self.lifecycle.lock().await;
        let stored = match (scope, self.copies.stored.lock()) {
            (Scope::All, stored) => stored.clone(),
            (Scope::Only(ids), stored) => ids & &stored,
        };
        let mut origins: BTreeMap<_, _> = stored.into_iter().map(|id| (id, None)).collect();
        for Overview { config, shared, .. } in kept_of(&self.node.groups, scope) {
            let genesis = shared
                .kept
                .as_ref()
                .and_then(|kept| kept.genesis.lock().take());
            if shared.has_history() || genesis.is_some() {
                origins
                    .entry(*config.group_id())
                    .or_insert(genesis.filter(|_| !shared.has_history()).map(Vec::from));
            }
        }
        let (state, mut existing, mut commands) = (self.state.borrow(), Vec::new(), Vec::new());
        origins.retain(|id, _| !state.origins.contains_key(id) && state.group_of(id) == *id);
        for (group, genesis) in origins {
            let generation = self.copies.generation(&group);
            match genesis {
                _ if generation != Generation::ADOPTED => {
                    if state.fate(&group, generation) != Fate::Dropped {
                        commands.push(Command::Record {
                            group,
                            generation,
                            genesis,
                        });
                    }
                }
                Some(genesis) => commands.push(Command::Found(group, genesis)),
                None => existing.push(group),
            }
        }
        (existing, commands)
    }

    async fn write_once(&self, of: u32, sweep: &mut Sweep, evicts: bool) -> Result<(), Refusal> {
        self.confirm().await?;
        if let Some(time) = self
            .superseded_by()
            .filter(|time| *time > self.state.borrow().directory.superseded_by)
        {
            self.execute(Command::Superseded(time)).await?;
        }
        let scope = sweep.next(&self.node.groups);
        self.claim_seats(&scope).await?;
        let (existing, commands) = self.unrecorded(&scope).await;
        if self.check_group_limit().is_ok() {
            self.adopt(&existing).await?;
            self.execute_all(commands).await?;
        }
        // Declare the role before enrolling. A first server that enrolled without it and then died
        // would never be replaced.
        self.declare_role().await?;
        if !self.is_current() || !self.state.borrow().is_enrolled(&self.id) {
            let name = self.node.name.chars().take(MAX_NAME_CHARS).collect();
            self.execute(Command::Enrol {
                node: self.id,
                name,
                of,
            })
            .await?;
            self.is_current.store(true, Ordering::Release);
        }
        self.record_recoveries(&scope).await?;
        self.record_use(evicts).await?;
        self.list_machines(&scope, sweep).await
    }
}
