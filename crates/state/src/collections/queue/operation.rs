//! [`QueueOperation`]: the commands of a queue, as they are stored in the log.

use {
    crate::{collections::Raw, work::Due},
    core::ops::Bound,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pushed<'a> {
    #[serde(borrow)]
    pub priority: Raw<'a>,
    #[serde(borrow)]
    pub key: Raw<'a>,
    #[serde(borrow)]
    pub value: Raw<'a>,
}

/// An operation on a queue. Add new variants last, because they are encoded by position.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueOperation<'a> {
    Clear,
    Insert(#[serde(borrow)] Pushed<'a>),
    Extend(#[serde(borrow)] Vec<Pushed<'a>>),
    /// Changes an entry's priority. Has no effect if the key is absent.
    SetPriority {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        priority: Raw<'a>,
    },
    /// Changes an entry's value. Has no effect if the key is absent.
    SetValue {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        value: Raw<'a>,
    },
    /// Replaces the value, or removes the entry, if the value is the expected one.
    Exchange {
        #[serde(borrow)]
        key: Raw<'a>,
        #[serde(borrow)]
        expected: Raw<'a>,
        #[serde(borrow)]
        new: Option<Raw<'a>>,
    },
    Remove(#[serde(borrow)] Raw<'a>),
    RemoveMany(#[serde(borrow)] Vec<Raw<'a>>),
    /// Removes all entries whose priority is in this range.
    RemoveRange(
        #[serde(borrow)] Bound<Raw<'a>>,
        #[serde(borrow)] Bound<Raw<'a>>,
    ),
    /// Claims the first unclaimed entry for the given milliseconds. Only stored logs have this
    /// operation, and an upgraded queue refuses it.
    Claim(u64),
    /// Restarts a claim's lease.
    Renew {
        /// The index of the command that created the claim.
        claim: u64,
        /// The new lease duration in milliseconds.
        lease: u64,
    },
    /// Ends a worker's claim. Removes the entry if `is_done`, or else lets it be claimed again.
    Settle {
        claim: u64,
        is_done: bool,
    },
    /// Claims the first of `candidates` that is free, and counts an attempt. The worker chooses
    /// the candidates because only it knows which entries it can decode.
    Take {
        #[serde(borrow)]
        candidates: Vec<Raw<'a>>,
        lease: u64,
        policy: Policy,
    },
    /// Ends a claim whose attempt has failed.
    Fail {
        claim: u64,
        next: Next,
    },
    /// Makes a dead letter a new job.
    Requeue(#[serde(borrow)] Raw<'a>),
    InsertIfAbsent(#[serde(borrow)] Pushed<'a>),
    /// Inserts an entry. If the queue is full, first evicts an entry from the given end.
    InsertEvicting(#[serde(borrow)] Pushed<'a>, End),
    /// Takes over a job's failures from the losing side of a merge.
    Adopt {
        #[serde(borrow)]
        key: Raw<'a>,
        /// The hash of the job's value. A job with another value is left alone.
        value: Digest,
        failures: Failures,
        /// The losing side's highest fencing token, which future tokens must exceed.
        token: u64,
    },
    /// Like `InsertIfAbsent`, for a job that cannot be claimed until it is due.
    Schedule(#[serde(borrow)] Pushed<'a>, Due),
    Repair(#[serde(borrow)] Raw<'a>, Repair),
}

/// A change that applies to a job only in one state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repair {
    /// Ends the delay after a failure.
    Hasten,
    /// Removes a delayed job that has not been tried.
    Cancel,
    /// Removes a dead letter.
    Discard,
}

impl QueueOperation<'_> {
    /// Returns whether this operation upgrades the queue, which from then on counts attempts, and
    /// keeps a claim whose job is inserted again.
    pub const fn upgrades(&self) -> bool {
        matches!(
            self,
            Self::Take { .. }
                | Self::Fail { .. }
                | Self::Requeue(_)
                | Self::InsertIfAbsent(_)
                | Self::InsertEvicting(..)
                | Self::Adopt { .. }
        ) || self.extends()
    }

    /// Returns whether this operation adds the schedule to the queue's snapshots and digests.
    pub const fn extends(&self) -> bool {
        matches!(self, Self::Schedule(..) | Self::Repair(..))
    }
}

/// What follows a failed attempt. It is stored with the claim, because a worker that crashes
/// cannot say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    pub min_backoff_ms: u64,
    pub max_backoff_ms: u64,
    pub max_attempts: Option<u32>,
}

/// When a failed job is tried again, unless it has run out of attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Next {
    AfterBackoff,
    AfterMillis(u64),
    Never,
}

/// How often a job has been tried, and when it can be tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failures {
    pub attempts: u32,
    /// The remaining delay in milliseconds, or `None` for a dead letter.
    pub delay: Option<u64>,
}

/// An end of the priority order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum End {
    Min,
    Max,
}
