//! State synchronisation: how a member catches up when the others have compacted the entries it
//! needs.
//!
//! A [`StateSync`] creates one [`StateSyncProvider`] on each member, which answers the others, and
//! a [`StateSyncSession`] on a member that is behind, which asks them. They define their own
//! messages. The group delivers these messages and decides which member is behind.
//!
//! Replication itself is not part of this module. If the leader's log still holds what a member is
//! missing, the member gets it from there.

mod context;
mod replay;
mod traits;

pub(crate) use context::Sealed;
pub use {
    context::{SyncContext, SyncProviderContext, SyncSessionContext},
    replay::{LogReplayProvider, LogReplaySession, LogReplaySync, LogReplaySyncMessage},
    traits::{
        Machine, Message, Provider, Session, StateSync, StateSyncMessage, StateSyncProvider,
        StateSyncSession,
    },
};
