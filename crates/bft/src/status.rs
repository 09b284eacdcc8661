//! [`Status`]: how a replica is doing, and what it has rejected.

use {
    crate::{charter::Charter, keys::GroupKey},
    core::time::Duration,
    mosaik::PeerId,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc, time::SystemTime},
};

/// The state of this node's replica.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Whether this node is a validator. Otherwise it is an observer.
    pub is_validator: bool,
    /// The number of the last block that this node has applied, and that the group has certified.
    pub height: u64,
    /// The group's clock after that block.
    pub time: SystemTime,
    /// The group's key, once this node knows it.
    pub key: Option<GroupKey>,
    /// Everything that is wrong. A healthy node has no problems.
    pub problems: Vec<Problem>,
    /// How often this node has rejected input since it started, by the reason's name.
    pub rejected: BTreeMap<&'static str, u64>,
}

impl Status {
    pub(crate) fn new(charter: &Charter, is_validator: bool) -> Self {
        let quorum = charter.quorum();
        Self {
            is_validator,
            height: 0,
            time: SystemTime::UNIX_EPOCH,
            key: None,
            problems: vec![Problem::Starting { quorum }],
            rejected: BTreeMap::new(),
        }
    }
}

/// Something that an operator should look at.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Problem {
    /// The replica has no certified state. The group generates its key when enough validators run.
    #[error(
        "the replica has no certified state yet; the group needs {quorum} connected validators"
    )]
    #[non_exhaustive]
    Starting {
        /// How many validators must run.
        quorum: usize,
    },
    /// The group's clock, as this replica knows it, differs from this machine's by this much. The
    /// group has stalled, the replica is catching up, or a clock is wrong.
    #[error("the replica's clock is {} s off; the group has stalled, this node lags, or its clock is wrong", .0.as_secs())]
    Stale(Duration),
    /// This validator reaches too few others for the group to make progress with it.
    #[error("this validator reaches too few others; the group needs {quorum} connected validators")]
    #[non_exhaustive]
    NoQuorum {
        /// How many validators must run.
        quorum: usize,
    },
    /// There is no connection to this validator, for the given reason.
    #[error("validator {} is unreachable: {}", .0.fmt_short(), .1)]
    Unreachable(PeerId, String),
    /// This validator has voted twice, or sent something that an honest one would not.
    #[error("validator {} has broken the protocol", .0.fmt_short())]
    Misbehaved(PeerId),
    /// This validator has lost its share of the group's key with its data. It still votes, but
    /// counts as faulty.
    #[error("this validator has no share of the group's key, because its data was lost")]
    NoShare,
    /// The replica has stopped.
    #[error(transparent)]
    Halted(Halt),
}

/// Why a replica has stopped for good. The process and its other groups go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Halt {
    /// The group or the network was closed.
    #[error("the group was closed")]
    Closed,
    /// At this height, the replica computed other results or another state than the group.
    #[error(
        "block {0} gave another result here than in the group: the state machine is not deterministic, or differs between nodes"
    )]
    Diverged(u64),
    /// The other validators have lost their data, and founded a new group with the same charter.
    #[error("the group has a new key: its validators have lost their data, and its state is gone")]
    KeyChanged,
    /// The state machine could not be saved or restored.
    #[error("the state machine cannot be replicated: {0}")]
    Machine(String),
    /// The disk failed or is full, or the stored data is damaged.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The consensus engine stopped, usually because it could not write its journal.
    #[error("the consensus engine stopped: {0}")]
    Engine(String),
}

macro_rules! reasons {
    ($($variant:ident = $name:literal,)*) => {
        /// Why input was rejected.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Rejected { $($variant,)* }

        impl Rejected {
            pub(crate) const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }
        }
    };
}

reasons! {
    MalformedMessage = "malformed_message",
    MalformedEnvelope = "malformed_envelope",
    OversizedEnvelope = "oversized_envelope",
    ForeignEnvelope = "foreign_envelope",
    ForgedEnvelope = "forged_envelope",
    ExpiredEnvelope = "expired_envelope",
    EarlyEnvelope = "early_envelope",
    RepeatedEnvelope = "repeated_envelope",
    InvalidCommand = "invalid_command",
    GarbageCiphertext = "garbage_ciphertext",
    Panic = "panic",
    Busy = "busy",
    AnonymousBusy = "anonymous_busy",
    InvalidBlock = "invalid_block",
    InvalidVote = "invalid_vote",
    InvalidDealing = "invalid_dealing",
    WrongShare = "wrong_share",
    ForgedRecord = "forged_record",
    ForgedCheckpoint = "forged_checkpoint",
}

/// Counts rejected input, and remembers the validators that sent some. Clones share the counts.
#[derive(Clone, Debug)]
pub(crate) struct Audit {
    charter: Charter,
    findings: Arc<Mutex<Findings>>,
}

#[derive(Debug, Default)]
struct Findings {
    counts: BTreeMap<&'static str, u64>,
    /// One bit for each validator.
    misbehaved: u32,
}

impl Audit {
    pub(crate) fn new(charter: &Charter) -> Self {
        Self {
            charter: charter.clone(),
            findings: Arc::default(),
        }
    }

    pub(crate) fn count(&self, reason: Rejected) {
        let mut findings = self.findings.lock();
        *findings.counts.entry(reason.name()).or_default() += 1;
    }

    /// Counts input that no honest validator sends.
    pub(crate) fn blame(&self, validator: usize, reason: Rejected) {
        self.count(reason);
        if !self.has_misbehaved(validator) {
            self.findings.lock().misbehaved |= 1 << validator;
            let (group, reason) = (self.charter.name(), reason.name());
            let validator = self.charter.validators()[validator].fmt_short();
            tracing::warn!(?group, %validator, reason, "a validator has broken the protocol");
        }
    }

    pub(crate) fn has_misbehaved(&self, validator: usize) -> bool {
        self.findings.lock().misbehaved & (1 << validator) != 0
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.findings.lock().counts.clone()
    }
}
