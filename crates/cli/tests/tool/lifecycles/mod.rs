//! Collections with default settings, in processes that start, stop and fail.
//!
//! These tests check four promises against what users are told:
//!
//! - **H1** Nobody starts from an empty state beside a member that holds the state.
//! - **H2** An acknowledged write is never replaced by an earlier one, or undone silently.
//! - **H3** A reader never writes, directly or through a merge.
//! - **H4** A group that cannot continue says so, and names the command that helps.
//!
//! [`cases`] are fixed situations, [`history`] generates random ones for the [`oracle`], and
//! [`released`] covers upgrades. All of them mostly wait for default timeouts, so each test runs
//! many at once through the [`runner`].

mod cases;
mod client;
mod history;
mod oracle;
mod plan;
mod program;
mod released;
mod runner;
mod world;
