//! [`Groups`]: the groups of one node.

#[doc(hidden)]
mod kept;
mod managed;

use {
    super::{
        GroupKey,
        applier::{Applier, Calls, Watchdog},
        builder::{GroupBuilder, View},
        config::{Config, Durability, GroupConfig},
        driver::{
            Action, Command, Driver, Inbox, Io, Slot,
            membership::admission::Admission,
            setup::{Join, Shared, SharedGuard},
            warden::Warden,
        },
        error::Halted,
        founding::{directories::OwnNotes, settings::Unopened},
        handle::{Group, Inner as GroupInner},
        keeping::{NodeRole, RoleState, Signals},
        log_store::Storage,
        machine::{LeadershipPreference, StateMachine},
        manage::ManageError,
        metrics::Metrics,
        replica::{MachineFactory, Outlet, Replica},
        secrets,
        shard::Logged,
        status::is_forming,
        store::{NodeStore, token_floor::TokenFloor},
        sweep::{Changes, Scope},
        sync::LogReplaySync,
        when::When,
    },
    core::{
        any::{Any, TypeId},
        time::Duration,
    },
    managed::Managed,
    mosaik_peers::{
        discovery::{Discovery, StartOrder, waiting},
        transport::links::Links,
        util::{GroupId, PeerId, impl_debug, inspection::unix_millis, label, random_u64},
    },
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_protocol::consensus::{self, GroupKeyId, PeerKey},
    mosaik_storage::{DiskStore, LogStore},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        io,
        sync::{
            Arc, OnceLock, Weak,
            atomic::{AtomicU32, Ordering},
        },
    },
    tokio::{
        sync::{oneshot, watch},
        time::Instant,
    },
};

/// Size of the consensus core's log entry cache for groups with a custom state sync. Their logs can
/// be compacted only up to an entry that is still cached, so the cache must hold all unapplied and
/// in-flight entries. Compaction frees the cached entries.
const CACHE_BYTES: usize = 24 << 20;

/// How long this node tolerates an older process with the same key before it ends its own groups.
/// The older process may be about to exit, as in a rolling restart.
const DUPLICATE_GRACE_PERIOD: Duration = Duration::from_secs(5);

const PAUSE_PER_GROUP: Duration = Duration::from_micros(200);
const PAUSE_PER_TOPIC: Duration = Duration::from_micros(50);

const OTHER_MACHINE: &str = "this node has joined the group with a state machine of another type";

fn core_config<M: StateMachine>(
    config: &GroupConfig,
    machine: &M,
    local: PeerId,
) -> consensus::Config {
    let mut core = consensus::Config::new(
        GroupKeyId(*config.group_id().as_bytes()),
        PeerKey(*local.as_bytes()),
        unix_millis(),
        random_u64(),
    );
    config.consensus().configure(&mut core);
    core.quiesce &= config.may_go_quiet;
    if !LogReplaySync::<M>::is_used_by_machine() {
        core.cache_bytes = CACHE_BYTES;
    }
    core.preference = machine.leadership_preference().into();
    core
}

/// Returns the view's type, which tells collections apart: they all have the same type of state
/// machine.
fn view_type(view: Option<&View>) -> Option<TypeId> {
    view.map(|view| (&**view as &dyn Any).type_id())
}

/// Ends this node's groups while an older process runs with the same key.
async fn watch_duplicate_identity(mut start_order: watch::Receiver<StartOrder>, inbox: Arc<Inbox>) {
    let is_after = |start_order: &StartOrder| matches!(start_order, StartOrder::After(_));
    loop {
        let first = match start_order.wait_for(is_after).await.as_deref() {
            Ok(StartOrder::After(first)) => first.clone(),
            Ok(_) => continue,
            Err(_) => return,
        };
        let ended = start_order.wait_for(|start_order| !is_after(start_order));
        if tokio::time::timeout(DUPLICATE_GRACE_PERIOD, ended)
            .await
            .is_ok()
        {
            continue;
        }
        inbox.notify(Command::DuplicateIdentity(Some(first)));
        if start_order
            .wait_for(|start_order| !is_after(start_order))
            .await
            .is_err()
        {
            return;
        }
        inbox.notify(Command::DuplicateIdentity(None));
    }
}

