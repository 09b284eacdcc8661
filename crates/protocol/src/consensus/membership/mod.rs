//! A group's members and quorums, and how members join, leave and restart.

mod change;
pub(super) mod keepers;
pub(super) mod lives;
mod quorum;
pub(super) mod stopping;

pub use quorum::{Membership, Preference, Replacement, Standing};
