//! [`LogReplaySync`]: lagging members replay the log, or start from a snapshot after compaction.
//!
//! If a machine implements [`StateMachine::save`] and [`StateMachine::restore`], members can
//! compact their logs. A member that needs earlier entries fetches, in parts, the state that
//! another member has saved, and continues with the commands that follow. If a machine cannot be
//! saved, its members keep the whole log, which grows for as long as the group lives.
//!
//! A session asks every bonded writer which commands it holds, fetches ranges from several of them
//! at once, and applies them in order. If none holds the next command, the session asks one member
//! after another for a snapshot, which that member saves and caches. Snapshot parts are addressed
//! by hash, so a download can resume from another member, or use several members that have the same
//! snapshot. Sessions ignore members that time out, disconnect or send unrequested data.
//!
//! Members trust each other: well-formed but forged commands and snapshots are not detected.
//!
//! [`StateMachine::save`]: crate::StateMachine::save
//! [`StateMachine::restore`]: crate::StateMachine::restore

mod cache;
mod config;
mod fetch;
mod message;
mod plan;
mod provider;
mod session;
#[cfg(test)]
mod tests;
mod window;

pub use {
    config::LogReplaySync, message::LogReplaySyncMessage, provider::LogReplayProvider,
    session::LogReplaySession,
};