/// Joins groups on behalf of one node. Cheap to clone.
#[derive(Clone)]
pub struct Groups(Arc<Inner>);

struct Inner {
    links: Links,
    discovery: Discovery,
    inbox: Arc<Inbox>,
    slots: Arc<AtomicU32>,
    /// How long a member may take to leave a group gracefully. Groups with at most two voters
    /// get a multiple of this.
    departure_window: Duration,
    /// Whether the node has a store.
    durable: bool,
    /// Whether the store encrypts its records.
    is_sealed: bool,
    warden: Option<Arc<dyn Warden>>,
    role: OnceLock<NodeRole>,
    token_floor: Option<Arc<TokenFloor>>,
    /// Joined groups, so that joining twice returns the same group.
    joined: Mutex<BTreeMap<GroupId, Joined>>,
    changes: Changes,
    /// Whether this node has ever joined a group. Receivers are notified of each new group.
    joins: watch::Sender<bool>,
    /// Weak, because handles may outlive the node, and must not keep its directory locked.
    disk: Weak<DiskStore>,
    notes: Weak<OwnNotes>,
    watchdog: Arc<Watchdog>,
    logged: Arc<Logged>,
}

/// A joined group, valid while handles to it exist.
pub(super) struct Joined {
    group: Weak<dyn Managed>,
    is_observer: bool,
    shared: Weak<Shared>,
    slot: Slot,
    config: Arc<GroupConfig>,
    since: Instant,
}

/// The operator's view of a joined group.
#[doc(hidden)]
pub struct Overview {
    pub config: Arc<GroupConfig>,
    pub shared: Arc<Shared>,
    /// Whether the application has joined the group only as an observer.
    pub is_observer: bool,
    managed: Weak<dyn Managed>,
    slot: Slot,
    inbox: Arc<Inbox>,
    /// Whether only the zone's owner may recover the group.
    pub is_guarded: bool,
    /// When the application joined the group.
    pub since: Instant,
}

impl Overview {
    /// Returns the group's id.
    pub fn id(&self) -> &GroupId {
        self.config.group_id()
    }

    fn act(&self, action: Action) {
        self.inbox.act(self.slot, action);
    }

    /// See [`Group::remove_member`].
    pub async fn remove_member(&self, peer: PeerId) -> Result<(), ManageError> {
        let group = self.managed.upgrade().ok_or(ManageError::Ended)?;
        group.remove_member(peer).await
    }

    /// Returns how many voters can fail, counting only `me` and those that it is connected to.
    /// Unlike the leader's figure, this never includes a voter that died before `me` started.
    pub fn can_lose(&self, me: &PeerId) -> u32 {
        let (status, bonds) = (
            self.shared.status.lock().clone(),
            self.shared.bonds.bonds::<super::NoOp>(),
        );
        let is_alive = |peer: &PeerId| peer == me || bonds.contains_peer(peer);
        let alive = status
            .voters()
            .filter(|voter| is_alive(&voter.peer))
            .count();
        let spare = alive.saturating_sub(status.voters().count() / 2 + 1) as u32;
        let confirmed = status.can_lose.filter(|_| status.is_membership_committed);
        spare.min(confirmed.unwrap_or(0))
    }

    /// Asks `leader` to hand over to this node.
    pub fn ask_to_lead(&self, leader: PeerId) {
        self.act(Action::AskToLead(leader));
    }

    /// Returns the lineage and term in which this node believes that it leads.
    pub fn led_term(&self) -> Option<(Digest, super::Term)> {
        let status = self.shared.status.lock();
        status
            .lineage
            .zip((status.role == super::Role::Leader).then_some(status.term))
    }

