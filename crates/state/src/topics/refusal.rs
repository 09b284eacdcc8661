//! [`Refusal`]: why a topic has refused a command.

use serde::{Deserialize, Serialize};

/// The stored form of `mosaik::topics::Error`, which documents the variants. The state produces
/// only some of them, but their names and order are part of the format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    Unavailable(String),
    Unknown(String),
    Closed,
    NotFound,
    NoGroup(String),
    NotAllowed(String),
    Invalid(String),
    TooLarge { bytes: u64, max: u64 },
    Full { slowest: String },
    DiskFull(String),
    Overloaded,
    WrongType(String),
    Unreadable { offset: u64, reason: String },
    Gap { missed: u64, first: u64 },
    Ahead { next: u64 },
    Stale,
    Damaged { first: u64, next: u64 },
    IdReused { offset: u64 },
}

impl Refusal {
    pub(super) fn invalid(why: impl core::fmt::Display) -> Self {
        Self::Invalid(why.to_string())
    }
}
