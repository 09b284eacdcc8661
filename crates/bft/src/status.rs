//! [`Status`]: how a replica is doing, and what it has rejected.

use {
    crate::{charter::Charter, keys::ReceiptKey, roster::Roster},
    core::{fmt::Display, time::Duration},
    mosaik::PeerId,
    parking_lot::Mutex,
    std::{collections::BTreeMap, path::Path, sync::Arc, time::SystemTime},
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
    pub key: Option<ReceiptKey>,
    /// The current validators, sorted by id.
    pub validators: Vec<PeerId>,
    /// The validator that proposed the block at `height`. They take turns.
    pub leader: Option<PeerId>,
    /// How often the validators have changed.
    pub epoch: u64,
    /// The list that each validator has voted for, since a vote last reached a quorum.
    pub votes: BTreeMap<PeerId, Vec<PeerId>>,
    /// Everything that is wrong. A healthy node has no problems.
    pub problems: Vec<Problem>,
    /// How often this node has rejected input since it started, by the reason's name.
    pub rejected: BTreeMap<&'static str, u64>,
}

impl Status {
    pub(crate) fn new(charter: &Charter, is_validator: bool) -> Self {
        let Roster { epoch, validators } = charter.roster();
        let quorum = validators.quorum();
        Self {
            is_validator,
            height: 0,
            time: SystemTime::UNIX_EPOCH,
            key: charter.key(),
            validators: validators.to_vec(),
            leader: None,
            epoch: *epoch,
            votes: BTreeMap::new(),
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
    /// The group's clock, as this replica knows it, is this far behind this machine's. The group
    /// has stalled, the replica is catching up, or a clock is wrong.
    #[error("the replica's clock is {} s off; the group has stalled, this node is still catching up, or its clock is wrong", .0.as_secs())]
    Stale(Duration),
    /// The group has other validators than this replica's state says, and the replica is catching up.
    #[error("the group's validators have changed, and this replica has not caught up with that")]
    PastEpoch,
    /// This node reaches too few validators. If they cannot reach each other either, the group stalls.
    #[error("this node reaches too few validators; the group needs {quorum} connected validators")]
    #[non_exhaustive]
    NoQuorum {
        /// How many validators must run.
        quorum: usize,
    },
    /// There is no connection to this validator, for the given reason.
    #[error("validator {} is unreachable: {}", .0.fmt_short(), .1)]
    Unreachable(PeerId, String),
    /// This validator has voted twice, or sent something that an honest one would not. Wrong votes
    /// are reported until the next [change](crate::Group::vote_for_validators).
    #[error("validator {} has broken the protocol", .0.fmt_short())]
    Misbehaved(PeerId),
    /// This validator has lost its share of the group's key with its data. It still votes, but
    /// counts as faulty until the next [change](crate::Group::vote_for_validators).
    #[error(
        "this validator has no share of the group's key, because its data was lost; a vote for the current validators renews the shares"
    )]
    NoShare,
    /// This node has been voted in as a validator, but its network has no data directory.
    #[error("this node is a validator, but cannot serve without a data directory")]
    NoDataDir,
    /// A quorum has voted for these validators, and they have not taken over yet. That needs
    /// n − f of them to run, each with a data directory.
    #[error("the group waits to hand over to the validators {}", listed(.0))]
    Changing(Vec<PeerId>),
    /// The replica has stopped.
    #[error(transparent)]
    Halted(Halt),
    /// The group's clock is this far ahead of this machine's. That clock never goes back, so if it
    /// is the wrong one, the group refuses commands for this long.
    #[error("the group's clock is {} s ahead of this machine's; unless this machine's is wrong, the group refuses commands for that long", .0.as_secs())]
    ClockAhead(Duration),
    /// This validator's clock is this far ahead of this machine's, so its blocks get no vote here.
    #[error("the clock of validator {} is {} s ahead of this machine's, so its blocks get no vote here", .0.fmt_short(), .1.as_secs())]
    FastClock(PeerId, Duration),
    /// The group cannot certify this block, for which these validators have computed other results
    /// or another state than this one.
    #[error("the validators have diverged: block {} gave another result here than on {}, so the state machine is not deterministic, or differs between nodes", .0, listed(.1))]
    Diverged(u64, Vec<PeerId>),
    /// The validators' answers to a query in this block have differed, within the last minute.
    #[error(
        "the answers to a query in block {0} have diverged: the state machine's `query` is not deterministic"
    )]
    QueryDiverged(u64),
    /// This validator's program has other variants or newer rules than the group, which adopts them
    /// once these validators run that program too.
    #[error("the group adopts this program's variants and rules once these validators run it too: {}", listed(.0))]
    Upgrading(Vec<PeerId>),
}

fn listed(ids: &[PeerId]) -> String {
    let ids: Vec<_> = ids.iter().map(|it| it.fmt_short().to_string()).collect();
    ids.join(", ")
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
        "block {0} gave another result here than in the group: the state machine is not deterministic, or differs between nodes or versions"
    )]
    Diverged(u64),
    /// The other validators have lost their data, and founded a new group with the same charter.
    #[error("the group has a new key: its validators have lost their data, and its state is gone")]
    KeyChanged,
    /// The state machine could not be saved or restored.
    #[error("the state machine cannot be replicated: {0}")]
    Machine(String),
    /// The machine's types differ from the founders', so it would misread the group's commands.
    #[error(
        "the state machine's types differ from those that the group was founded with ({0}). Go back to the previous program, or found a new group"
    )]
    OtherTypes(String),
    /// The disk failed or is full, or the stored data is damaged.
    #[error("storage failed: {0}")]
    Storage(String),
    /// The consensus engine stopped, usually because it could not write its journal.
    #[error("the consensus engine stopped: {0}")]
    Engine(String),
    /// The block at this height may use a variant that the validators have added, and this program lacks.
    #[error("block {0} may use a variant that this program lacks; upgrade the program")]
    Outdated(u64),
}

impl Halt {
    pub(crate) fn storage(path: &Path, error: impl Display) -> Self {
        Self::Storage(format!("{}: {error}", path.display()))
    }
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
    EarlyBlock = "early_block",
    InvalidVote = "invalid_vote",
    InvalidDealing = "invalid_dealing",
    WrongShare = "wrong_share",
    DifferingAnswers = "differing_answers",
    ForgedRecord = "forged_record",
    ForgedCheckpoint = "forged_checkpoint",
    ForgedRoster = "forged_roster",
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
    /// With each, whether only its votes were wrong, as those of a validator that has lost its data are.
    misbehaved: BTreeMap<PeerId, bool>,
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
    pub(crate) fn blame(&self, validator: PeerId, reason: Rejected) {
        self.count(reason);
        let mut findings = self.findings.lock();
        let is_new = !findings.misbehaved.contains_key(&validator);
        *findings.misbehaved.entry(validator).or_insert(true) &=
            matches!(reason, Rejected::InvalidVote);
        drop(findings);
        if is_new {
            let (group, reason) = (self.charter.name(), reason.name());
            let validator = validator.fmt_short();
            tracing::warn!(?group, %validator, reason, "a validator has broken the protocol");
        }
    }

    /// Ends the findings about votes. A new epoch repairs a validator that has forgotten how it voted.
    pub(crate) fn forget_votes(&self) {
        let misbehaved = &mut self.findings.lock().misbehaved;
        misbehaved.retain(|_, only_votes| !*only_votes);
    }

    pub(crate) fn has_misbehaved(&self, validator: &PeerId) -> bool {
        self.findings.lock().misbehaved.contains_key(validator)
    }

    pub(crate) fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.findings.lock().counts.clone()
    }
}
