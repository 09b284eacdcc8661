//! The names that the manual's fragments use without importing them. This file is not a module of
//! `xtask`: `cargo xtask outside` compiles it with the fragments.

pub use {
    futures::{SinkExt, StreamExt, TryStreamExt},
    mosaik::{
        collections::{Cell, Lock, Locks, Map, Once, PriorityQueue, RetryPolicy, Set},
        functions::{CallError, Caller, Handler},
        streams::{Consumer, Producer},
        tickets::*,
        *,
    },
    serde::{Deserialize, Serialize},
    std::time::{Duration, SystemTime},
};

pub type Outcome = Result<(), Box<dyn std::error::Error>>;

/// Stands for a value that a page does not construct.
pub fn given<T>() -> T {
    unreachable!("fragments are only type-checked")
}
