//! The replicated states of the collections: what commands do to them, and how they are saved.
//!
//! A [`State`] is one kind of collection. It holds [`Item`]s, the bytes that were committed, and what
//! it holds never depends on code of the program: members that apply the same commands therefore hold
//! the same bytes, whatever their programs make of them, and no command can make one of them fail.
//! (The exception is the order of a queue's priorities, which only the program knows.) Saving,
//! restoring and the digest follow from the items alone, see [`snapshot`].
//!
//! Nothing here does I/O or knows of groups.

mod fences;
mod history;
mod item;
mod keyed;
mod lease;
mod leases;
mod list;
pub(crate) mod merge;
mod pages;
mod queue;
mod refused;
mod schema;
mod single;
pub(crate) mod snapshot;
mod table;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod timed_tests;
pub(crate) mod timers;

use serde::{Deserialize, Serialize};
pub(crate) use {
    fences::{Fence, Fences},
    history::{History, Noted, Notes, Step},
    item::{Fingerprint, Item, Raw},
    keyed::{Edit, Entry, Integer, Keyed, KeyedOperation, MapKind, SetKind},
    lease::{Lease, LeaseOperation},
    leases::Leases,
    list::{List, ListOperation},
    queue::{Pushed, Queue, QueueOperation, Queued},
    refused::Refused,
    schema::{Declared, Schema, Schemas},
    single::{CellKind, OnceKind, Single, SingleOperation},
    table::{Places, TOGETHER, Table, Tabled},
    timers::{Clock, Timer, Timers},
};

/// What is known of a command when it is applied; the same on every member.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cx {
    /// The type that the command's values were written as.
    pub(crate) schema: Fingerprint,
    /// The command's place in the group's order.
    pub(crate) index: u64,
    /// Grows when another leader takes over.
    pub(crate) term: u64,
    /// The committed time, in milliseconds. It never goes back.
    pub(crate) at: u64,
}

/// The state of one kind of collection. Cheap to clone: a clone shares what is the same.
pub(crate) trait State: Clone + Send + Sync + 'static {
    /// What the kind is called.
    const KIND: &'static str;
    /// The metric of its size.
    const SIZE: &'static str;
    /// Whether the order of the items means anything.
    const IS_ORDERED: bool;
    /// Whether it grants leases with fencing tokens.
    const HAS_LEASES: bool = false;
    /// What can be done to it.
    type Operation<'a>: Serialize + Deserialize<'a>;
    /// How its operations are carried over in a merge.
    type Merge: merge::Rules<Self>;

    /// Does it, all or nothing, and takes down what changes; says whether anything came of it.
    fn apply(&mut self, operation: Self::Operation<'_>, cx: Cx, notes: &mut Notes) -> bool;

    /// These operations come next: what they change is best got from memory all at once.
    fn touch(&self, _operations: &[Self::Operation<'_>]) {}

    fn len(&self) -> usize;

    fn clear(&mut self);

    /// All items. What is made of them with [`State::add`], in their order, is the same state.
    fn items(&self) -> impl Iterator<Item = &Item>;

    /// So many items will be added.
    fn reserve(&mut self, _items: usize) {}

    /// Puts the next item of another state in; says whether it can be one.
    fn add(&mut self, item: Item) -> bool;

    /// What ends by itself in it, if anything ever does.
    fn timers(&self) -> Option<&Timers> {
        None
    }

    fn timers_mut(&mut self) -> Option<&mut Timers> {
        None
    }

    /// The time of a timer, which has been taken out, is over.
    fn end(&mut self, _key: &[u8], _timer: Timer, _notes: &mut Notes) {}

    /// A timer was put in again, after all items; says whether there can be such a one.
    fn resume(&mut self, _key: &[u8], _timer: Timer) -> bool {
        true
    }
}
