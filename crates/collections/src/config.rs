//! [`CollectionConfig`]: settings of one collection.

use {
    super::{
        Migratable,
        migration::{Conversion, Migration},
        site::Site,
    },
    core::{num::NonZero, time::Duration},
    mosaik_groups::{ConsensusConfig, Groups, LogReplaySync, StateMachine, secrets::GroupSecret},
    mosaik_node::Secret,
    mosaik_peers::{primitives::Digest, tickets::TicketValidator, util::impl_debug},
    parking_lot::Mutex,
    std::{
        collections::BTreeSet,
        sync::{Arc, Once},
    },
};

/// The text that precedes the version in a description.
pub(super) const VERSION: &str = ", version ";

/// Settings of a collection. Nodes share a collection only if they open it with the same
/// settings. Only `without_vote` and some fields of [`ConsensusConfig`] may differ.
#[derive(Clone, Default)]
pub struct CollectionConfig {
    pub(super) sync: SyncConfig,
    pub(super) consensus: ConsensusConfig,
    #[doc(hidden)]
    pub tickets: Vec<Arc<dyn TicketValidator>>,
    #[doc(hidden)]
    pub writer_tickets: Vec<Arc<dyn TicketValidator>>,
    #[doc(hidden)]
    pub secret: GroupSecret,
    /// See [`Secret::weakness`].
    pub(super) weakness: Option<&'static str>,
    pub(super) is_without_grants: bool,
    pub(super) is_with_voters: bool,
    pub(super) is_without_vote: bool,
    pub(super) is_without_keepers: bool,
    pub(super) version: u32,
    pub(super) migration: Option<Arc<dyn Migration>>,
    pub(super) may_lack_predecessor: bool,
    pub(super) changes_meaning: bool,
}

impl CollectionConfig {
    /// Sets how late joiners fetch the content.
    #[must_use]
    pub const fn with_sync(mut self, sync: SyncConfig) -> Self {
        self.sync = sync;
        self
    }

    /// Sets the consensus settings of the group that replicates the collection.
    ///
    /// Without servers or seeds, writers on machines that cannot see each other each found the
    /// collection, and the losing side of the later merge gets an error. A `min_voters` of more
    /// than half of all writers prevents that.
    #[must_use]
    pub const fn with_consensus(mut self, consensus: ConsensusConfig) -> Self {
        self.consensus = consensus;
        self
    }

    /// Sets the [`min_voters`](ConsensusConfig::min_voters) and
    /// [`max_voters`](ConsensusConfig::max_voters) of the consensus settings.
    ///
    /// On a network that reaches other machines, a node founds a [`Lock`](super::Lock) without
    /// servers only with a data directory and this setting, or a `min_voters` above 1. A value of 1
    /// declares this node the only founder; with a `max_voters` of 5, it keeps the default's id, so
    /// the other nodes need no setting.
    #[must_use]
    pub const fn with_voters(mut self, min_voters: u32, max_voters: u32) -> Self {
        self.is_with_voters = true;
        self.with_found_voters(min_voters, max_voters)
    }

    pub(super) const fn has_stated_voters(&self) -> bool {
        self.is_with_voters || self.consensus.min_voters > 1
    }

    /// Like [`Self::with_voters`], for the numbers that a search has found or assumed.
    #[doc(hidden)]
    #[must_use]
    pub const fn with_found_voters(mut self, min_voters: u32, max_voters: u32) -> Self {
        self.consensus.min_voters = min_voters;
        self.consensus.max_voters = max_voters;
        self
    }

    /// Makes this node a non-voting writer, which neither bootstraps the collection nor counts
    /// towards its quorum. Suits short-lived processes. Other nodes need not match this setting.
    #[must_use]
    pub const fn without_vote(mut self) -> Self {
        self.is_without_vote = true;
        self
    }

    /// Exempts the collection from this node's role: its writers found it
    /// and vote, and the promises of keepers do not apply. Set this on all of its nodes that have a
    /// role.
    ///
    /// Grants do not cover such a collection. Under [credentials](mosaik_peers::credentials), it therefore
    /// opens only with a [secret](Self::with_secret), a [ticket rule](Self::require_ticket) or
    /// [`without_grants`](Self::without_grants).
    #[must_use]
    pub const fn without_keepers(mut self) -> Self {
        self.is_without_keepers = true;
        self
    }

    /// Lets every service read and write a collection [`without_keepers`](Self::without_keepers).
    /// This has no effect on other collections, and is not part of the id.
    #[must_use]
    pub const fn without_grants(mut self) -> Self {
        self.is_without_grants = true;
        self
    }

    /// Gives the collection a new identity, for a change that would otherwise keep it, such as a
    /// new required field. The default is 1, and 0 means the same. See
    /// [`migrating_from`](Self::migrating_from).
    #[must_use]
    pub const fn with_version(mut self, version: u32) -> Self {
        self.version = version;
        self
    }

