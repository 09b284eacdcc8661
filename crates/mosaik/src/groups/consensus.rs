//! [`ConsensusConfig`]: timing and sizes of one group.
//!
//! These are the settings as programs write them. The consensus core implements them.

use {
    core::{num::NonZero, time::Duration},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus as core_types,
    serde::{Deserialize, Serialize},
};

/// What to do with the commands of this side if the group had formed twice, because its nodes could
/// not see each other, and the other side wins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MergePolicy {
    /// Propose the commands that were committed here to the other side, once. A collection
    /// proposes their effects, and reports conflicts as [`Displaced`](crate::collections::Displaced).
    #[default]
    Resubmit,
    /// Drop the commands that were committed here.
    Discard,
    /// Never give way: the two sides stay apart.
    Refuse,
}

/// What to do if the state machine panics while it applies a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum PanicPolicy {
    /// Stop the group on this node and report [`Halted`](super::Halted). All members apply the same
    /// command, so the group stops on all of them until the state machine is fixed.
    #[default]
    Halt,
    /// Skip the command and continue with the next one. Changes that it made before the panic
    /// remain; with a deterministic state machine they are the same on all members. With this
    /// policy, commands are applied one at a time instead of in batches.
    Skip,
}

impl From<MergePolicy> for core_types::MergePolicy {
    fn from(policy: MergePolicy) -> Self {
        match policy {
            MergePolicy::Resubmit => Self::Resubmit,
            MergePolicy::Discard => Self::Discard,
            MergePolicy::Refuse => Self::Refuse,
        }
    }
}

/// Timing and sizes of one group.
///
/// The heartbeat settings, the numbers of voters and the panic policy are part of the group's id,
/// so all members must use the same values. Each member may choose the other settings for itself.
/// Each description ends with the default.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConsensusConfig {
    /// Time between the heartbeats of a leader while the group has work to do. 500 ms.
    pub heartbeat_interval: Duration,
    /// Upper limit of a random delay added to each heartbeat. 150 ms.
    pub heartbeat_jitter: Duration,
    /// Number of heartbeats that a voter may miss before it counts as dead. A member on standby
    /// then replaces it; if there is none, the voter is removed, provided that fewer votes are
    /// enough without it. 10.
    pub max_missed_heartbeats: u32,
    /// How long a follower waits for a silent leader before it may stand for election. Must exceed
    /// `heartbeat_interval` plus `heartbeat_jitter`. 2 s.
    pub election_timeout: Duration,
    /// Upper limit of a random delay added to the election timeout. 500 ms.
    pub election_timeout_jitter: Duration,
    /// How long new members look for an existing group before they found one. 3 s.
    pub bootstrap_delay: Duration,
    /// How long a command may wait for its outcome. If the outcome is still unknown then, the
    /// command fails with [`CommandError::Unknown`](super::CommandError::Unknown). 2 s.
    pub forward_timeout: Duration,
    /// How long a strong query may wait for its answer. 2 s.
    pub query_timeout: Duration,
    /// Number of voters needed to found the group. The founder names at least this many, and at
    /// least this many must have agreed before there is a leader. A node agrees to only one
    /// founding, so the group cannot form twice if this is more than half of all nodes that can
    /// ever start.
    ///
    /// That is not guaranteed if nodes forget what they agreed to (without a store, they do so when
    /// they restart), or once the group has fewer members than this number. If a named node goes
    /// away before it has agreed, the others wait for it; it may come back with or without its
    /// data. 1.
    #[serde(default = "min_voters")]
    pub min_voters: u32,
    /// Maximum number of voters. Further members are on standby. 5.
    #[serde(default = "max_voters")]
    pub max_voters: u32,
    /// What to do if the group has formed twice and the other side wins. [`MergePolicy::Resubmit`].
    #[serde(default)]
    pub merge_policy: MergePolicy,
    /// What to do if the state machine panics while it applies a command. All members must use the
    /// same policy. [`PanicPolicy::Halt`].
    #[serde(default)]
    pub panic_policy: PanicPolicy,
    /// This member compares its state with the others' each time this many commands have been
    /// applied, to find state machines that are not deterministic. Each comparison costs one
    /// [`StateMachine::digest`](super::StateMachine::digest) and a short message to every member. A
    /// difference is reported as [`Event::Diverged`](super::Event::Diverged). `None`, the default:
    /// states are not compared.
    #[serde(default)]
    pub digest_interval: Option<NonZero<u64>>,
}

const fn min_voters() -> u32 {
    1
}

const fn max_voters() -> u32 {
    5
}

/// The longest of any duration that can be set.
const MAX_DURATION: Duration = Duration::from_hours(24);

impl Default for ConsensusConfig {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(500),
            heartbeat_jitter: Duration::from_millis(150),
            max_missed_heartbeats: 10,
            election_timeout: Duration::from_secs(2),
            election_timeout_jitter: Duration::from_millis(500),
            bootstrap_delay: Duration::from_secs(3),
            forward_timeout: Duration::from_secs(2),
            query_timeout: Duration::from_secs(2),
            min_voters: min_voters(),
            max_voters: max_voters(),
            merge_policy: MergePolicy::Resubmit,
            panic_policy: PanicPolicy::Halt,
            digest_interval: None,
        }
    }
}

impl ConsensusConfig {
    /// A builder that starts with the defaults.
    pub fn builder() -> ConsensusConfigBuilder {
        ConsensusConfigBuilder::default()
    }

