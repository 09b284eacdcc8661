//! The parts of leases that queues and topics share.
//!
//! A lease is passed as data, with a mark of the history that it refers to, so that one gateway can
//! continue where another has stopped.

use {
    super::prefix, core::time::Duration, mosaik_primitives::Digest, mosaik_state::cluster::Stamp,
};

/// How long a cancelled search for a job waits to be resumed.
pub const MAX_PARKED: Duration = Duration::from_secs(1);
/// A claimed job is parked for at most its lease divided by this. The worker gets the rest of the
/// lease.
const LEASE_DIVISOR: u32 = 10;

/// Returns how long the job of a cancelled call waits for the next call.
pub fn parking_time(lease: Duration) -> Duration {
    MAX_PARKED.min(lease / LEASE_DIVISOR)
}

/// What the holder of a lease does with it. A lock is released by anything but `Renew`.
#[derive(Clone, Debug)]
pub enum Action {
    /// Restarts the lease with its original duration.
    Renew,
    /// Completes the job.
    Done,
    /// Fails the attempt. Holds an optional delay that replaces the backoff, and an optional
    /// reason.
    Retry(Option<Duration>, Option<String>),
    /// Hands the job back untried.
    Release,
    /// Makes the job a dead letter, for this reason.
    Reject(String),
}

impl Action {
    /// Returns a name that is the same in every release.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Renew => "renew",
            Self::Done => "done",
            Self::Retry(..) => "retry",
            Self::Release => "release",
            Self::Reject(_) => "reject",
        }
    }
}

/// Makes a claim or a verdict safe to repeat, also from another node. Needs feature level 2.
#[derive(Clone, Copy, Debug)]
pub struct LeaseId(pub Digest);

#[doc(hidden)]
impl LeaseId {
    pub fn bytes(self) -> [u8; 16] {
        prefix(&self.0)
    }

    pub fn number(self) -> u128 {
        u128::from_le_bytes(self.bytes())
    }
}

/// Returns a number that changes when an object is restored, recovered, or dropped and created again.
pub fn history_mark(stamp: Option<Stamp>) -> u64 {
    let parts = stamp.map(|stamp| (stamp.cluster, stamp.epoch.id, stamp.generation));
    let digest = Digest::hash(&postcard::to_allocvec(&parts).expect("numbers can be encoded"));
    u64::from_le_bytes(prefix(&digest))
}