    /// Appends the version to a collection's description, unless that has one.
    pub(super) fn versioned(&self, description: &str) -> String {
        match self.version {
            version @ 2.. if !description.contains(VERSION) => {
                format!("{description}{VERSION}{version}")
            }
            _ => description.to_owned(),
        }
    }

    /// Fills the collection, of the type `New`, from the one that has the same name, the type `Old`
    /// and the settings `old`. This happens once, however many nodes open the collection, and any
    /// of them continues after a crash.
    ///
    /// ```
    /// use mosaik::collections::{CollectionConfig, Map};
    ///
    /// let config = CollectionConfig::default().migrating_from::<Map<String, u32>, Map<String, u64>>(
    ///     CollectionConfig::default(),
    ///     |(name, cents)| Ok((name, u64::from(cents))),
    /// );
    /// ```
    ///
    /// The new collection comes [online](super::When::online) when it has every entry. The old one
    /// is sealed, and its writes fail with [`Error::Migrated`](super::Error::Migrated). If
    /// `convert` fails or panics, or gives two entries one key, the old collection stays in use,
    /// and [`When::unusable`](super::When::unusable) names the entry. `convert` runs at least twice
    /// for each entry, on a thread that may block, and must give the same result each time.
    ///
    /// If the new collection has a secret or a [ticket rule](Self::require_ticket) that the old one
    /// lacks, the old content is erased once it has been copied. Otherwise it stays.
    #[must_use]
    pub fn migrating_from<Old: Migratable, New: Migratable>(
        mut self,
        old: Self,
        convert: impl Fn(Old::Entry) -> Result<New::Entry, Box<dyn core::error::Error + Send + Sync>>
        + Send
        + Sync
        + 'static,
    ) -> Self {
        self.migration = Some(Arc::new(Conversion::<Old, New> {
            old,
            convert: Box::new(convert),
        }));
        self
    }

    /// Declares that the [migration](Self::migrating_from) changes what the values mean, as from
    /// euros to cents.
    ///
    /// Python handles that state no version otherwise follow a migration if their types fit. They
    /// are refused after this one, and after all later ones. This has no effect on a migration that
    /// is complete.
    #[must_use]
    pub const fn changing_meaning(mut self) -> Self {
        self.changes_meaning = true;
        self
    }

    /// Lets a [migration](Self::migrating_from) start empty if no node with the old collection is
    /// found, as in a new installation. Otherwise it waits for one, unless keepers know that there
    /// is none.
    ///
    /// **If the old collection's nodes are only down or cut off, its content is left behind.**
    #[must_use]
    pub const fn allow_missing_predecessor(mut self) -> Self {
        self.may_lack_predecessor = true;
        self
    }

    /// Applies the key `configure` of `collection!`.
    #[doc(hidden)]
    #[must_use]
    pub fn configure(self, change: impl FnOnce(Self) -> Self) -> Self {
        change(self)
    }

    /// Returns whether a zone or keepers make sure that the collection is founded only once.
    pub(super) fn is_founded_once(&self, groups: &Groups) -> bool {
        groups.is_guarded() || groups.has_role() && !self.is_without_keepers
    }

    /// Admits only nodes that have `secret`, as readers and as writers.
    ///
    /// Without a secret, tickets or grants, every node that the network admits can read and write
    /// the collection. The secret is never sent, stored or shown, but peers can test guesses
    /// against the group's id. This call takes some milliseconds; clone the result for further
    /// collections.
    ///
    /// Another secret, or none, opens another collection. If a voter in the catalog or this node's
    /// data directory has such a collection, the log and the reports show the problem
    /// `different secret`. With a text of fewer than 32 characters, the collection never comes
    /// online, and writes fail with [`Error::Halted`](super::Error::Halted).
    #[must_use]
    pub fn with_secret(mut self, secret: impl Into<Secret>) -> Self {
        let salt = Digest::hash(b"mosaik.collections.secret");
        let secret = secret.into();
        let key = secret.stretch(&salt);
        self.secret = key.map_or(GroupSecret::Empty, GroupSecret::Some);
        self.weakness = secret.weakness();
        self
    }