    /// Returns the lineage and term in which this node leads, if a majority confirms that it does.
    pub async fn confirmed_term(&self) -> Option<(Digest, super::Term)> {
        let before = self.led_term()?;
        self.catch_up().await.then_some(())?;
        self.led_term().filter(|now| *now == before)
    }

    /// Waits until this member has every acknowledged command. Returns `false` if there is no
    /// majority.
    pub async fn catch_up(&self) -> bool {
        let (confirm, confirmed) = oneshot::channel::<()>();
        let read = Command::Read {
            slot: self.slot,
            question: Box::new(confirm),
        };
        self.inbox.ask(read, 0).is_ok() && confirmed.await.is_ok()
    }

    /// See [`Group::recover`].
    pub fn recover(&self) {
        if self.is_guarded {
            return;
        }
        warn!(group = %self.config.group_id().short(), "recovering without the majority");
        self.act(Action::Recover);
    }
}

impl Joined {
    /// Returns the group unless it has ended. Handles can outlive their group.
    fn live(&self) -> Option<Arc<dyn Any + Send + Sync>> {
        let group: Arc<dyn Any + Send + Sync> = self.group.upgrade()?;
        (!self.shared.upgrade()?.has_ended()).then_some(group)
    }
}

impl_debug! { Groups { .. } }

impl Groups {
    /// Returns a builder for joining the group of nodes that hold this key.
    pub fn with_key(&self, key: impl Into<GroupKey>) -> GroupBuilder<'_> {
        GroupBuilder::new(self, key.into())
    }
}

#[doc(hidden)]
impl Groups {
    pub fn start(
        links: &Links,
        discovery: &Discovery,
        config: Config,
        departure_window: Duration,
        store: Option<NodeStore>,
        warden: Option<Arc<dyn Warden>>,
    ) -> Self {
        let durable = store.is_some();
        let is_sealed = store.as_ref().is_some_and(NodeStore::has_cipher);
        let data_dir = store.as_ref().map(|store| store.inner().directory());
        let token_floor = data_dir.and_then(TokenFloor::open).map(Arc::new);
        let disk = store.as_ref().map(|store| store.inner().clone());
        if let Some(Err(error)) = disk.as_ref().map(DiskStore::remove_abandoned_tables) {
            warn!(%error, "the tables of an erased machine cannot be removed");
        }
        // In a zone, the register decides what may be founded, so no notes are needed. An
        // unreadable store is reported when a group opens.
        let stored = disk
            .clone()
            .filter(|_| warden.is_none())
            .and_then(|mut disk| disk.groups().ok());
        let stored = data_dir.zip(stored.map(BTreeSet::from_iter));
        let notes = stored
            .as_ref()
            .filter(|_| discovery.uses_runtime_directory());
        let notes = notes.map(|(directory, stored)| {
            Arc::new(OwnNotes::open(links.network_id(), directory, stored))
        });
        let unopened = stored.map(|(directory, stored)| Arc::new(Unopened::new(directory, stored)));
        let inbox = Arc::<Inbox>::default();
        let slots = Arc::<AtomicU32>::default();
        let watchdog = Watchdog::new(config.stuck_timeout);
        let mut io = Io::new(
            Arc::clone(&inbox),
            links.clone(),
            discovery.clone(),
            config,
            departure_window,
            store,
        );
        (io.unopened, io.notes, io.warden) = (unopened, notes.clone(), warden.clone());
        let driver = Driver::new(io, Arc::clone(&slots));
        links.tasks().spawn(driver.run());
        links.tasks().spawn(watch_duplicate_identity(
            discovery.start_order(),
            Arc::clone(&inbox),
        ));
        let held = disk.clone().map(Arc::new);
        let groups = Self(Arc::new(Inner {
            links: links.clone(),
            discovery: discovery.clone(),
            inbox,
            slots,
            departure_window,
            durable,
            is_sealed,
            warden,
            role: OnceLock::new(),
            token_floor,
            joined: Mutex::default(),
            changes: Changes::default(),
            joins: watch::Sender::new(false),
            disk: held.as_ref().map_or_default(Arc::downgrade),
            notes: notes.as_ref().map_or_default(Arc::downgrade),
            watchdog,
            logged: Arc::default(),
        }));
        secrets::start(groups.clone(), discovery.clone(), disk);
        links.tasks().spawn(async move {
            let _held = held;
            core::future::pending::<()>().await;
        });
        groups
    }

