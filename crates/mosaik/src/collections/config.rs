//! [`CollectionConfig`]: settings of one collection.

use {
    crate::{
        groups::{ConsensusConfig, LogReplaySync, StateMachine},
        tickets::TicketValidator,
    },
    core::{fmt, num::NonZero, time::Duration},
    std::sync::Arc,
};

/// Settings of one collection. Everybody who opens it must use the same ones: with others, they open
/// another collection. Of [`ConsensusConfig`], only some settings have to be the same.
#[derive(Clone, Default)]
pub struct CollectionConfig {
    pub(super) sync: SyncConfig,
    pub(super) consensus: ConsensusConfig,
    pub(super) tickets: Vec<Arc<dyn TicketValidator>>,
    pub(super) writer_tickets: Vec<Arc<dyn TicketValidator>>,
    pub(super) is_without_vote: bool,
}

impl CollectionConfig {
    /// Sets how nodes that come late get the content.
    #[must_use]
    pub const fn with_sync(mut self, sync: SyncConfig) -> Self {
        self.sync = sync;
        self
    }

    /// Sets timing and sizes of the group that replicates the collection.
    ///
    /// **`min_voters` decides what a [`Once`](super::Once) or a successful exchange is worth.** With
    /// the default, 1, writers that cannot see each other each begin a collection of their own. When
    /// they meet, one of the two takes over what the other has, and undoes nothing: of two values
    /// that were each written once, one remains. If `min_voters` is more than half of all writers'
    /// nodes that can ever start, there is only one collection at any time.
    #[must_use]
    pub const fn with_consensus(mut self, consensus: ConsensusConfig) -> Self {
        self.consensus = consensus;
        self
    }

    /// Has this node write without keeping the collection alive, as a reader does: it neither begins a
    /// collection nor counts towards the majority that commits. For processes that come and go. The
    /// others need not use this setting.
    #[must_use]
    pub const fn without_vote(mut self) -> Self {
        self.is_without_vote = true;
        self
    }

    /// Admits only nodes with a ticket that `validator` accepts, as readers and as writers. If there
    /// are several validators, each of them must accept a ticket of the node.
    ///
    /// While the members refuse a node, its writes and strong reads fail with
    /// [`Error::NotAllowed`](super::Error::NotAllowed).
    ///
    /// Without any, every node of the network that knows the collection's id can read and write it.
    #[must_use]
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.tickets.push(Arc::new(validator));
        self
    }

    /// Lets only nodes write that have a ticket which `validator` accepts, besides those that
    /// [`CollectionConfig::require_ticket`] asks for. If there are several validators, each of them must
    /// accept a ticket of the node. Readers need none of these tickets, but the same settings.
    ///
    /// Every member enforces this. What a node writes without a ticket fails with
    /// [`Error::NotAllowed`](super::Error::NotAllowed); if its program sends it all the same, the others
    /// do not heed it, and log who it was. Add the ticket before the collection is opened: a writer that
    /// is opened without one never counts towards the majority that commits.
    #[must_use]
    pub fn require_writer_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.writer_tickets.push(Arc::new(validator));
        self
    }
}

/// Says that `what` is possible, if writers can begin two collections.
pub(super) fn warn_if_it_can_form_twice(consensus: &ConsensusConfig, what: &str) {
    if consensus.min_voters < 2 {
        tracing::warn!(
            "{what}: set `min_voters` to more than half of all writers' nodes, so that writers that \
             cannot see each other do not begin two collections"
        );
    }
}

impl fmt::Debug for CollectionConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CollectionConfig")
            .field("sync", &self.sync)
            .field("consensus", &self.consensus)
            .field("tickets", &self.tickets.len())
            .field("writer_tickets", &self.writer_tickets.len())
            .field("is_without_vote", &self.is_without_vote)
            .finish()
    }
}

impl From<SyncConfig> for CollectionConfig {
    fn from(sync: SyncConfig) -> Self {
        Self::default().with_sync(sync)
    }
}

/// How a node gets the content of a collection if the others have dropped the commands that led to
/// it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyncConfig {
    fetch_batch_size: u64,
    snapshot_ttl: Duration,
    snapshot_request_timeout: Duration,
    fetch_timeout: Duration,
}

impl Default for SyncConfig {
    fn default() -> Self {
        Self {
            fetch_batch_size: 2_000,
            snapshot_ttl: Duration::from_secs(10),
            snapshot_request_timeout: Duration::from_secs(15),
            fetch_timeout: Duration::from_secs(5),
        }
    }
}

impl SyncConfig {
    /// Maximum number of commands to ask one member for at a time. 2,000.
    #[must_use]
    pub const fn with_fetch_batch_size(mut self, fetch_batch_size: u64) -> Self {
        self.fetch_batch_size = fetch_batch_size;
        self
    }

    /// How long a member keeps a copy of the content in memory after somebody last fetched a part of
    /// it. 10 s.
    #[must_use]
    pub const fn with_snapshot_ttl(mut self, snapshot_ttl: Duration) -> Self {
        self.snapshot_ttl = snapshot_ttl;
        self
    }

    /// How long to wait for a member to make such a copy before asking another one. 15 s.
    #[must_use]
    pub const fn with_snapshot_request_timeout(mut self, timeout: Duration) -> Self {
        self.snapshot_request_timeout = timeout;
        self
    }

    /// How long to wait for a part before asking another member. 5 s.
    #[must_use]
    pub const fn with_fetch_timeout(mut self, fetch_timeout: Duration) -> Self {
        self.fetch_timeout = fetch_timeout;
        self
    }

    /// What sets apart collections with these settings; `None` for the default.
    pub(super) fn difference(&self) -> Option<String> {
        let ms = |duration: Duration| duration.as_millis();
        (*self != Self::default()).then(|| {
            format!(
                "sync {}/{}/{}/{}",
                self.fetch_batch_size,
                ms(self.snapshot_ttl),
                ms(self.snapshot_request_timeout),
                ms(self.fetch_timeout),
            )
        })
    }

    pub(super) fn for_machine<M: StateMachine>(&self) -> LogReplaySync<M> {
        LogReplaySync::default()
            .with_batch_size(NonZero::new(self.fetch_batch_size).unwrap_or(NonZero::<u64>::MIN))
            .with_fetch_timeout(self.fetch_timeout)
            .with_state_timeout(self.snapshot_request_timeout)
            .with_state_kept(self.snapshot_ttl)
    }
}
