//! The interface between a group and the task that plays its node's role (`mosaik_node::cluster`).

use {
    super::{
        GroupConfig,
        driver::{peer_key, setup::Shared},
        grants::Grants,
        leading::Leading,
        peer_policy::{Intent, PeerPolicy},
    },
    bytes::Bytes,
    core::sync::atomic::AtomicBool,
    futures::future::BoxFuture,
    mosaik_peers::{
        credentials::Access,
        util::{
            GroupId, PeerId,
            inspection::report::{Problem, Subject, TopicReport},
        },
    },
    mosaik_protocol::consensus::Keeping,
    mosaik_state::cluster::Generation,
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, HashMap},
        io,
        sync::Arc,
    },
    tokio::{sync::Notify, time::Instant},
};

/// Who hosts a group if its node has a role. Not part of the group's id.
#[derive(Clone, Default)]
pub enum HostingMode {
    /// Keepers whose programs join the group.
    #[default]
    Embedded,
    /// Like `Embedded`, and also servers, which open the collection from this description. The
    /// description contains the key.
    Described(Bytes),
    /// Like `Embedded`, and the registry lists the group by this description of a machine.
    Machine(Bytes),
    /// The group is the registry of this many keepers.
    Registry(u32),
    /// The group's own writers, as on a node without a role.
    Exempt,
}

/// A node's role, as far as its groups need to know it.
pub(super) struct NodeRole {
    pub(super) is_client: bool,
    pub(super) access: Option<Arc<Access>>,
    pub(super) signals: Arc<Signals>,
}

/// Wakes the tasks that play the role.
#[derive(Default)]
pub struct Signals {
    pub proposed: Notify,
    pub requested: Notify,
}

/// One topic of a group, for reports.
pub struct TopicSummary {
    pub subject: Subject,
    /// The number of the topic's commands that this member has applied.
    pub version: u64,
    /// Who may use the topic.
    pub access: String,
    pub report: TopicReport,
}

/// Returns whether this generation of an object has been dropped.
pub type IsDropped<'a> = &'a dyn Fn(&GroupId, Generation) -> bool;

/// What lower layers need from the topics that a group holds. `server/topics/log/attachment.rs`
/// implements it.
pub trait HeldTopics: Send + Sync {
    /// Returns whether the group is a shared log, rather than one topic's own.
    fn is_shared(&self) -> bool;

    /// Describes each topic. Locks the group's status.
    fn summaries(&self, group: &Shared) -> Vec<TopicSummary>;

    /// Returns the ids of the topics whose files the group uses.
    fn topics(&self) -> Vec<GroupId>;

    /// Returns the topics' problems. The group's status has only one of each kind.
    fn problems(&self) -> Vec<Problem>;

    /// Names a topic of which this member may lack items. Empty topics count if `includes_empty`.
    fn incomplete(&self, includes_empty: bool) -> Option<String>;

    /// Returns whether the group has taken this topic over from the topic's own group.
    fn has_taken_over(&self, topic: &GroupId) -> bool;

