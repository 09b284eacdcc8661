//! [`Carrier`]: lets a collection rewrite the commands that one fork sends to another in a merge.

use {
    bytes::Bytes,
    core::any::Any,
    mosaik_protocol::consensus::{Entry, Term},
};

/// Consecutive commands that the losing fork of a group is about to send to the winner in a merge.
pub(crate) struct Handover {
    /// The index of the first command.
    pub(crate) first: u64,
    pub(crate) commands: Vec<Bytes>,
    /// The number of commands that are known to be committed in the local fork.
    pub(crate) committed: u64,
    /// The uncommitted log entries, if `commands` includes any. The local fork never applies them.
    pub(crate) uncommitted: Vec<Entry>,
    /// How many bytes rewriting the commands for the merge may add to their size.
    pub(crate) spare: usize,
    /// Whether a connected peer runs an older mosaik version, which merges commands unchanged.
    pub(crate) has_legacy_peer: bool,
}

/// Rewrites commands when two forks of a group merge, so that the losing fork's commands have the
/// same effects on the winning fork. A group without a `Carrier` sends its commands unchanged.
pub(crate) trait Carrier: Any + Send + Sync {
    /// Returns a replacement for each command in `handover`, or `None` if the local state machine
    /// has not caught up with those commands yet. May block.
    fn rewrite(&self, handover: &Handover) -> Option<Vec<Bytes>>;

    /// Logs and counts the writes lost to merge conflicts since the last call. Returns the count.
    fn report_displaced(&self) -> u64;

    /// Discards the data kept for merging forks, for the compacted commands up to index `upto`.
    fn forget(&self, upto: u64);

    /// Returns whether commands contain lease numbers, which become invalid when two forks merge.
    fn has_leases(&self) -> bool;

    /// Returns whether older mosaik versions apply the commands of `term` as this version does.
    fn is_portable_term(&self, term: Term) -> bool;

    /// Returns whether older mosaik versions apply `command` as this version does.
    fn is_portable(&self, command: &[u8]) -> bool;
}
