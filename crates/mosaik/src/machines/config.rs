//! [`Config`]: the settings of a machine's members and clients.

use {
    super::Error,
    core::{ops::RangeInclusive, time::Duration},
    mosaik_groups::ConsensusConfig,
    mosaik_machines::{MAX_SHARDS, Retention},
    mosaik_node::Network,
    mosaik_peers::{
        credentials::Services,
        tickets::{Policy, TicketValidator},
        util::impl_debug,
    },
    std::sync::Arc,
};

const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(50)..=Duration::from_mins(1);
const HISTORY_AGE: Duration = Duration::from_hours(7 * 24);
const HISTORY_BYTES: u64 = 1 << 30;

/// The settings of a machine. Each can change at a restart, except the number of shards.
#[derive(Clone, Default)]
#[must_use]
pub struct Config {
    pub(super) validators: Vec<Arc<dyn TicketValidator>>,
    /// The further rules for members only.
    member_validators: Vec<Arc<dyn TicketValidator>>,
    election_timeout: Option<Duration>,
    pub(super) overruled: Option<u64>,
    /// The index of a shard, and the position of its command that an operator wants skipped.
    pub(super) skipped: Vec<(u32, u64)>,
    shards: Option<u32>,
    history_age: Option<Duration>,
    history_bytes: Option<u64>,
}

impl_debug! { Config { validators: .validators.len(), election_timeout, overruled, skipped, shards, history_age, history_bytes } }

impl Config {
    /// Requires a ticket of the machine's clients and members. A client with this rule also checks
    /// the members that it uses.
    ///
    /// On servers, the topic of the outputs gets the same rules in place of its own, so the servers
    /// [need the validator](crate::keepers::Server::with_validator), and a rule for keepers.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.validators.push(Arc::new(validator));
        self
    }

    /// Requires a further ticket of members only, for a deployment's `operators` rule.
    pub(crate) fn require_member_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.member_validators.push(Arc::new(validator));
        self
    }

    /// Sets how long members wait for a silent leader before they elect another, from 50 ms to
    /// 1 min. Heartbeats are five times as frequent, and continue while the machine is idle.
    /// Default: 2 s, with the heartbeats of any group.
    ///
    /// Choose several times the longest round trip and disk sync, or leaders change for no reason.
    pub const fn with_election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = Some(timeout);
        self
    }

    /// Lets a member start that has [stopped](super::Stopped::Diverged) at the record with this
    /// index, and that no build can match. The member ignores that record and the later ones from
    /// before its start, and then replaces its log by a snapshot.
    ///
    /// **The member's history then differs from what clients and readers were told.** The setting
    /// does nothing if the member first differs at another index, or not at all.
    pub fn with_overruled_record(mut self, index: impl Into<Option<u64>>) -> Self {
        self.overruled = index.into();
        self
    }

    /// Skips the command at `position` in the log of the shard with this index, which is 0 for a
    /// machine without shards. `mosaik inspect` shows the position of a command that has paused a
    /// shard, or that does not return.
    ///
    /// The member does not run the command, and proposes that no member does. **If the command is
    /// a timer, a reply or from another shard, its effect is lost.** The member
    /// [stops](super::Stopped::Paused) instead if other members have gone past the command.
    pub fn with_skipped_command(mut self, shard: u32, position: u64) -> Self {
        self.skipped.push((shard, position));
        self
    }

    /// Runs the machine as `count` shards, from 1 to 256. Each is a group with a state of its own,
    /// and [owns](super::Context::owns) a share of the keys. Default: 1.
    ///
    /// **The number cannot change**, so choose it generously. A member with another number
    /// [stops](super::Stopped::Shards). A [`Client`](super::Client) learns it from the members.
    pub const fn with_shards(mut self, count: u32) -> Self {
        self.shards = Some(count);
        self
    }

    /// Sets for how long servers keep the [history](super::Client::history). Default: 7 days.
    ///
    /// The settings of a shard's leader apply, so give all servers the same ones.
    pub const fn with_history_age(mut self, age: Duration) -> Self {
        self.history_age = Some(age);
        self
    }

    /// Sets the size of the history, of which each shard gets an equal part. The oldest commands
    /// make room for new ones. With 0, the machine has no history, and a restore reaches only its
    /// backups. Default: 1 GiB.
    pub const fn with_history_bytes(mut self, bytes: u64) -> Self {
        self.history_bytes = Some(bytes);
        self
    }

    pub(super) fn retention(&self, shards: u32) -> Retention {
        let age_ms = self.history_age.unwrap_or(HISTORY_AGE).as_millis();
        Retention {
            age_ms: u64::try_from(age_ms).unwrap_or(u64::MAX),
            bytes: (self.history_bytes.unwrap_or(HISTORY_BYTES)).div_ceil(shards.into()),
        }
    }

    #[doc(hidden)]
    pub fn shards(&self) -> Result<u32, Error> {
        match self.shards.unwrap_or(1) {
            count @ 1..=MAX_SHARDS => Ok(count),
            count => Err(Error::Invalid(format!(
                "a machine has 1 to {MAX_SHARDS} shards, not {count}"
            ))),
        }
    }

    /// Returns the settings `default` with this machine's timings.
    pub(super) fn timings(&self, default: ConsensusConfig) -> Result<ConsensusConfig, Error> {
        let Some(timeout) = self.election_timeout else {
            return Ok(default);
        };
        if !ELECTION_TIMEOUTS.contains(&timeout) {
            return Err(Error::Invalid(format!(
                "the election timeout must be from 50 ms to 1 min, but is {timeout:?}"
            )));
        }
        let heartbeat = timeout / 5;
        // Faster heartbeats must not make a restarting voter count as dead sooner.
        let dead_after = default.heartbeat_interval * default.max_missed_heartbeats;
        let missed = dead_after.as_micros().div_ceil(heartbeat.as_micros()) as u32;
        Ok(ConsensusConfig {
            heartbeat_interval: heartbeat,
            heartbeat_jitter: timeout / 20,
            max_missed_heartbeats: missed.max(default.max_missed_heartbeats),
            election_timeout: timeout,
            election_timeout_jitter: timeout / 4,
            ..default
        })
    }

    /// Returns the validators that a member must satisfy.
    pub(super) fn member_rules(&self, network: &Network) -> Vec<Arc<dyn TicketValidator>> {
        let rules = [&self.validators[..], &self.member_validators].concat();
        Services::bind(&rules, &network.discovery().owner())
    }

    pub(super) fn member_policy(&self, network: &Network) -> Policy {
        let rules = self.member_rules(network);
        Policy::new(
            network.network_id(),
            "a machine's members",
            |_| true,
            &rules,
        )
    }

    pub(super) fn client_policy(&self, network: &Network) -> Policy {
        let rules = Services::bind(&self.validators, &network.discovery().owner());
        Policy::new(
            network.network_id(),
            "a machine's clients",
            |_| true,
            &rules,
        )
    }

    pub(super) fn of_topic(&self) -> mosaik_topics::Config {
        let validators = self.validators.iter().cloned();
        validators.fold(
            mosaik_topics::Config::default(),
            mosaik_topics::Config::require_ticket,
        )
    }
}