    /// Admits only nodes with a ticket that `validator` accepts, as readers and as writers. If
    /// there are several validators, each of them must accept a ticket of the node.
    ///
    /// While the members refuse a node, its writes and strong reads fail with
    /// [`Error::NotAllowed`](super::Error::NotAllowed).
    ///
    /// Without a validator or a secret, any node that knows the collection's id can read and write
    /// it.
    #[must_use]
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.tickets.push(Arc::new(validator));
        self
    }

    /// Restricts writes to nodes with a ticket that `validator` accepts. Writers also need the
    /// tickets that [`CollectionConfig::require_ticket`] requires. With several validators,
    /// each must accept one of the node's tickets. Readers need no writer ticket, but must use
    /// the same settings.
    ///
    /// Writes without a ticket fail with [`Error::NotAllowed`](super::Error::NotAllowed). If a
    /// node sends such writes anyway, every member ignores them and logs the sender. Add the
    /// ticket to the node before opening the collection: a writer opened without one never
    /// counts towards the quorum.
    #[must_use]
    pub fn require_writer_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.writer_tickets.push(Arc::new(validator));
        self
    }

    pub(super) const fn secret_digest(&self) -> Option<Digest> {
        match self.secret {
            GroupSecret::Some(secret) => Some(secret),
            GroupSecret::None | GroupSecret::Empty => None,
        }
    }

    pub(super) const fn has_secret(&self) -> bool {
        !matches!(self.secret, GroupSecret::None)
    }

    /// Warns, once per process, if anyone on the internet who knows the names can write. A node
    /// without a vote leaves the warning to the nodes that keep the collection.
    pub(super) fn warn_if_open_to_internet(&self, site: &Site) {
        static WARNED: Once = Once::new();
        let is_protected = self.has_secret()
            || !self.tickets.is_empty()
            || !self.writer_tickets.is_empty()
            || site.discovery.links().is_restricted();
        if site.is_public && !is_protected && !self.is_without_vote {
            WARNED.call_once(|| {
                tracing::warn!(
                    target: "mosaik::collections",
                    "anyone on the internet who knows or guesses the names of this network and of \
                     a collection can read and write it: give it a secret \
                     (`CollectionConfig::with_secret`, --collection-secret-file), require tickets, \
                     or give the network a key"
                );
            });
        }
    }
}

/// Warns if `consensus` allows a split brain, once per process for each consequence `what`.
pub(super) fn warn_if_split_brain_possible(
    consensus: &ConsensusConfig,
    is_founded_once: bool,
    what: &'static str,
) {
    static WARNED: Mutex<BTreeSet<&str>> = Mutex::new(BTreeSet::new());
    if consensus.min_voters < 2 && !is_founded_once && WARNED.lock().insert(what) {
        warn!(
            "{what} if writers cannot see each other. Run `mosaik server`, and give this node the role \
             `client` (`NetworkBuilder::with_role`). Unlike raising `min_voters`, that keeps existing data"
        );
    }
}

impl_debug! {
    CollectionConfig {
        sync,
        consensus,
        tickets: .tickets.len(),
        writer_tickets: .writer_tickets.len(),
        has_secret: .has_secret(),
        is_without_vote,
        is_without_keepers,
        version,
        ..
    }
}

impl From<SyncConfig> for CollectionConfig {
    fn from(sync: SyncConfig) -> Self {
        Self::default().with_sync(sync)
    }
}

/// Settings for catching up from a snapshot after the log has been compacted.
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
    /// Sets the maximum number of commands that a node requests from another member at a time
    /// while it catches up. Default: 2,000.
    #[must_use]
    pub const fn with_fetch_batch_size(mut self, fetch_batch_size: u64) -> Self {
        self.fetch_batch_size = fetch_batch_size;
        self
    }

    /// Sets how long a member keeps a snapshot in memory after the last fetch. Default: 10 s.
    #[must_use]
    pub const fn with_snapshot_ttl(mut self, snapshot_ttl: Duration) -> Self {
        self.snapshot_ttl = snapshot_ttl;
        self
    }

    /// Sets how long to wait for a snapshot before trying another member. Default: 15 s.
    #[must_use]
    pub const fn with_snapshot_request_timeout(mut self, timeout: Duration) -> Self {
        self.snapshot_request_timeout = timeout;
        self
    }

    /// Sets how long to wait for a chunk before trying another member. Default: 5 s.
    #[must_use]
    pub const fn with_fetch_timeout(mut self, fetch_timeout: Duration) -> Self {
        self.fetch_timeout = fetch_timeout;
        self
    }

    /// Formats these settings for inclusion in the collection's description. Returns `None` if
    /// they are the defaults.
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

#[cfg(test)]
mod tests {
    use {super::*, std::fs, testkit::TempDir};

    #[test]
    fn each_split_brain_warning_is_logged_once() {
        let directory = TempDir::new("log");
        let path = directory.file("log");
        let logger = tracing_subscriber::fmt().with_writer(fs::File::create(&path).unwrap());
        let voters = |min_voters| ConsensusConfig {
            min_voters,
            ..ConsensusConfig::default()
        };
        tracing::subscriber::with_default(logger.finish(), || {
            for _ in 0..3 {
                warn_if_split_brain_possible(&voters(1), false, "first risk");
                warn_if_split_brain_possible(&voters(1), false, "second risk");
                warn_if_split_brain_possible(&voters(2), false, "no risk");
                warn_if_split_brain_possible(&voters(1), true, "no risk");
            }
        });
        let log = fs::read_to_string(path).unwrap();
        let counts = ["first risk", "second risk", "no risk"].map(|what| log.matches(what).count());
        assert_eq!(counts, [1, 1, 0], "{log}");
    }
}
