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

mod abandon;
pub mod ancestry;
mod apply;
mod authority;
mod change;
mod clock;
pub mod codec;
pub mod config;
mod continuation;
mod copying;
pub mod core;
mod descent;
mod election;
pub mod entry;
mod fetches;
mod follower;
mod formation;
mod forward;
pub mod ids;
pub mod input;
mod leader;
mod leaderless;
mod lives;
mod log;
pub mod membership;
mod merge;
pub mod message;
pub mod mutants;
mod newcomer;
mod pair;
pub mod profile;
mod progress;
mod proposals;
mod reads;
mod receive;
mod recovery;
mod replicate;
mod resubmit;
mod rival;
mod snapshots;
pub mod state;
pub mod status;
mod stopping;
mod storing;
mod survey;
pub mod window;
pub mod wire;

pub use {
    authority::Authority,
    config::{Config, ConfigError, MergePolicy, limits},
    core::{Core, Restored, StartError},
    entry::{Commands, Entry, EntryBody, Genesis, Recovery, Seal},
    ids::{
        GroupKeyId, Index, Lineage, LogIndex, Member, OpRun, Origin, PeerKey, Position, Term, Token,
    },
    input::{
        CommittedEntry, Event, Input, NotDone, Outcome, Output, Outputs, Proposal, ProposalId,
        ReadId, ReadOutcome, Write,
    },
    leaderless::Stall,
    membership::{Membership, Preference, Replacement, Standing},
    message::{Body, Message, Strength},
    profile::{ProcessId, Profile},
    rival::Generations,
    state::{HardState, History, SnapshotMeta},
    status::{RoleName, Status},
    wire::WireError,
};
