//! A member's configuration and the protocol's fixed limits.

use {
    super::{
        ids::{GroupKeyId, PeerKey},
        membership::Preference,
        profile::ProcessId,
    },
    core::time::Duration,
};

/// Bounds on everything a peer can make a member hold or send.
pub mod limits {
    /// Maximum number of members in a group, counting voters, learners and observers.
    pub const MEMBERS: usize = 1_024;
    /// Maximum number of voters that can be configured.
    pub const VOTERS: u32 = 31;
    /// Maximum number of voters without durable storage that a member tracks. It is twice `VOTERS`,
    /// to hold the voters of both the old and the new membership.
    pub const VOLATILE: usize = 2 * VOTERS as usize;
    /// Maximum number of ancestors (earlier Raft histories that it continues) that a lineage
    /// remembers. Any older ancestor is treated as a fork of the group.
    pub const ANCESTORS: usize = 64;
    /// Maximum number of former identities that the disk of a guarded member remembers.
    pub const FORMER: usize = 16;
    /// Maximum number of commands in one entry.
    pub const ENTRY_COMMANDS: usize = 65_536;
    /// Maximum size of an encoded entry body, in bytes.
    pub const ENTRY_BYTES: usize = 32 << 20;
    /// Maximum number of runs (ranges of consecutive operation ids) in one entry.
    pub const ENTRY_RUNS: usize = 4_096;
    /// Maximum number of entries in one append message.
    pub const APPEND_ENTRIES: usize = 1_024;
    /// Maximum size of an encoded message, in bytes.
    pub const MESSAGE_BYTES: usize = 48 << 20;
    /// Maximum number of command sources (origins) that are tracked to detect duplicate commands.
    pub const WINDOW_ORIGINS: usize = 1_024;
    /// Maximum number of runs remembered per proposer to detect duplicates. A run is a range of
    /// commands that are consecutive both in sequence number and in the log, so a group's only
    /// writer needs just one run.
    pub const WINDOW_RUNS: usize = 32;
    /// Uncommitted bytes at which a leader stops accepting commands. The last accepted entry may
    /// exceed the limit, so a single entry always fits.
    pub const BACKLOG_BYTES: usize = 64 << 20;
    /// Maximum number of messages held back until a write is persisted. Any more are dropped.
    pub const HELD_MESSAGES: usize = 4_096;
    /// Maximum number of peers without a lineage that a member tracks during bootstrap.
    pub const FRESH_MEMBERS: usize = 1_024;
    /// Maximum number of strong reads that may be pending at the same time, across all callers.
    pub const PENDING_READS: usize = 65_536;
    /// Maximum number of proposals that may await their outcome at the same time.
    pub const PENDING_PROPOSALS: usize = 65_536;
}

/// What to do when this lineage loses a merge with another lineage of the same group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum MergePolicy {
    /// Join the winner and resubmit this lineage's committed commands, each once.
    #[default]
    Resubmit,
    /// Join the winner and discard this lineage's commands.
    Discard,
    /// Never join the other lineage, so that the two stay separate.
    Refuse,
}

/// Configuration of one member of one group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The group's id. Members of other groups are ignored.
    pub group: GroupKeyId,
    /// This node.
    pub peer: PeerKey,
    /// The incarnation to use if the store has none. Must exceed every earlier incarnation of this
    /// node; the wall-clock time at startup is sufficient.
    pub incarnation: u64,
    /// The role that this member asks for.
    pub preference: Preference,
    /// The id of this process if the member's state is only in memory, or `None` if it is on disk.
    pub process: Option<ProcessId>,
    /// Seed for timer jitter and for the ids of new lineages. It should differ between members.
    pub seed: u64,
    /// Time between heartbeats. Default: 500 ms.
    pub heartbeat_interval: Duration,
    /// Maximum random delay added to each heartbeat. Default: 150 ms.
    pub heartbeat_jitter: Duration,
    /// How many heartbeats a voter may miss before it is considered dead. A dead voter is
    /// replaced by a learner. Without a replacement, it is removed only if that lowers the
    /// number of votes needed for a majority. Default: 10.
    pub max_missed_heartbeats: u32,
    /// Time without hearing the leader after which a follower may campaign. Default: 2 s.
    pub election_timeout: Duration,
    /// Maximum random delay added to the election timeout. Default: 500 ms.
    pub election_timeout_jitter: Duration,
    /// How long a member without a log waits for peers before it bootstraps a new group.
    /// Default: 3 s.
    pub bootstrap_delay: Duration,
    /// Bootstrap before `bootstrap_delay` is over if all discovered members have been connected for
    /// this long. Default: 200 ms.
    pub settle_delay: Duration,
    /// How long a proposal may wait for its outcome. Default: 2 s.
    pub forward_timeout: Duration,
    /// How long a strong read may wait before it fails. Default: 2 s.
    pub query_timeout: Duration,
    /// Minimum number of voters needed to bootstrap. Part of the group's identity. Default: 1.
    pub min_voters: u32,
    /// Maximum number of voters; further members stay learners. Part of the group's identity.
    /// Default: 5.
    pub max_voters: u32,
    /// What to do when another lineage of the group wins a merge. Default: resubmit.
    pub merge: MergePolicy,
    /// Whether to fail this member's pending proposals when its lineage loses a merge. Set it if
    /// commands refer to state that the merge replaces, such as leases. Default: `false`.
    pub merge_fails_proposals: bool,
    /// Whether hosts may roll back or copy disks. Every process must then have a new `peer` key,
    /// and starts a lineage only with a [`Permit`](super::Permit), by order or as a tie-breaker.
    /// All members of a group must agree on this. Default: `false`.
    pub guarded: bool,
    /// Whether an idle group stops heartbeats and relies on the driver to report lost links.
    pub quiesce: bool,
    /// Maximum command bytes per entry, unless a single proposal is larger. Default: 256 KiB.
    pub batch_bytes: usize,
    /// Maximum command bytes per proposal. Default: 16 MiB.
    pub proposal_bytes: usize,
    /// Maximum entry bytes per append message, unless a single entry is larger. Default: 1 MiB.
    pub append_bytes: usize,
    /// Limit on unacknowledged bytes in flight to one member. Default: 8 MiB.
    pub inflight_bytes: usize,
    /// Limit on unacknowledged append messages in flight to one member. Default: 64.
    pub inflight_appends: usize,
    /// Maximum total size of this member's pending proposals. Default: 64 MiB.
    pub pending_bytes: usize,
    /// Bytes of applied entries kept in memory to send to slightly lagging members. Default: 1 MiB.
    pub cache_bytes: usize,
    /// Limit on bytes emitted to the driver and not yet reported as applied. Default: 16 MiB.
    pub apply_bytes: usize,
}

