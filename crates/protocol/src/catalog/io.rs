//! The configuration, inputs and outputs of a catalog.

use {
    super::types::{NodeKey, Record, Version},
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{Digest, Limits, time::UnixMillis},
    std::collections::VecDeque,
};

/// The configuration of a catalog. Durations must not be zero unless stated otherwise.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub me: NodeKey,
    /// The network's id, which every signed statement includes.
    pub network: Digest,
    /// Seed for jitter and for choosing peers. It should differ between nodes and between restarts.
    pub seed: u64,
    /// The wall-clock time at the driver's `Instant::ZERO`.
    pub epoch: UnixMillis,
    /// Limits on entries, the catalog and gossip messages.
    pub limits: Limits,
    /// The key that selects this node's random sample of peers in a large network.
    ///
    /// An attacker who knows it can fill the sample with its own nodes. Default: a hash of `seed`,
    /// which is good enough for simulations only.
    pub secret: Digest,
    /// Time between two of this node's announcements (signed heartbeats), before jitter. In
    /// networks of more than about 650 nodes the interval grows, up to a quarter of
    /// `purge_after`, so that all nodes together make about 14 announcements per second.
    /// Default: 45 s.
    pub announce_interval: Duration,
    /// How much `announce_interval` varies either way, as a fraction in `0.0..=1.0`. Default: 0.5.
    pub announce_jitter: f32,
    /// A peer is removed when its last announcement is older than this. Default: 5 min.
    pub purge_after: Duration,
    /// Anything dated further in the future than this is refused. Default: 50 s.
    pub max_time_drift: Duration,
    /// Time between catalog comparisons with peers, once the comparisons stop finding
    /// differences; up to four times as long among idle nodes. Default: 5 s.
    pub sync_interval: Duration,
    /// Time between two probes of a monitored peer; twice as long with more than 128 peers.
    /// Default: 500 ms.
    pub probe_interval: Duration,
    /// A peer that has been silent for this long, and does not answer probes, is suspected.
    /// Default: 1 s.
    pub suspect_after: Duration,
    /// How long a peer has to refute a suspicion that two nodes have reported. With only one
    /// reporter, the peer has 2.5 times as long. Default: 1.1 s.
    pub refute_within: Duration,
    /// How many leave messages to keep, so that a delayed entry cannot bring back a peer that
    /// has left. Default: 8,192.
    pub tombstones: usize,
    /// Maximum number of queued or in-flight requests for entries. An entry counts once per peer
    /// that offered it, and one peer may use at most a quarter of this limit. Default: 4,096.
    pub pulls: usize,
}

impl Config {
    /// A configuration with the defaults given for each field.
    pub fn new(me: NodeKey, network: Digest, seed: u64, epoch: UnixMillis) -> Self {
        Self {
            me,
            network,
            seed,
            epoch,
            limits: Limits::DEFAULT,
            secret: Digest::hash(&seed.to_le_bytes()),
            announce_interval: Duration::from_secs(45),
            announce_jitter: 0.5,
            purge_after: Duration::from_mins(5),
            max_time_drift: Duration::from_secs(50),
            sync_interval: Duration::from_secs(5),
            probe_interval: Duration::from_millis(500),
            suspect_after: Duration::from_secs(1),
            refute_within: Duration::from_millis(1_100),
            tombstones: 8_192,
            pulls: 4_096,
        }
    }

    /// Returns the maximum size of a broadcast: at least 512 bytes, so any signed statement fits.
    pub(super) fn max_gossip_bytes(&self) -> usize {
        self.limits.gossip_bytes.max(512)
    }

    pub(super) fn fits_gossip(&self, entry_bytes: usize) -> bool {
        // Leave space for the version, variant and length that precede the entry.
        entry_bytes + 16 <= self.max_gossip_bytes()
    }

    pub(super) const fn max_message_bytes(&self) -> usize {
        self.limits.entry_bytes + (256 << 10)
    }

