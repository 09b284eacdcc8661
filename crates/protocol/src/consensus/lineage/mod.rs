//! The life cycle of a lineage: bootstrapping, continuing after a lost majority, and merging.

mod abandon;
pub mod ancestry;
pub(super) mod continuation;
mod copying;
mod descent;
pub(super) mod fork;
pub(super) mod formation;
pub(super) mod guarded;
pub(super) mod leaderless;
pub(super) mod merge;
mod newcomer;
pub(super) mod rank;
mod recovery;
pub(super) mod resubmit;
pub(super) mod rival;
pub(super) mod survey;