    /// Checks the settings, and returns an error that names the first one that cannot work.
    pub fn validate(&self) -> Result<(), ConsensusConfigBuilderError> {
        for (name, value) in [
            ("heartbeat_interval", self.heartbeat_interval),
            ("heartbeat_jitter", self.heartbeat_jitter),
            ("election_timeout", self.election_timeout),
            ("election_timeout_jitter", self.election_timeout_jitter),
            ("bootstrap_delay", self.bootstrap_delay),
            ("forward_timeout", self.forward_timeout),
            ("query_timeout", self.query_timeout),
        ] {
            if value > MAX_DURATION {
                return Err(
                    format!("{name} must be at most {MAX_DURATION:?}, is {value:?}").into(),
                );
            }
        }
        for (name, value) in [
            ("forward_timeout", self.forward_timeout),
            ("query_timeout", self.query_timeout),
        ] {
            if value.is_zero() {
                return Err(format!("{name} must not be zero").into());
            }
        }
        let mut core = core_types::Config::new(
            core_types::GroupKeyId::default(),
            core_types::PeerKey::default(),
            0,
            0,
        );
        self.configure(&mut core);
        core.validate().map_err(|error| error.to_string().into())
    }

    /// Puts these settings into a core's configuration.
    pub(crate) fn configure(&self, core: &mut core_types::Config) {
        core.heartbeat_interval = self.heartbeat_interval;
        core.heartbeat_jitter = self.heartbeat_jitter;
        core.max_missed_heartbeats = self.max_missed_heartbeats;
        core.election_timeout = self.election_timeout;
        core.election_timeout_jitter = self.election_timeout_jitter;
        core.bootstrap_delay = self.bootstrap_delay;
        core.forward_timeout = self.forward_timeout;
        core.query_timeout = self.query_timeout;
        core.min_voters = self.min_voters;
        core.max_voters = self.max_voters;
        core.merge = self.merge_policy.into();
    }

    /// A digest of the settings that all members must share. The numbers of voters and the panic
    /// policy are included only if they differ from the defaults.
    pub fn digest(&self) -> Digest {
        let mut bytes = Vec::with_capacity(56);
        for value in [
            self.heartbeat_interval.as_millis(),
            self.heartbeat_jitter.as_millis(),
            u128::from(self.max_missed_heartbeats),
        ] {
            bytes.extend_from_slice(&value.to_le_bytes());
        }
        if (self.min_voters, self.max_voters) != (min_voters(), max_voters()) {
            bytes.extend_from_slice(&self.min_voters.to_le_bytes());
            bytes.extend_from_slice(&self.max_voters.to_le_bytes());
        }
        if self.panic_policy == PanicPolicy::Skip {
            bytes.extend_from_slice(b"skip");
        }
        Digest::hash(&bytes)
    }
}

/// Builds a [`ConsensusConfig`].
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ConsensusConfigBuilder(ConsensusConfig);

/// Why a configuration was rejected.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConsensusConfigBuilderError {
    /// A required setting is missing.
    #[error("`{0}` must be initialized")]
    UninitializedField(&'static str),
    /// A setting has a value that cannot work.
    #[error("{0}")]
    ValidationError(String),
}

impl From<String> for ConsensusConfigBuilderError {
    fn from(text: String) -> Self {
        Self::ValidationError(text)
    }
}

macro_rules! setters {
    ($($setter:ident: $field:ident: $type:ty),* $(,)?) => { $(
        #[doc = concat!("Sets [`ConsensusConfig::", stringify!($field), "`].")]
        pub const fn $setter(mut self, value: $type) -> Self {
            self.0.$field = value;
            self
        }
    )* };
}

impl ConsensusConfigBuilder {
    setters! {
        with_heartbeat_interval: heartbeat_interval: Duration,
        with_heartbeat_jitter: heartbeat_jitter: Duration,
        with_max_missed_heartbeats: max_missed_heartbeats: u32,
        with_election_timeout: election_timeout: Duration,
        with_election_timeout_jitter: election_timeout_jitter: Duration,
        with_bootstrap_delay: bootstrap_delay: Duration,
        with_forward_timeout: forward_timeout: Duration,
        with_query_timeout: query_timeout: Duration,
        with_min_voters: min_voters: u32,
        with_max_voters: max_voters: u32,
        with_merge_policy: merge_policy: MergePolicy,
        with_panic_policy: panic_policy: PanicPolicy,
        with_digest_interval: digest_interval: Option<NonZero<u64>>,
    }

    /// Returns the configuration after checking it with [`ConsensusConfig::validate`].
    pub fn build(self) -> Result<ConsensusConfig, ConsensusConfigBuilderError> {
        self.0.validate()?;
        Ok(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_are_the_core_s_own() {
        let mut core = core_types::Config::new(
            core_types::GroupKeyId::default(),
            core_types::PeerKey::default(),
            0,
            0,
        );
        let before = core.clone();
        ConsensusConfig::default().configure(&mut core);
        assert_eq!(core, before);
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let base = ConsensusConfig::builder;
        assert!(base().build().is_ok());
        for broken in [
            base().with_heartbeat_interval(Duration::ZERO),
            base().with_heartbeat_interval(Duration::MAX),
            base().with_election_timeout(Duration::from_millis(100)),
            base().with_max_missed_heartbeats(0),
            base().with_min_voters(0),
            base().with_min_voters(6),
            base().with_max_voters(1_000),
            base().with_forward_timeout(Duration::ZERO),
            base().with_query_timeout(Duration::MAX),
        ] {
            assert!(broken.build().is_err());
        }
    }

    #[test]
    fn configurations_from_before_the_numbers_of_voters_can_be_read() {
        let mut json = serde_json::to_value(ConsensusConfig::default()).unwrap();
        let fields = json.as_object_mut().unwrap();
        for field in ["min_voters", "max_voters", "merge_policy", "panic_policy"] {
            fields.remove(field);
        }
        let read: ConsensusConfig = serde_json::from_value(json).unwrap();
        assert_eq!(read, ConsensusConfig::default());
    }
}
