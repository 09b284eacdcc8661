//! The driver: one task that owns the consensus core of every group of its node.
//!
//! Each round (iteration of its loop) feeds all pending requests, frames and timers to the
//! cores and executes their outputs. Proposals from one round form a batch. The driver
//! never waits for a peer, a disk or user code: outgoing frames are queued or dropped, and
//! the store and the state machines run separately.
//!
//! The driver does not know the types of commands and queries. The applier, the task that
//! runs a group's state machine, handles those.

mod bond;
mod carrying;
mod catalog;
mod compaction;
mod continuity;
mod damage;
mod disposal;
mod handshake;
mod health;
mod holders;
mod horizon;
mod inbox;
mod io;
mod lanes;
mod linger;
mod marks;
mod member;
mod outputs;
mod pacing;
mod peers;
mod permits;
mod probe;
mod refusals;
mod run;
mod space;
mod timers;

pub(super) use {
    inbox::{Action, Command, ErasedQuery, Inbox, Propose, Refusal, Reply, Settled, Slot},
    io::{random, wall_clock},
    member::HAND_OVER_WINDOWS,
    run::Driver,
};