    /// Checks that all values are within their allowed ranges.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let durations = [
            ("announce_interval", self.announce_interval),
            ("purge_after", self.purge_after),
            ("sync_interval", self.sync_interval),
            ("probe_interval", self.probe_interval),
            ("suspect_after", self.suspect_after),
            ("refute_within", self.refute_within),
        ];
        for (name, duration) in durations {
            if duration < Duration::from_millis(1) {
                return Err(ConfigError::TooShort(name));
            }
        }
        if !(0.0..=1.0).contains(&self.announce_jitter) {
            return Err(ConfigError::Jitter(self.announce_jitter));
        }
        let counts = [
            ("tombstones", self.tombstones),
            ("pulls", self.pulls),
            ("limits.catalog_entries", self.limits.catalog_entries),
            ("limits.entry_bytes", self.limits.entry_bytes),
            ("limits.crowd_above", self.limits.crowd_above),
        ];
        match counts.into_iter().find(|(_, count)| *count == 0) {
            Some((name, _)) => Err(ConfigError::Zero(name)),
            None => Ok(()),
        }
    }
}

/// An invalid value in a [`Config`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// A duration is below one millisecond.
    #[error("{0} must be at least one millisecond")]
    TooShort(&'static str),
    /// A limit is zero.
    #[error("{0} must not be zero")]
    Zero(&'static str),
    /// The jitter is outside `0.0..=1.0`.
    #[error("announce_jitter must be between 0 and 1, got {0}")]
    Jitter(f32),
}

/// An event that the driver passes to the catalog.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Input {
    /// Time has passed. The driver must send this at the time given by `Catalog::next_deadline`.
    Tick,
    /// The current wall-clock time, needed only after the system clock has jumped. Republish this
    /// node's entry afterwards, because peers may have refused the old one for its wrong timestamp.
    WallClock(UnixMillis),
    /// A new version of this node's own entry, signed.
    Publish(Bytes),
    /// This node leaves the network. The catalog broadcasts a leave message, and also sends it
    /// directly to the peers that monitor this node.
    Leave,
    /// A signed entry that the program obtained out of band.
    Feed(Bytes),
    /// The program removes a peer from the catalog. The peer returns with its next announcement.
    Remove(NodeKey),
    /// Requests a comparison with this peer's catalog now. Answered by [`Output::Synced`] or
    /// [`Output::SyncFailed`].
    SyncWith(NodeKey),
    /// A broadcast has arrived.
    Gossip {
        /// The neighbour that forwarded it, which is not necessarily its author.
        from: NodeKey,
        /// An encoded [`super::Gossip`].
        bytes: Bytes,
    },
    /// A message from a peer has arrived.
    Message {
        /// The authenticated sender.
        from: NodeKey,
        /// An encoded [`super::Message`].
        bytes: Bytes,
    },
    /// A message or a probe could not be sent to this peer.
    Unreachable(NodeKey),
    /// This node is now connected to the peer, so they can compare catalogs without dialling. A
    /// connection that is used for gossip counts too.
    LinkUp(NodeKey),
    /// The last connection to this peer has ended. This is only a hint: it leads to a probe, not to
    /// a departure.
    LinkDown {
        /// The peer.
        peer: NodeKey,
        /// How the connection ended.
        loss: LinkLoss,
    },
    /// A peer has answered a probe. The round trip is measured from the [`Output::Probe`].
    ProbeAck {
        /// The peer.
        peer: NodeKey,
        /// The nonce of the probe.
        nonce: u64,
    },
    /// Non-discovery traffic arrived from this peer, so it is alive. Reporting this is optional.
    Heard(NodeKey),
    /// The driver has measured a round trip without a probe.
    RttSample {
        /// The peer.
        peer: NodeKey,
        /// The round trip.
        rtt: Duration,
    },
    /// The connection to this peer has missed its keep-alive packets. This leads to a probe.
    Silent(NodeKey),
}

/// How a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkLoss {
    /// One side closed it deliberately.
    Closed,
    /// It timed out or was reset.
    Lost,
}

