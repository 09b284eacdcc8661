//! [`ConsensusConfig`]: the public settings of a group's consensus core.

use {
    core::{num::NonZero, time::Duration},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus as core_types,
    serde::{Deserialize, Serialize},
};

/// What happens to the losing side's commands when two forks of a group merge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MergePolicy {
    /// Propose each of the losing side's committed commands once to the winning side. A collection
    /// proposes their effects, and reports conflicts as
    /// `Displaced`.
    #[default]
    Resubmit,
    /// Discard the losing side's committed commands.
    Discard,
    /// Never merge: the losing fork keeps running as a separate group.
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

/// The timeouts, voter counts and policies of one group.
///
/// The heartbeat settings, the numbers of voters and the panic policy are part of the group's id,
/// so all members must use the same values. Each member may choose the other settings for itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ConsensusConfig {
    /// Interval between a leader's heartbeats while the group is active. Default: 500 ms.
    pub heartbeat_interval: Duration,
    /// Maximum random delay added to each heartbeat. Default: 150 ms.
    pub heartbeat_jitter: Duration,
    /// Number of heartbeats that a voter may miss before it counts as dead. A standby member
    /// then replaces it. If no member is on standby, the dead voter is removed, provided that
    /// removing it lowers the quorum. Default: 10.
    pub max_missed_heartbeats: u32,
    /// How long a follower waits for a silent leader before it may start an election. Must exceed
    /// `heartbeat_interval` plus `heartbeat_jitter`. Default: 2 s.
    pub election_timeout: Duration,
    /// Maximum random delay added to the election timeout. Default: 500 ms.
    pub election_timeout_jitter: Duration,
    /// How long new members look for an existing group before bootstrapping one. Default: 3 s.
    pub bootstrap_delay: Duration,
    /// How long a command waits for its outcome before it fails with
    /// [`CommandError::Unknown`](super::CommandError::Unknown). Large commands on a slow link
    /// extend this, and `query_timeout`, by up to 30 s. Default: 2 s.
    pub forward_timeout: Duration,
    /// How long a strong query may wait for its answer. Default: 2 s.
    pub query_timeout: Duration,
    /// Number of voters that must agree to bootstrap the group. Default: 1.
    ///
    /// A node agrees to only one bootstrap, so the group cannot form twice if this is more than
    /// half of all nodes that can ever start. That guarantee does not hold if nodes restart without
    /// a store, or once the group has fewer members than this number.
    ///
    /// If a node chosen as an initial voter disappears before it has agreed, the others wait for
    /// it. It may come back with or without its data.
    #[serde(default = "min_voters")]
    pub min_voters: u32,
    /// Maximum number of voters. Further members are on standby. Default: 5.
    #[serde(default = "max_voters")]
    pub max_voters: u32,
    /// What to do on the losing side of a merge. Default: [`MergePolicy::Resubmit`].
    #[serde(default)]
    pub merge_policy: MergePolicy,
    /// What to do if the state machine panics while it applies a command. All members must use the
    /// same policy. Default: [`PanicPolicy::Halt`].
    #[serde(default)]
    pub panic_policy: PanicPolicy,
    /// Number of commands between state comparisons, which detect non-deterministic state machines.
    /// Each comparison costs one [`StateMachine::digest`](super::StateMachine::digest) and a short
    /// message to every member. A difference is reported as
    /// [`Event::Diverged`](super::Event::Diverged) and as a problem, and a member that the majority
    /// contradicts [stops serving](super::Halted::Diverged). Default: `None`, which disables
    /// these comparisons. Collections compare their states in the background regardless.
    #[serde(default)]
    pub digest_interval: Option<NonZero<u64>>,
}

const fn min_voters() -> u32 {
    1
}

const fn max_voters() -> u32 {
    5
}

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
    /// Returns a builder that starts with the defaults.
    pub fn builder() -> ConsensusConfigBuilder {
        ConsensusConfigBuilder::default()
    }

    /// Checks the settings, and returns an error that names the first invalid one.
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

    /// Returns a digest of the settings that all members must share. The numbers of voters and the
    /// panic policy are included only if they differ from the defaults.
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

    /// Resets the settings that are not part of a group's id. Keeps the election timeout if the
    /// default is too short for the heartbeats.
    #[must_use]
    #[doc(hidden)]
    pub fn shared_part(&self) -> Self {
        let shared = Self {
            heartbeat_interval: self.heartbeat_interval,
            heartbeat_jitter: self.heartbeat_jitter,
            max_missed_heartbeats: self.max_missed_heartbeats,
            min_voters: self.min_voters,
            max_voters: self.max_voters,
            panic_policy: self.panic_policy,
            ..Self::default()
        };
        if shared.validate().is_ok() {
            shared
        } else {
            Self {
                election_timeout: self.election_timeout,
                ..shared
            }
        }
    }
}

/// Builds a [`ConsensusConfig`].
#[doc(hidden)]
#[derive(Clone, Debug, Default)]
#[must_use = "a builder does nothing until it is built"]
pub struct ConsensusConfigBuilder(ConsensusConfig);

mosaik_peers::util::builder_error!(ConsensusConfigBuilderError);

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
    fn defaults_match_the_consensus_core() {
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
    fn invalid_settings_are_rejected() {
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
    fn older_configs_without_voter_and_policy_fields_deserialize() {
        let mut json = serde_json::to_value(ConsensusConfig::default()).unwrap();
        let fields = json.as_object_mut().unwrap();
        for field in ["min_voters", "max_voters", "merge_policy", "panic_policy"] {
            fields.remove(field);
        }
        let read: ConsensusConfig = serde_json::from_value(json).unwrap();
        assert_eq!(read, ConsensusConfig::default());
    }
}
