//! Detects another process that uses this node's key, and decides which of the two was first.

pub(super) mod check;
pub(super) mod incarnations;
