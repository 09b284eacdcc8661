//! The driver: one task that owns the consensus core of every group of its node.
//!
//! Each round (iteration of its loop) feeds all pending requests, frames and timers to the
//! cores and executes their outputs. Proposals from one round form a batch. The driver
//! never waits for a peer, a disk or user code: outgoing frames are queued or dropped, and
//! the store and the state machines run separately.
//!
//! The driver does not know the types of commands and queries. The applier, the task that
//! runs a group's state machine, handles those.
//!
//! A group's `Member` has one part for each job: `membership` (its peers), `proposing` (the
//! program's calls), `log` (storing and applying), `publishing` (its status) and `leaving`. The
//! fields of a part are private to its module.

mod backlog;
pub(super) mod blocked;
mod health;
pub(super) mod holding;
mod inbox;
mod io;
mod lanes;
mod leaving;
mod log;
mod member;
pub(super) mod membership;
mod outputs;
mod permits;
#[doc(hidden)]
pub(super) mod problems;
pub(super) mod proposing;
mod publishing;
mod run;
#[doc(hidden)]
pub(super) mod setup;
mod timers;
pub(super) mod warden;

pub(super) use {
    inbox::{Action, Command, ErasedQuery, Inbox, InboxError, Propose, Reply, Settled, Slot},
    io::{Io, peer_key},
    leaving::HAND_OVER_WINDOWS,
    run::Driver,
};