    /// Watches whether this node has ever joined a group. Each new group notifies the receiver.
    pub fn joins(&self) -> watch::Receiver<bool> {
        self.0.joins.subscribe()
    }

    /// Returns the groups that the application has handles to, including halted ones, but no
    /// dormant ones.
    pub fn overview(&self) -> Vec<Overview> {
        self.overview_of(&Scope::All)
    }

    pub fn changes(&self) -> &Changes {
        &self.0.changes
    }

    pub(super) fn with_joined<T>(&self, look: impl FnOnce(&BTreeMap<GroupId, Joined>) -> T) -> T {
        look(&self.0.joined.lock())
    }

    /// Returns how long to pause after a pass over all groups and topics, so that such passes take
    /// little of the time.
    pub fn pause_after_pass(&self) -> Duration {
        PAUSE_PER_GROUP * self.0.joined.lock().len() as u32
            + PAUSE_PER_TOPIC * self.0.changes.shared_topics() as u32
    }

    pub fn overview_of(&self, scope: &Scope) -> Vec<Overview> {
        let mut members = self.overview_with_dormant(scope);
        members.retain(|member| !member.shared.is_dormant());
        members
    }

    pub fn overview_with_dormant(&self, scope: &Scope) -> Vec<Overview> {
        let joined = self.0.joined.lock();
        let existing = scope.of(&joined).filter_map(|(_, joined)| {
            let shared = joined.shared.upgrade()?;
            Some(Overview {
                config: Arc::clone(&joined.config),
                is_observer: joined.is_observer
                    || shared.is_non_voting_client(&self.0.links.local_id()),
                shared,
                managed: Weak::clone(&joined.group),
                slot: joined.slot,
                inbox: Arc::clone(&self.0.inbox),
                is_guarded: self.is_guarded(),
                since: joined.since,
            })
        });
        existing.collect()
    }

    /// Puts all groups under keepers.
    pub fn take_role(
        &self,
        is_client: bool,
        access: Option<Arc<mosaik_peers::credentials::Access>>,
    ) -> Arc<Signals> {
        let role = self.0.role.get_or_init(|| NodeRole {
            is_client,
            access,
            signals: Arc::default(),
        });
        Arc::clone(&role.signals)
    }

    /// Returns whether the node has a readable history of `group` on disk.
    pub async fn has_stored(&self, group: GroupId) -> bool {
        let found = self
            .with_store(move |store| super::has_history(store, group).map_err(io::Error::other));
        // Opening the group reports any damage.
        matches!(found.await, Ok(true))
    }

    /// Records which collections `group` has replaced, so that their data does not count as
    /// stranded.
    pub fn set_predecessors(&self, group: &Shared, predecessors: &[GroupId]) {
        if core::mem::replace(&mut *group.predecessors.lock(), predecessors.to_vec())
            != predecessors
        {
            self.0.joins.send_replace(true);
        }
    }

    pub fn has_joined(&self, group: &GroupId) -> bool {
        self.0
            .joined
            .lock()
            .get(group)
            .is_some_and(|joined| joined.group.strong_count() > 0)
    }

    /// Returns the data directory, if the node has one and is running.
    pub fn directory(&self) -> Option<std::path::PathBuf> {
        Some(self.0.disk.upgrade()?.directory().to_owned())
    }

    /// Returns the directory for the files of a group's tables, which may not exist yet. There is
    /// none without a data directory, or in a zone, because the files are not encrypted.
    pub fn tables_directory(&self, group: &GroupId) -> Option<std::path::PathBuf> {
        let data_dir = self.directory().filter(|_| !self.0.is_sealed)?;
        Some(mosaik_storage::tables::directory(&data_dir, *group))
    }

