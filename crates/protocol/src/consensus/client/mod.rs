//! Client requests: proposals with their deduplication and timestamps, and strong reads.

pub(super) mod clock;
mod forward;
pub(super) mod proposals;
pub(super) mod reads;
pub mod window;