    fn has_dropped(&self, is_dropped: IsDropped<'_>) -> bool;

    /// Removes the files of the dropped topics that the group no longer has. May block.
    fn erase_files(&self, is_dropped: IsDropped<'_>) -> io::Result<()>;

    /// Ends the writes to the topics' files. May block.
    fn close_files(&self);

    /// Removes the files that the topics' states no longer list. May block.
    fn sweep_files(&self) -> io::Result<()>;
}

/// What lower layers need from a machine's tables.
pub trait HeldTables: Send + Sync {
    /// Returns whether the tables have had a file.
    fn has_files(&self) -> bool;

    /// Ends all writes to the directory, because the group has ended. May block, and may be called
    /// again.
    fn close(&self);

    /// Adds an entry to the log, and resolves once this member has rewritten its tables without the
    /// removed rows. The caller sets no timeout, so this must fail if it cannot go on.
    fn purge(&self) -> BoxFuture<'static, io::Result<()>>;

    /// Deletes every file that neither the stored snapshot nor the state needs. Fails if such a file
    /// has to stay for now.
    fn sweep(&self) -> BoxFuture<'static, io::Result<()>>;
}

/// The most peers whose requests can wait in one group. Further peers must repeat theirs.
const MAX_REQUESTS: usize = 64;

/// The state of a group under keepers.
pub struct RoleState {
    pub(crate) is_client: bool,
    /// Set if the node has credentials.
    pub grants: Option<Grants>,
    /// The list of keepers and the bootstrap rule, for the consensus core.
    pub(crate) keeping: Mutex<Keeping>,
    /// The latest genesis that the core wants recorded.
    pub genesis: Mutex<Option<Bytes>>,
    /// The incarnation for which the core wants this node's seat.
    pub claim: Mutex<Option<u64>>,
    /// When a client next asks the keepers about the group.
    pub ask_at: Mutex<Instant>,
    /// When each kind of problem began, so that brief ones are not reported.
    pub troubled: Mutex<HashMap<&'static str, Instant>>,
    /// `None` until the role's task has seen the group. Until then, the group bonds with no peer.
    pub(crate) peer_policy: Mutex<Option<PeerPolicy>>,
    /// The peers that wait for more rights than the policy gives them.
    pub requests: Mutex<BTreeMap<PeerId, Intent>>,
    pub(crate) leading: Mutex<Leading>,
    pub is_dropped: AtomicBool,
    /// On a client, whether the keepers have had the group while this member was running.
    pub was_listed: AtomicBool,
    /// On a server, whether this member's copy has been complete. Until then, it may be moving
    /// here.
    pub has_arrived: AtomicBool,
    signals: Arc<Signals>,
}

impl RoleState {
    pub(super) fn new(role: &NodeRole, config: &GroupConfig) -> Option<Self> {
        let mut keeping = Keeping::default();
        keeping.is_client = role.is_client;
        match &config.hosting_mode {
            HostingMode::Exempt => return None,
            HostingMode::Registry(of) => keeping.registry_of = Some(*of),
            HostingMode::Embedded | HostingMode::Machine(_) | HostingMode::Described(_) => {}
        }
        Some(Self {
            is_client: role.is_client,
            grants: Grants::new(role, config),
            keeping: Mutex::new(keeping),
            genesis: Mutex::default(),
            claim: Mutex::default(),
            ask_at: Mutex::new(Instant::now()),
            troubled: Mutex::default(),
            peer_policy: Mutex::default(),
            requests: Mutex::default(),
            leading: Mutex::default(),
            is_dropped: false.into(),
            was_listed: false.into(),
            has_arrived: false.into(),
            signals: Arc::clone(&role.signals),
        })
    }

    pub(super) fn request(&self, peer: PeerId, intent: Intent) {
        let mut requests = self.requests.lock();
        if requests.len() < MAX_REQUESTS {
            let known = requests.entry(peer).or_insert(intent);
            *known = intent.max(*known);
        }
        self.signals.requested.notify_one();
    }

    pub(super) fn lists(&self, peer: &PeerId) -> bool {
        self.keeping.lock().keepers.contains(&peer_key(peer))
    }
}

impl Shared {
    /// Asks the node's role to record `genesis`.
    pub(super) fn propose(&self, genesis: Bytes) {
        if let Some(kept) = &self.kept {
            *kept.genesis.lock() = Some(genesis);
            self.note_change();
            kept.signals.proposed.notify_one();
        }
    }

    /// Asks the node's role to claim this node's seat for `incarnation`.
    pub(super) fn claim_seat(&self, incarnation: u64) {
        if let Some(kept) = &self.kept {
            *kept.claim.lock() = Some(incarnation);
            self.note_change();
            kept.signals.proposed.notify_one();
        }
    }

    pub fn peer_policy(&self) -> Option<PeerPolicy> {
        *self.kept.as_ref()?.peer_policy.lock()
    }

    pub fn is_dormant(&self) -> bool {
        self.peer_policy().is_some_and(|policy| policy.is_dormant)
    }

    /// Returns the servers that should vote, as last passed to the core.
    pub fn listed_keepers(&self) -> Vec<mosaik_primitives::Digest> {
        let keepers = self
            .kept
            .iter()
            .flat_map(|kept| kept.keeping.lock().keepers.clone());
        keepers
            .map(|key| mosaik_primitives::Digest::from_bytes(key.0))
            .collect()
    }

    /// Returns the group's topics if it is a shared log.
    pub fn shared_log(&self) -> Option<&dyn HeldTopics> {
        Some(&**self.topics.get()?).filter(|topics| topics.is_shared())
    }

    /// Describes the group's topics, if it has any. Locks `status`.
    pub fn topic_summaries(&self) -> Vec<TopicSummary> {
        let topics = self.topics.get();
        topics.map_or_default(|topics| topics.summaries(self))
    }

    /// Names one of the group's topics of which this member may lack items.
    pub fn incomplete_topic(&self) -> Option<String> {
        self.topics.get()?.incomplete(true)
    }

    pub fn grants(&self) -> Option<&Grants> {
        self.kept.as_ref()?.grants.as_ref()
    }

    /// Returns whether the group's grants are enforced, and not only reported.
    pub(crate) fn enforces_grants(&self) -> bool {
        self.grants().is_some_and(|grants| grants.access.enforces())
    }

    /// Returns whether `peer` is one of the group's listed keepers.
    pub(crate) fn lists_keeper(&self, peer: &PeerId) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.lists(peer))
    }

    pub fn is_dropped(&self) -> bool {
        self.kept
            .as_ref()
            .is_some_and(|kept| kept.is_dropped.load(core::sync::atomic::Ordering::Acquire))
    }

    /// Returns whether this node keeps the group in the role of a keeper.
    pub fn is_keeper(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| !kept.is_client)
    }

    pub fn has_only_listed_voters(&self) -> bool {
        let voters = self.voters();
        self.kept
            .as_ref()
            .is_some_and(|kept| voters.iter().all(|voter| kept.lists(voter)))
    }

    /// Returns the ids of the group's voters.
    pub(crate) fn voters(&self) -> Vec<PeerId> {
        let status = self.status.lock();
        status.voters().map(|voter| voter.peer).collect()
    }

    /// Returns whether this node, `local`, is a client and has no vote. A client may still have one
    /// from before it took its role.
    pub(super) fn is_non_voting_client(&self, local: &PeerId) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.is_client)
            && self
                .status
                .lock()
                .voters()
                .all(|voter| voter.peer != *local)
    }

    /// Returns whether this member knows that the group has had a leader.
    pub fn has_history(&self) -> bool {
        let status = self.status.lock();
        status.lineage.is_some()
            && (status.is_membership_committed
                || status.log_entries > 1
                || status.last.as_u64() > 0)
    }

    /// Returns the first lineage of the group, if it has a history.
    pub fn root(&self) -> Option<mosaik_primitives::Digest> {
        self.has_history().then(|| self.status.lock().root)
    }
}
