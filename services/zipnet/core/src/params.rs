//! [`Params`]: the settings that all parties of a deployment share.

use {
    crate::keys::{self, Hash, PublicKey},
    core::time::Duration,
    std::collections::BTreeSet,
};

/// The length of the tag that follows each message in its slot.
pub(crate) const TAG_BYTES: usize = 16;
/// The size of an entry of the schedule.
pub(crate) const FOOTPRINT_BYTES: usize = 4;
/// With four schedule entries per client, at least 77 % of reservations succeed.
const SCHEDULE_ENTRIES_PER_SLOT: usize = 4;

const MAX_PARTICIPANTS: u32 = 4096;
const MAX_SERVERS: u32 = 9;
/// An aggregate or a partial must fit into one command of a group.
const MAX_VECTOR_BYTES: u64 = 4 << 20;
/// An aggregator holds a round's envelopes in memory, and a server the retained records.
const MAX_MEMORY_BYTES: u64 = 2 << 30;
const MIN_FOLD_DEADLINE: Duration = Duration::from_millis(1);
const MAX_ROUND_DEADLINE: Duration = Duration::from_hours(1);

/// The settings of one deployment. Check them with [`Params::validate`] before any other use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Params {
    /// The deployment's id, which every signature and pad depends on.
    pub deployment: Hash,
    /// The size of every message.
    pub datum_bytes: u32,
    /// Servers release nothing for a round with fewer envelopes, and no messages unless this many
    /// of its clients were also in the round before.
    pub min_participants: u32,
    /// The number of clients that can register, and of message slots.
    pub max_participants: u32,
    /// The time from the start of one round to the start of the next.
    pub round_period: Duration,
    /// How long aggregators collect envelopes before they forward them.
    pub fold_deadline: Duration,
    /// How long a round waits for missing envelopes, and then again for missing partials.
    pub round_deadline: Duration,
    /// The servers' keys. If there are none, any key is accepted.
    pub servers: Vec<PublicKey>,
    /// The number of servers.
    pub committee_size: u32,
    /// The number of servers that a round needs, and of signatures that a record needs.
    pub min_servers: u32,
    /// The number of records that servers keep.
    pub retention: u32,
    /// The key that may freeze the deployment.
    pub operator: Option<PublicKey>,
}

/// A setting is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {problem}")]
pub struct InvalidParams {
    /// The name of the setting.
    pub field: &'static str,
    /// What the setting must satisfy.
    pub problem: String,
}

impl Params {
    /// Returns an error that names the first invalid setting.
    pub fn validate(&self) -> Result<(), InvalidParams> {
        let require = |holds: bool, field, problem: &str| {
            let problem = problem.to_owned();
            holds.then_some(()).ok_or(InvalidParams { field, problem })
        };
        require(
            (2..=MAX_PARTICIPANTS).contains(&self.max_participants),
            "max_participants",
            &format!("must be between 2 and {MAX_PARTICIPANTS}"),
        )?;
        require(
            (2..=self.max_participants).contains(&self.min_participants),
            "min_participants",
            "must be between 2 and `max_participants`",
        )?;
        require(
            (MIN_FOLD_DEADLINE..self.round_period).contains(&self.fold_deadline),
            "fold_deadline",
            "must be at least 1 ms, and shorter than `round_period`",
        )?;
        require(
            (self.round_period..=MAX_ROUND_DEADLINE).contains(&self.round_deadline),
            "round_deadline",
            "must be between `round_period` and one hour",
        )?;
        let slots = u64::from(self.max_participants);
        let overhead = (TAG_BYTES + SCHEDULE_ENTRIES_PER_SLOT * FOOTPRINT_BYTES) as u64;
        let largest = MAX_VECTOR_BYTES.min(MAX_MEMORY_BYTES / slots) / slots - overhead;
        require(
            (1..=largest).contains(&self.datum_bytes.into()),
            "message_size",
            &format!("must be between 1 and {largest} bytes for {slots} participants"),
        )?;
        let longest = MAX_MEMORY_BYTES / self.vector_bytes() as u64;
        require(
            (1..=longest).contains(&self.retention.into()),
            "retention",
            &format!("must be between 1 and {longest} records of this size"),
        )?;
        let size = self.committee_size;
        require(
            (1..=MAX_SERVERS).contains(&size),
            "servers",
            &format!("must number between 1 and {MAX_SERVERS}"),
        )?;
        let usable: BTreeSet<_> = self.servers.iter().filter(|k| keys::is_usable(k)).collect();
        require(
            self.servers.is_empty() || [usable.len(), self.servers.len()] == [size as usize; 2],
            "servers",
            &format!("must be {size} different Ed25519 public keys"),
        )?;
        require(
            (self.majority()..=size).contains(&self.min_servers),
            "min_servers",
            &format!("must be between {} and {size}", self.majority()),
        )?;
        require(
            self.operator.as_ref().is_none_or(keys::is_usable),
            "operator",
            "must be an Ed25519 public key",
        )
    }

    /// Returns the smallest majority of the servers.
    pub const fn majority(&self) -> u32 {
        self.committee_size / 2 + 1
    }

    /// Returns the size of the vector in every envelope, aggregate and partial.
    pub const fn vector_bytes(&self) -> usize {
        self.schedule_bytes() + self.max_participants as usize * self.slot_bytes()
    }

    pub(crate) const fn slot_bytes(&self) -> usize {
        self.datum_bytes as usize + TAG_BYTES
    }

    pub(crate) const fn schedule_entries(&self) -> usize {
        self.max_participants as usize * SCHEDULE_ENTRIES_PER_SLOT
    }

    pub(crate) const fn schedule_bytes(&self) -> usize {
        self.schedule_entries() * FOOTPRINT_BYTES
    }

    pub(crate) fn allows_server(&self, key: &PublicKey) -> bool {
        self.servers.is_empty() || self.servers.contains(key)
    }
}