/// An action or notification that the catalog passes to the driver.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Output {
    /// Broadcast these bytes (an encoded [`super::Gossip`]) to the whole network.
    Broadcast(Bytes),
    /// Send a message (at most `Catalog::max_message_bytes`) to a peer, over an existing connection
    /// if there is one. If that fails, report [`Input::Unreachable`].
    ///
    /// Messages may overtake each other. But if the reply to a comparison overtakes the entries that
    /// were sent before it, the peer reports [`Output::Synced`] before it has them.
    Send {
        /// The receiver.
        peer: NodeKey,
        /// An encoded [`super::Message`].
        bytes: Bytes,
    },
    /// Send a liveness probe to a peer. The peer's driver replies without consulting its catalog.
    Probe {
        /// The peer.
        peer: NodeKey,
        /// A value that the peer echoes in its acknowledgement.
        nonce: u64,
    },
    /// A peer was added to, updated in or removed from the catalog.
    Event(Event),
    /// The comparison requested by [`Input::SyncWith`] is complete. Everything that the peer had
    /// and this node lacked is in the catalog.
    Synced(NodeKey),
    /// The peer is unreachable, or did not answer the comparison in time.
    SyncFailed(NodeKey),
    /// A message, entry or statement was refused. The refusal is also counted in [`Counters`].
    Refused {
        /// The peer that sent it, if any.
        from: Option<NodeKey>,
        /// The reason.
        reason: Refusal,
    },
    /// A peer holds an entry or leave message that is signed with this node's key and is newer
    /// than this node's current entry. The driver should republish the entry with the current
    /// time and a version above the given one.
    Superseded(Version),
    /// The clocks of this node and a peer differ so much that timestamps are refused. Both sides
    /// report this once per peer. Either clock may be wrong.
    ClockDiffers {
        /// The peer.
        peer: NodeKey,
        /// The wall-clock time that the peer reported.
        theirs: UnixMillis,
        /// This node's wall-clock time.
        ours: UnixMillis,
    },
}

/// The queue to which `Catalog::handle` appends. The driver executes its items in order.
pub type Outputs = VecDeque<Output>;

/// A change to the set of live peers in the catalog, or to one of their entries.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A new peer is in the catalog.
    Discovered(Record),
    /// A newer entry has replaced a peer's previous one.
    Updated(Record),
    /// A peer is no longer in the catalog.
    Departed {
        /// The peer.
        peer: NodeKey,
        /// The version of its removed entry.
        version: Version,
        /// The reason.
        departure: Departure,
    },
}

/// Why a peer is no longer in the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Departure {
    /// The peer announced its departure.
    Farewell,
    /// The peer did not answer probes, and did not object in time when reported as unresponsive.
    Down,
    /// The peer's last announcement is older than `Config::purge_after`.
    Silent,
    /// The program removed it.
    Removed,
    /// The peer was dropped from this node's partial view of a large network. It may still be
    /// alive.
    Stranger,
}

/// Why the bytes of an entry are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EntryFault {
    /// The bytes cannot be decoded as an entry.
    #[error("malformed entry")]
    Malformed,
    /// The signature does not match the peer's key.
    #[error("signature is invalid")]
    Signature,
    /// The entry belongs to another network.
    #[error("entry of another network")]
    DifferentNetwork,
    /// The driver's admission check rejected the peer. The peer may be admitted later.
    #[error("the peer is not admitted")]
    NotAdmitted,
}

