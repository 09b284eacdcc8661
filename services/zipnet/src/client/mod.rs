//! A node's client: the [`handles`] that programs hold, and the [`engine`] that takes part in rounds.

mod engine;
mod handles;

pub use handles::{Receipt, Receipts, SubmissionId, Submitter};