    /// Returns the notes on the data directory, if the node has any and is running.
    pub fn notes(&self) -> Option<Arc<OwnNotes>> {
        self.0.notes.upgrade()
    }

    pub fn is_durable(&self) -> bool {
        self.0.durable
    }

    pub fn has_role(&self) -> bool {
        self.0.role.get().is_some()
    }

    /// Returns whether this node has a [`Warden`].
    pub fn is_guarded(&self) -> bool {
        self.0.warden.is_some()
    }

    /// Passes the owner's order to this node's member of `group`: unless it finds a leader, it
    /// continues from the best log in reach, or bootstraps the group if there is none. Returns
    /// `false` if this node does not run the group.
    pub fn recover_by_order(&self, group: &GroupId) -> bool {
        let joined = self.0.joined.lock();
        let running = joined.get(group).filter(|joined| joined.live().is_some());
        running.is_some_and(|joined| self.0.inbox.act(joined.slot, Action::Recover))
    }

    /// Returns the persistent lower bound for the fencing tokens of this node's new locks, or
    /// `None` if it is unavailable.
    pub fn token_floor(&self) -> Option<Arc<TokenFloor>> {
        self.0.token_floor.clone()
    }

    /// Leaves every group, with a timeout.
    pub async fn close(&self) {
        let (done, left) = oneshot::channel();
        if !self.0.inbox.notify(Command::Close(done)) {
            return;
        }
        // Wait one `departure_window` longer than the driver's own timeout, in case of high load.
        let wait_limit = self.0.departure_window * (super::driver::HAND_OVER_WINDOWS + 1);
        if tokio::time::timeout(wait_limit, left).await.is_err() {
            debug!("timed out leaving groups; some members may not be notified");
        }
    }

    pub(super) fn join<M, S>(
        &self,
        config: GroupConfig,
        machine: M,
        factory: Option<MachineFactory<M>>,
        storage: S,
        view: Option<View>,
    ) -> Group<M>
    where
        M: StateMachine,
        S: Storage<M::Command>,
    {
        let id = *config.group_id();
        let mut joined = self.0.joined.lock();
        let refusal = match joined.get(&id).and_then(Joined::live) {
            _ if let Some(why) = config.refusal => Some(Halted::Other(why.into())),
            None => None,
            Some(existing) => match existing.downcast::<GroupInner<M>>() {
                Ok(existing) if view_type(existing.view.as_ref()) == view_type(view.as_ref()) => {
                    let preference = machine.leadership_preference();
                    if preference != LeadershipPreference::Observer {
                        joined
                            .entry(id)
                            .and_modify(|known| known.is_observer = false);
                        existing.inbox.act(existing.slot, Action::Vote(preference));
                    }
                    return Group(existing);
                }
                // This node has already joined the group with a state machine of a different Rust
                // type that has the same signature.
                _ => Some(Halted::Other(OTHER_MACHINE.into())),
            },
        };
        let is_observer = machine.leadership_preference() == LeadershipPreference::Observer;
        let refused = refusal.is_some();
        let group = Arc::new(self.start_group(config, machine, factory, storage, (view, refusal)));
        if !refused {
            // Remove the groups without handles. That takes a pass over all groups, so on a large
            // node only some joins do it.
            if (group.slot as usize).is_multiple_of(joined.len() / 64 + 1) {
                joined.retain(|_, joined| joined.group.strong_count() > 0);
            }
            let existing = Joined {
                group: Arc::<GroupInner<M>>::downgrade(&group),
                is_observer,
                shared: Arc::downgrade(&group.shared),
                slot: group.slot,
                config: Arc::clone(&group.config),
                since: Instant::now(),
            };
            joined.insert(id, existing);
            self.0.changes.note([id]);
            self.0.joins.send_replace(true);
        }
        Group(group)
    }

