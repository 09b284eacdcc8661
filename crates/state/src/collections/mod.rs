//! The replicated states of the collections: what commands do to them, and how they are saved.
//!
//! A [`State`] is one kind of collection. It stores [`Item`]s as committed bytes, independently of
//! user code, so replicas stay identical and no command can make one fail. The exception is a
//! queue's priority order. Snapshots and digests derive from the items, see [`snapshot`].

mod fences;
mod history;
mod item;
mod keyed;
mod lease;
mod leases;
mod level;
mod list;
pub mod merge;
mod pages;
pub mod planted;
mod queue;
mod refused;
mod remark;
mod schema;
pub mod sessions;
mod single;
pub mod snapshot;
pub mod succession;
mod table;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timed_tests;
pub mod timers;
pub mod waiters;

use {
    crate::cluster::grants::Need,
    serde::{Deserialize, Serialize},
};
pub use {
    fences::{Fence, Fences, Token},
    history::{History, ItemChange, Notes, Step},
    item::{Fingerprint, Item, Raw},
    keyed::{Edit, Entry, Integer, Keyed, KeyedOperation, MapKind, SetKind},
    lease::{Lease, LeaseOperation},
    leases::Leases,
    level::{BASE_LEVEL, LacksLevel},
    list::{List, ListOperation},
    queue::{End, Failures, Next, Policy, Priority, Pushed, Queue, QueueOperation, Queued, Repair},
    refused::Refused,
    remark::Remark,
    schema::{Declared, Schema, Schemas},
    single::{CellKind, OnceKind, Single, SingleOperation},
    table::{KeyHasher, PREFETCH_BATCH, Table, Tabled},
    timers::{Clock, Timer, Timers},
    waiters::{Turn, Waiters},
};

/// The context of a command being applied. It is identical on every member.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cx {
    pub schema: Fingerprint,
    pub index: u64,
    /// The term of the leader that accepted the command.
    pub term: u64,
    /// When the leader accepted the command, in milliseconds since the Unix epoch by the
    /// leader's clock. It never decreases, even if the leader changes.
    pub at: u64,
}

/// The figures that reports show about a queue or about locks.
pub enum Census<'a> {
    Queue {
        depth: u64,
        claimed: u64,
        dead_letters: u64,
        /// The log index of the command that queued the oldest job.
        oldest: Option<u64>,
    },
    /// The id of each lock's holder.
    Locks(Box<dyn Iterator<Item = &'a [u8]> + 'a>),
}

/// The state of one kind of collection. Clones are cheap because they share structure.
pub trait State: Clone + Send + Sync + 'static {
    const KIND: &'static str;
    const SIZE: &'static str;
    /// Whether the order of `items` is significant, and therefore part of the digest.
    const IS_ORDERED: bool;
    const HAS_LEASES: bool = false;
    type Operation<'a>: Serialize + Deserialize<'a>;
    /// How operations of the losing copy are reapplied when two diverged copies merge.
    type Merge: merge::Rules<Self>;

    /// Applies an operation atomically and records its changes. Returns `true` if it had an effect.
    fn apply(&mut self, operation: Self::Operation<'_>, cx: Cx, notes: &mut Notes) -> bool;

    /// Like `apply`, for an operation that a remark follows.
    fn apply_remarked(
        &mut self,
        operation: Self::Operation<'_>,
        _remark: Remark<'_>,
        cx: Cx,
        notes: &mut Notes,
    ) -> bool {
        self.apply(operation, cx, notes)
    }

    /// Encodes the remarks that the state has kept. The result is empty if there are none.
    fn remarks(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore_remarks(&mut self, _saved: &[u8]) {}

    /// Returns whether the operation may add data, so that full servers refuse it.
    fn grows(_operation: &Self::Operation<'_>) -> bool {
        false
    }

    /// Returns the encoded values that the operation may store.
    fn values<'a>(_operation: &Self::Operation<'a>) -> Vec<Raw<'a>> {
        Vec::new()
    }

    /// Returns what the operation's sender must have been granted.
    fn need(_operation: &Self::Operation<'_>) -> Need {
        Need::Write
    }

    /// Removes what a write's repeat may have read anew, such as the value that an exchange expects.
    fn without_expectation(operation: Self::Operation<'_>) -> Self::Operation<'_> {
        operation
    }

    /// Prefetches the memory that the upcoming operations will modify.
    fn touch(&self, _operations: &[Self::Operation<'_>]) {}

    fn len(&self) -> usize;

    /// Returns the total size of the items. May visit all of them.
    fn bytes(&self) -> usize {
        self.items().map(|item| item.bytes().len()).sum()
    }

    fn clear(&mut self);

    /// Returns all items. Passing them to [`State::add`] in order rebuilds the state.
    fn items(&self) -> impl Iterator<Item = &Item>;

    fn reserve(&mut self, _items: usize) {}

    /// Restores the next item of a snapshot. Returns `false` if it is invalid.
    fn add(&mut self, item: Item) -> bool;

    /// Counts the jobs or lock holders, if this kind has any.
    fn census(&self) -> Option<Census<'_>> {
        None
    }

    /// Returns the timers, if this kind supports expiry.
    fn timers(&self) -> Option<&Timers> {
        None
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        None
    }

    /// Expires the entry or lease at `key`. The caller has already removed its timer.
    fn end(&mut self, _key: &[u8], _timer: Timer, _notes: &mut Notes) {}

    /// Does what is due by this Unix time, at which the timers' alarm has gone off.
    fn wake(&mut self, _now: u64) {}

    /// Restores a timer from a snapshot, after the items. Returns `false` if the timer is invalid.
    fn resume(&mut self, _key: &[u8], _timer: Timer) -> bool {
        true
    }

    /// Returns whether the state has [records](State::records). A queue gains them with the first
    /// operation that [upgrades](QueueOperation::upgrades) it.
    fn is_upgraded(&self) -> bool {
        false
    }

    /// Encodes what an upgraded state holds besides items and timers. No record is empty.
    fn records(&self) -> impl Iterator<Item = Vec<u8>> {
        core::iter::empty()
    }

    /// Completes the restore of an upgraded state. Returns `false` if a record is invalid.
    fn restore_records(&mut self, _records: &[Vec<u8>]) -> bool {
        false
    }
}
