//! Which handlers a caller can call, and ways to wait for them.

mod candidate;
mod conditions;
mod when;

pub use {
    candidate::{CandidateInfo, CandidatesMap},
    conditions::HandlerConditions,
    when::When,
};
