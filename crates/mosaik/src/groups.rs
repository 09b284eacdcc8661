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
#![doc = include_str!("groups/example.rs")]
//! ```

pub use mosaik_groups::{
    ApplyContext, Bond, Bonds, Command, CommandError, Config, ConfigBuilder, ConfigBuilderError,
    ConsensusConfig, ConsensusConfigBuilder, ConsensusConfigBuilderError, Consistency, Cursor,
    CursorWatcher, Durability, Error, Event, Group, GroupBuilder, GroupConfig, GroupId, GroupKey,
    GroupMember, GroupStatus, Groups, Halted, InMemoryLogStore, Index, IndexOrRange, IndexRange,
    LeadershipPreference, Link, LogReplayProvider, LogReplaySession, LogReplaySync,
    LogReplaySyncMessage, Machine, ManageError, MergePolicy, Message, Mismatch, NoOp, PanicPolicy,
    Provider, Query, QueryError, QueryResult, QueryResultAt, Role, Session, Side, Stall, Standing,
    StateMachine, StateMachineMessage, StateSync, StateSyncMessage, StateSyncProvider,
    StateSyncSession, Storage, SyncContext, SyncProviderContext, SyncSessionContext, Term, When,
};
#[doc(hidden)]
pub use mosaik_groups::{Reservation, ResultSlot, forget_notes, reservation};
