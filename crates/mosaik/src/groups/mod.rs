//! Groups: nodes that replicate a log of commands and apply them to the same state.
//!
//! Nodes that hold the same [`GroupKey`] and run the same [`StateMachine`] find each other, elect a
//! leader, and apply the same commands in the same order. A command is committed once a majority of
//! the voters has stored it. A minority can neither commit commands nor answer strong queries.
//!
//! # A state machine
//! The program defines the state, the commands that change it, and the queries that read it. All
//! members apply the same commands in the same order, so all of them reach the same state.
//!
//! ```no_run
#![doc = include_str!("example.rs")]
//! ```

mod applier;
mod bond;
mod builder;
mod carrier;
mod config;
mod consensus;
mod context;
mod cursor;
mod driver;
mod error;
mod event;
pub(crate) mod founding;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
pub(crate) mod grants;
mod handle;
mod index;
pub(crate) mod keeping;
mod lanes;
pub(crate) mod leading;
mod log_store;
mod machine;
mod manage;
#[cfg(test)]
mod membership_tests;
mod metrics;
pub(crate) mod naming;
pub(crate) mod peer_policy;
mod query;
pub(crate) mod records;
mod registry;
mod replica;
pub(crate) mod secrets;
mod stall;
mod status;
mod store;
pub(crate) mod sweep;
mod sync;
mod watcher;
mod when;

pub(crate) use {
    carrier::{Carrier, Handover},
    driver::holding::{Hold, MAX_HOLD},
    driver::problems::log_problem,
    driver::setup::Shared,
    registry::Overview,
    replica::panic_text,
    status::is_forming,
    store::{
        NodeStore,
        offline::{Stored, has_history, replay, stored},
        token_floor::TokenFloor,
    },
};

#[cfg_attr(not(feature = "zones"), allow(unused_imports))]
pub(crate) use driver::warden::{Permit, Warden};

pub use {
    bond::{Bond, Bonds},
    builder::GroupBuilder,
    config::{Config, ConfigBuilder, ConfigBuilderError, Durability, GroupConfig},
    consensus::{
        ConsensusConfig, ConsensusConfigBuilder, ConsensusConfigBuilderError, MergePolicy,
        PanicPolicy,
    },
    context::ApplyContext,
    cursor::Cursor,
    error::{CommandError, Error, Halted, QueryError},
    event::{Event, Mismatch, Side},
    handle::Group,
    index::{Index, IndexRange, Term},
    log_store::{InMemoryLogStore, Storage},
    machine::{
        Command, LeadershipPreference, NoOp, Query, QueryResult, StateMachine, StateMachineMessage,
    },
    manage::ManageError,
    mosaik_peers::{tickets::group_key::GroupKey, transport::group_link::Link, util::GroupId},
    query::{Consistency, QueryResultAt},
    registry::Groups,
    stall::Stall,
    status::{GroupMember, GroupStatus, Role, Standing},
    sync::{
        LogReplayProvider, LogReplaySession, LogReplaySync, LogReplaySyncMessage, Machine, Message,
        Provider, Session, StateSync, StateSyncMessage, StateSyncProvider, StateSyncSession,
        SyncContext, SyncProviderContext, SyncSessionContext,
    },
    watcher::{CursorWatcher, IndexOrRange},
    when::When,
};
#[doc(hidden)]
pub use {
    driver::proposing::results::ResultSlot,
    founding::{Reservation, forget_notes, reservation},
};

/// How many groups under keepers start, or learn of a lost or new peer, at a time (ADR 52).
pub(crate) const WAKING: usize = 128;