impl Config {
    /// Creates the default configuration for `peer` in `group`.
    pub const fn new(group: GroupKeyId, peer: PeerKey, incarnation: u64, seed: u64) -> Self {
        Self {
            group,
            peer,
            incarnation,
            preference: Preference::Normal,
            process: None,
            seed,
            heartbeat_interval: Duration::from_millis(500),
            heartbeat_jitter: Duration::from_millis(150),
            max_missed_heartbeats: 10,
            election_timeout: Duration::from_secs(2),
            election_timeout_jitter: Duration::from_millis(500),
            bootstrap_delay: Duration::from_secs(3),
            settle_delay: Duration::from_millis(200),
            forward_timeout: Duration::from_secs(2),
            query_timeout: Duration::from_secs(2),
            min_voters: 1,
            max_voters: 5,
            merge: MergePolicy::Resubmit,
            merge_fails_proposals: false,
            guarded: false,
            quiesce: true,
            batch_bytes: 256 << 10,
            proposal_bytes: 16 << 20,
            append_bytes: 1 << 20,
            inflight_bytes: 8 << 20,
            inflight_appends: 64,
            pending_bytes: 64 << 20,
            cache_bytes: 1 << 20,
            apply_bytes: 16 << 20,
        }
    }

    /// Returns how long a member may be silent before it is considered dead.
    pub fn death_timeout(&self) -> Duration {
        self.heartbeat_interval
            .saturating_mul(self.max_missed_heartbeats)
    }

    /// Returns the longest expected gap between the heartbeat responses of a reachable member.
    pub(super) fn answers_within(&self) -> Duration {
        self.heartbeat_interval + self.heartbeat_jitter + self.election_timeout / 4
    }

    /// Returns how long a member is without a majority before it reports a stall.
    pub(super) fn stall_timeout(&self) -> Duration {
        self.election_timeout + self.heartbeat_interval * 2
    }

    /// Checks that the settings are consistent and within [`limits`].
    pub fn validate(&self) -> Result<(), ConfigError> {
        let check = |holds, what| {
            if holds {
                Ok(())
            } else {
                Err(ConfigError(what))
            }
        };
        check(
            !self.heartbeat_interval.is_zero(),
            "heartbeat_interval must not be zero",
        )?;
        check(
            self.max_missed_heartbeats >= 1,
            "max_missed_heartbeats must be at least 1",
        )?;
        check(
            self.election_timeout > self.heartbeat_interval + self.heartbeat_jitter,
            "election_timeout must exceed heartbeat_interval and its jitter",
        )?;
        check(self.max_voters >= 1, "max_voters must be at least 1")?;
        check(
            self.max_voters <= limits::VOTERS,
            "max_voters exceeds the limit",
        )?;
        check(self.min_voters >= 1, "min_voters must be at least 1")?;
        check(
            self.min_voters <= self.max_voters,
            "min_voters must not exceed max_voters",
        )?;
        check(
            self.inflight_appends >= 1,
            "inflight_appends must be at least 1",
        )?;
        check(
            self.proposal_bytes <= limits::ENTRY_BYTES / 2,
            "proposal_bytes exceeds the limit",
        )?;
        check(
            self.batch_bytes <= limits::ENTRY_BYTES / 4,
            "batch_bytes exceeds the limit",
        )?;
        check(
            self.append_bytes <= limits::MESSAGE_BYTES / 4,
            "append_bytes exceeds the limit",
        )
    }
}

/// The reason why a configuration is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConfigError(pub &'static str);
