//! Collections with default settings, in processes that start, stop and fail.
//!
//! These tests check four guarantees, using only the replies and messages that users see:
//!
//! - **H1** No member starts from an empty state while it can reach one that holds the state.
//! - **H2** An acknowledged write is never replaced by an earlier one, or undone silently.
//! - **H3** A reader never writes, directly or through a merge.
//! - **H4** A stalled group reports the stall and suggests a command that recovers it.
//!
//! [`cases`] are fixed situations, [`history`] generates random ones for the [`oracle`], and
//! [`restarts`] replaces running voters. All of them mostly wait for default timeouts, so each test runs
//! many at once through the [`runner`].

mod cases;
mod client;
mod history;
mod oracle;
mod plan;
mod program;
mod restarts;
mod runner;
mod servers;
mod topics;
mod world;
