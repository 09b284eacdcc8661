//! Leader election, and the tie-breaker rule for groups of two voters.

mod campaign;
mod pair;

pub(super) use campaign::{Candidate, Following, Standing};