    fn shared_for(&self, config: &GroupConfig) -> Shared {
        let id = config.group_id();
        let mut shared = Shared::new(Metrics::new(&[
            label("network", self.0.links.network_id()),
            label("group", id),
        ]));
        let role = self.0.role.get();
        shared.kept = role.and_then(|role| RoleState::new(role, config));
        shared.changes = Some(self.0.changes.of(*id));
        shared.predecessors = Mutex::new(config.naming.predecessors.clone());
        let shard = config.shard.clone();
        shared.shard = shard.map(|shard| (shard, Arc::clone(&self.0.logged)));
        shared
    }

    fn start_group<M: StateMachine>(
        &self,
        config: GroupConfig,
        machine: M,
        factory: Option<MachineFactory<M>>,
        storage: impl Storage<M::Command>,
        (view, mut refusal): (Option<View>, Option<Halted>),
    ) -> GroupInner<M> {
        let Inner {
            links,
            inbox,
            slots,
            ..
        } = &*self.0;
        let (network, local) = (*links.network_id(), links.local_id());
        let slot = slots.fetch_add(1, Ordering::AcqRel);
        let shared = Arc::new(self.shared_for(&config));
        let core = core_config(&config, &machine, local);
        let durable = self.0.durable
            && self
                .0
                .warden
                .as_ref()
                .is_none_or(|warden| warden.is_unlocked());
        let config = Arc::new(if durable {
            config.with_durability(Durability::Disk)
        } else {
            config
        });
        let calls = (config.is_programs() && !config.naming.is_internal)
            .then(|| Calls::new(&self.0.watchdog, (slot, inbox), &shared, &config));
        let tasks = links.tasks();
        let applier = Applier::new(slot, Arc::clone(inbox), Arc::clone(&shared), tasks.clone());
        let applier = Arc::new(applier.with_carrier(view.clone()).with_calls(calls));
        let outlet = Outlet {
            slot,
            local,
            inbox: Arc::clone(inbox),
            shared: Arc::clone(&shared),
        };
        let replica =
            Replica::new(machine, storage, network, &config, outlet).with_factory(factory);
        if config.shard.is_none() {
            tasks.spawn(Arc::clone(&applier).run(replica));
        } else if let Err(error) = Arc::clone(&applier).run_on_thread(replica) {
            let why = format!("the machine's thread cannot start: {error}");
            refusal.get_or_insert_with(|| Halted::until_restart(&why));
        }
        let join = Join {
            slot,
            config: Arc::clone(&config),
            admission: Admission::new(&network, &config).recording(links.probes(), &config),
            core,
            machine: Arc::clone(&applier) as _,
            shared: SharedGuard::new(Arc::clone(&shared)),
            objection: None,
        };
        if let Some(why) = refusal {
            join.refuse(Some(why));
        } else {
            // If the driver has stopped, the request is dropped, which marks the group as ended.
            inbox.notify(Command::Join(Box::new(join)));
            if !config.naming.is_unlisted {
                self.0.discovery.describe_group(config.membership());
            }
            let leadership = shared.leadership.subscribe();
            let shown = Arc::downgrade(&shared);
            // Forming a group takes this long even with all members present, so do not warn sooner.
            let usual = config.consensus().bootstrap_delay + config.consensus().election_timeout;
            waiting::for_members(
                &self.0.discovery,
                config.membership(),
                usual,
                leadership,
                |now| now.online,
                move || {
                    shown.upgrade().is_some_and(|shown| {
                        shown.kept.is_none() && is_forming(&shown.status.lock())
                    })
                },
            );
        }
        GroupInner {
            slot,
            local,
            discovery: self.0.discovery.clone(),
            config,
            when: When::new(
                local,
                shared.leadership.subscribe(),
                shared.progress.subscribe(),
                shared.blocked.subscribe(),
            ),
            shared,
            applier,
            inbox: Arc::clone(inbox),
            view,
            is_guarded: self.is_guarded(),
        }
    }
}
