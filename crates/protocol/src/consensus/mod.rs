//! The consensus core: Raft with pre-vote, check-quorum, learners, logged membership, `ReadIndex`
//! and leader transfer, for groups that form by themselves.
//!
//! The core is a pure state machine: [`Core::handle`] takes the time and one [`Input`] and produces
//! [`Output`]s. It does no I/O, reads no clock, and derives all randomness from the seed in
//! [`Config`]. Sources: Ongaro and Ousterhout, "In Search of an Understandable Consensus
//! Algorithm"; Ongaro's dissertation (§3.10 transfer, §4 membership, §6.4 `ReadIndex`, §9.6
//! pre-vote).
//!
//! The driver owns the replicated state machine, snapshot data, networking and the proof of the
//! group's key. Quorums never depend on which connections exist.

mod client;
pub mod config;
pub mod core;
mod damage;
mod election;
pub mod ids;
pub mod input;
mod lineage;
pub mod membership;
pub mod mutants;
mod receive;
mod replication;
pub mod state;
pub mod status;
pub mod wire;

pub use {
    client::window,
    config::{Config, ConfigError, MergePolicy, limits},
    core::{Core, Restored, StartError},
    entry::{Commands, Entry, EntryBody, Genesis, Recovery, Seal},
    ids::{
        GroupKeyId, Index, Lineage, LogIndex, Member, OpRun, Origin, PeerKey, Position, Term, Token,
    },
    input::{
        CommittedEntry, Event, Horizon, Input, NotDone, Outcome, Output, Outputs, Proposal,
        ProposalId, ReadId, ReadOutcome, Write,
    },
    lineage::{ancestry, guarded::Permit, leaderless::Stall, rival::Generations, seats::Seating},
    membership::{
        Membership, Preference, Replacement, Standing,
        keepers::{Founding, Keeping},
    },
    message::{Body, Message, Strength},
    profile::{ProcessId, Profile},
    state::{HardState, History, SnapshotMeta},
    status::{RoleName, Status},
    wire::{WireError, authority::Authority, codec, entry, message, profile},
};
