//! Maps, queues and locks.
//!
//! Every operation goes through a handle without a replica. With `keep`, the node opens a replica too, which then
//! serves that handle like any other client.

mod finding;
mod keys;
mod lock;
mod map;
mod queue;

pub(crate) use {
    finding::migration::{Migration, OldEntry},
    lock::{Guard, Lock},
    map::{Entries, Map},
    queue::{Claims, PendingJobs, Queue},
};
