//! The parts that the handles `Lock` and `Locks` share.

pub(super) mod disposal;
pub(super) mod holding;
pub(super) mod target;
pub(super) mod turns;
