//! The handles of each kind of collection. Their replicated state is in `state`.

pub(super) mod cell;
mod handle;
pub mod lock;
pub(super) mod locks;
pub(super) mod map;
pub(super) mod once;
pub(super) mod queue;
mod ranges;
pub(super) mod set;
pub(super) mod transaction;
pub(super) mod vec;
