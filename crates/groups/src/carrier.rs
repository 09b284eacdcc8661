//! [`Carrier`]: what a group needs from a collection for merges and for comparing replicas.

use {
    bytes::Bytes, core::any::Any, mosaik_primitives::Digest, mosaik_protocol::consensus::Entry,
    mosaik_state::cluster::grants::Need,
};

/// Consecutive commands that the losing fork of a group is about to send to the winner in a merge.
pub struct Handover {
    /// The index of the first command.
    pub first: u64,
    pub commands: Vec<Bytes>,
    /// The number of commands that are known to be committed in the local fork.
    pub committed: u64,
    /// The uncommitted log entries, if `commands` includes any of their commands. They are
    /// passed along because the local state machine will never apply them.
    pub uncommitted: Vec<Entry>,
    /// The maximum number of bytes by which rewriting may increase the total size of
    /// `commands`.
    pub spare: usize,
}

/// Rewrites commands when two forks of a group merge, so that the losing fork's commands have the
/// same effects on the winning fork. A group without a `Carrier` sends its commands unchanged.
pub trait Carrier: Any + Send + Sync {
    /// Returns a replacement for each command in `handover`, or `None` if the local state machine
    /// has not caught up with those commands yet. May block.
    fn rewrite(&self, handover: &Handover) -> Option<Vec<Bytes>>;

    /// Logs and counts the writes lost to merge conflicts since the last call. Returns the count.
    fn report_displaced(&self) -> u64;

    /// Notes that this member's fork has lost a merge, before the state is reset. `has_dropped`
    /// tells whether some of its commands were not sent to the winning fork.
    fn note_lost_merge(&self, has_dropped: bool);

    /// Discards the data needed to rewrite the commands up to index `upto`, which have been
    /// compacted out of the log.
    fn forget(&self, upto: u64);

    /// Returns whether commands refer to leases. A merge invalidates the losing fork's leases,
    /// so that fork's pending proposals must then fail.
    fn has_leases(&self) -> bool;

    /// Returns whether `command` is a step of a migration.
    fn is_transition(&self, command: &[u8]) -> bool;

    /// Returns what the sender of `command` must have been granted.
    fn need(&self, command: &[u8]) -> Need;

    /// Returns whether the state is a free lock or an empty queue, whose loss needs no warning.
    fn is_idle(&self) -> bool;

    /// Returns about how many separate parts a digest of the state has to hash.
    fn parts(&self) -> u64;

    /// Takes a cheap copy of the state. The returned function blocks, and returns the copy's digest
    /// and the number of bytes that it hashed.
    fn digest_later(&self) -> Box<dyn FnOnce() -> (Digest, u64) + Send>;
}
