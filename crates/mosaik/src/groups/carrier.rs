//! [`Carrier`]: lets a collection rewrite the commands that it hands over in a merge.

use {
    bytes::Bytes,
    core::any::Any,
    mosaik_protocol::consensus::{Entry, Term},
};

/// Consecutive commands that are about to be handed to the winner of a merge.
pub(crate) struct Handover {
    /// The index of the first command.
    pub(crate) first: u64,
    pub(crate) commands: Vec<Bytes>,
    /// The number of commands that are known to be committed on this side.
    pub(crate) committed: u64,
    /// The log after those, if the commands reach into it. It is never applied on this side.
    pub(crate) uncommitted: Vec<Entry>,
    /// Bytes by which the commands may grow.
    pub(crate) room: usize,
    /// Whether a connected peer runs a version that does not merge by effect.
    pub(crate) has_legacy_peer: bool,
}

/// A state that merges by effect. The commands of other state machines are handed over unchanged.
pub(crate) trait Carrier: Any + Send + Sync {
    /// Returns one command for each of the given ones, or `None` if the state has not caught up
    /// with them yet. May block.
    fn rewrite(&self, handover: &Handover) -> Option<Vec<Bytes>>;

    /// Logs, counts and returns the number of writes that were displaced since the last call.
    fn report_displaced(&self) -> u64;

    /// The commands up to this one were compacted, and will never be handed over.
    fn forget(&self, upto: u64);

    /// Whether commands name leases by numbers, which mean something else after a merge.
    fn has_leases(&self) -> bool;

    /// Whether a legacy member applies the commands of this term as this version does.
    fn is_portable_term(&self, term: Term) -> bool;

    /// Whether a legacy member applies this command as this version does.
    fn is_portable(&self, command: &[u8]) -> bool;
}