/// Why a message, entry or statement was refused. Refused data is never added to the catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The message cannot be decoded, or is too large.
    #[error("malformed or oversized message")]
    Message,
    /// The entry exceeds `Limits::entry_bytes`.
    #[error("entry exceeds the size limit")]
    EntryTooLarge,
    /// The [`Authority`](super::Authority) refused the entry.
    #[error(transparent)]
    Entry(#[from] EntryFault),
    /// The statement's signature does not match its author's key.
    #[error("signature of a statement is invalid")]
    Signature,
    /// The date is further in the future than `max_time_drift`.
    #[error("dated in the future")]
    FutureDated,
    /// The timestamp is older than `purge_after`.
    #[error("older than the purge time")]
    Stale,
    /// The data is not newer than the stored data: a replay, or a duplicate from gossip.
    #[error("not newer than what is known")]
    Superseded,
    /// The peer has left the network, and this data is no newer than its leave message.
    #[error("the peer has departed")]
    Departed,
    /// The catalog has reached `Limits::catalog_entries` or `Limits::catalog_bytes`.
    #[error("the catalog is full")]
    CatalogFull,
    /// A report of an unresponsive peer is from, or about, a peer that is not in the catalog.
    #[error("suspicion names an unknown peer")]
    Stranger,
    /// A report of an unresponsive peer names an entry version or incarnation that this node
    /// has never seen the peer announce.
    #[error("suspicion names an unannounced version or incarnation")]
    Unannounced,
    /// The entry to publish is not this node's, or not newer than the last one.
    #[error("not a newer entry of this node")]
    NotMine,
    /// The peer is outside this node's partial view of a large network.
    #[error("entry is outside this node's partial view")]
    OfNoInterest,
}

/// Counters since the catalog was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Peers that have entered the catalog.
    pub discovered: u64,
    /// Entries that a newer one has replaced.
    pub updated: u64,
    /// Peers that have left the catalog, for any reason.
    pub departed: u64,
    /// Peers that failure detection has removed; included in `departed`.
    pub down: u64,
    /// The number of catalog comparisons with peers that this node has started.
    pub syncs: u64,
    /// The number of catalog comparisons, started by this node or a peer, that found a difference.
    pub differences: u64,
    /// The number of entries requested from peers because the local copy was outdated or missing.
    pub pulls: u64,
    /// Requests that were given up because the source did not have or deliver the entry, or because
    /// too many were queued.
    pub pulls_dropped: u64,
    /// The number of received announcements that were newer than the last one known for their peer.
    pub announcements: u64,
    /// How often this node has reported a peer as unresponsive.
    pub suspicions: u64,
    /// How often this node was reported as unresponsive and announced that it is still alive.
    pub refutations: u64,
    /// The number of departures that were forgotten early to stay within `Config::tombstones`.
    pub tombstones_dropped: u64,
    /// Entries of down peers that were evicted because the catalog was full.
    pub evicted: u64,
    /// Malformed or oversized messages.
    pub refused_messages: u64,
    /// Entries or statements that are malformed, wrongly signed or from another network, and
    /// suspicions that name an unknown peer or version.
    pub refused_invalid: u64,
    /// Entries or statements that are too old or dated too far in the future.
    pub refused_time: u64,
    /// Entries refused because they were too large or the catalog was full.
    pub refused_room: u64,
    /// Data refused as outdated: replays, duplicates from gossip, and entries of departed peers.
    pub refused_old: u64,
    /// Entries discarded because they are outside this node's partial view of a large network.
    pub passed_over: u64,
    /// How often this node has broadcast its topics (the ids of its streams, functions, groups and
    /// tags) to find related peers in a large network.
    pub calls: u64,
}

impl Counters {
    /// Counts a refusal.
    pub fn count(&mut self, refusal: Refusal) {
        let counter = match refusal {
            Refusal::Message => &mut self.refused_messages,
            Refusal::Entry(_)
            | Refusal::Signature
            | Refusal::Stranger
            | Refusal::Unannounced
            | Refusal::NotMine => &mut self.refused_invalid,
            Refusal::FutureDated | Refusal::Stale => &mut self.refused_time,
            Refusal::EntryTooLarge | Refusal::CatalogFull => &mut self.refused_room,
            Refusal::Superseded | Refusal::Departed => &mut self.refused_old,
            Refusal::OfNoInterest => &mut self.passed_over,
        };
        *counter += 1;
    }
}
