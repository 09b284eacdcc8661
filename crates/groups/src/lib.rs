//! Groups: nodes that replicate a log of commands and apply them to the same state.
//!
//! This crate is a part of `mosaik`, which programs depend on instead. `mosaik` re-exports the public
//! items, and has the introduction to each module. The other items may change in any release.

#![cfg_attr(not(unix), allow(dead_code, reason = "only Unix has control sockets"))]

// For `warn!` and the other macros of `util::logging`.
#[macro_use]
extern crate mosaik_peers;

mod applier;
mod bond;
mod builder;
#[doc(hidden)]
mod carrier;
mod config;
mod consensus;
mod context;
mod cursor;
mod driver;
mod error;
mod event;
pub mod founding;
#[cfg(fuzzing)]
pub mod fuzzing;
pub(crate) mod grants;
mod handle;
mod index;
#[doc(hidden)]
pub mod keeping;
mod lanes;
#[doc(hidden)]
pub mod leading;
mod log_store;
mod machine;
mod manage;
#[cfg(test)]
mod membership_tests;
mod metrics;
#[doc(hidden)]
pub mod naming;
#[doc(hidden)]
pub mod peer_policy;
mod query;
#[doc(hidden)]
pub mod records;
mod registry;
#[doc(hidden)]
mod replica;
#[doc(hidden)]
pub mod secrets;
mod shard;
mod stall;
mod status;
#[doc(hidden)]
mod store;
#[doc(hidden)]
pub mod sweep;
mod sync;
mod watcher;
mod when;

pub use {
    carrier::{Carrier, Handover},
    driver::{
        holding::{Hold, MAX_HOLD},
        problems::log_problem,
        setup::Shared,
    },
    registry::Overview,
    replica::panic_text,
    shard::MachineShard,
    status::is_forming,
    store::{
        NodeStore,
        offline::{Stored, append, has_history, replay, stored},
        token_floor::TokenFloor,
    },
};

pub use driver::warden::{Permit, Warden};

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
pub const WAKING: usize = 128;
