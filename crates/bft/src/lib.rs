//! Groups for [`mosaik`] that tolerate f lying validators among 3f + 1.
//!
//! A [`Charter`] names the first validators. Each of them calls [`join`] with a [`Machine`], and so can
//! any other node, to observe. A [`Client`] sends signed commands, which it can [`Seal`], and gets
//! a [`Receipt`] that anybody verifies with the [`ReceiptKey`].
//!
//! The manual's page "Byzantine groups" has a whole program, and says who must be honest for what.
//! **The design has had no outside review, and its formats are not final.**
//!
//! # How it is built
//!
//! commonware's Simplex orders the digests of blocks. The `replica` executes the final blocks, and
//! its `follower` fetches certified ones. A `validator` adds the pool, the votes, the shares of the
//! group's key and the store. All of these take time as an argument; `node` is their loop, and runs
//! unchanged in the `simulation`.

mod ballot_box;
mod block;
mod certificate;
mod charter;
mod client;
mod corrupt;
mod directory;
mod envelope;
mod fields;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
mod group;
mod guide;
mod health;
mod keys;
mod limits;
mod machine;
mod message;
mod net;
mod node;
mod planted;
mod receipt;
mod replica;
mod reports;
mod roster;
#[cfg(test)]
mod simulation;
mod status;
mod validator;
#[cfg(test)]
mod vectors;
mod verified;

#[cfg(doctest)]
#[doc = include_str!("../../../docs/byzantine.md")]
struct Manual;

#[doc(hidden)]
pub use {ballot_box::request_vote, group::join_corrupt};
pub use {
    charter::{Charter, InvalidCharter},
    client::{Client, ConnectError, ExecuteError, Seal},
    group::{Group, JoinError, join},
    keys::{MalformedKey, ReceiptKey},
    machine::Machine,
    receipt::{CommandsError, InvalidReceipt, Outcome, Receipt},
    reports::Reports,
    roster::InvalidValidators,
    status::{Halt, Problem, Status},
    validator::ballot::VoteError,
};
