//! [`Warden`]: the authority that decides when a guarded group may start or resume.

use {core::fmt, futures::future::BoxFuture, mosaik_peers::util::GroupId};

pub use mosaik_protocol::consensus::Permit;

/// Guards all groups of a node whose host may roll back or copy its disk.
///
/// The node's key must be new in every process. No method may block.
pub trait Warden: Send + Sync {
    /// Decides whether this node may start a history of `group`. After a refusal, the node asks
    /// again about once a second. At most one request per group is in flight.
    ///
    /// `token` is random per core and per attempt to start a lineage, and the same in retries, so
    /// that the answer is idempotent.
    fn permit(&self, group: GroupId, permit: Permit, token: u64) -> BoxFuture<'static, bool>;

    /// Allows `group` to be bootstrapped again. Its last member has erased its state on purpose, or
    /// has left without using its permit to bootstrap.
    fn release(&self, group: GroupId);

    /// Returns `false` until the store's keys are there. Groups joined meanwhile stay in memory.
    fn is_unlocked(&self) -> bool;
}

impl fmt::Debug for dyn Warden {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Warden").finish_non_exhaustive()
    }
}
