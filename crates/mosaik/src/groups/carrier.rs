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
    /// The log's uncommitted tail, if `commands` extend into it. This side never applies it.
    pub(crate) uncommitted: Vec<Entry>,
    /// Bytes by which the commands may grow.
    pub(crate) room: usize,
    /// Whether a connected peer runs an older mosaik version, which merges commands unchanged.
    pub(crate) has_legacy_peer: bool,
}

/// Replaces the losing side's commands in a merge with commands that reproduce their effects. A
/// group without a carrier sends its commands unchanged.
pub(crate) trait Carrier: Any + Send + Sync {
    /// Returns a replacement for each command, or `None` if the state has not caught up with the
    /// commands yet. May block.
    fn rewrite(&self, handover: &Handover) -> Option<Vec<Bytes>>;

    /// Logs and counts the writes lost to merge conflicts since the last call. Returns the count.
    fn report_displaced(&self) -> u64;

    /// Discards the merge data of commands up to `upto`, which have been compacted.
    fn forget(&self, upto: u64);

    /// Returns whether commands refer to leases by numbers that a merge invalidates.
    fn has_leases(&self) -> bool;

    /// Returns whether older mosaik versions apply this term's commands identically.
    fn is_portable_term(&self, term: Term) -> bool;

    /// Returns whether older mosaik versions apply this command identically.
    fn is_portable(&self, command: &[u8]) -> bool;
}
