//! The cryptography and round rules of zipnet, an anonymous broadcast.
//!
//! In each round, every client XORs a vector of fixed size with one pad per server. Aggregators XOR
//! the clients' vectors. Each server then releases the XOR of its pads, its *partial*, and the pads
//! cancel out. What remains is every client's message, without its sender.
//!
//! | role | type |
//! |---|---|
//! | client | [`Client`] |
//! | aggregator | [`Fold`] |
//! | server | [`Server`] for its secrets and duties, [`Committee`] for the replicated state, [`Feed`] for what it publishes |
//! | reader | [`Chain`] |
//!
//! This crate does no I/O. Time and [`Entropy`] are arguments, so a run can be repeated from a
//! seed. Transport and replication are left to the package `zipnet`.

#[cfg(test)]
mod adversary;
mod chain;
mod client;
mod command;
mod committee;
mod entropy;
mod feed;
mod fold;
mod keys;
pub mod pad;
mod params;
pub mod receipt;
mod record;
mod refusal;
mod registration;
mod round;
mod server;
mod speaker;
mod statement;
mod vector;

pub use {
    chain::Chain,
    client::{Client, Outcome, Settled},
    command::{Action, Command, Freeze},
    committee::Committee,
    entropy::Entropy,
    feed::{Audience, Event, Feed, Status},
    fold::Fold,
    keys::{Hash, PublicKey, Signature, SigningKey},
    params::{InvalidParams, Params},
    record::{Head, Record, RecordBody},
    refusal::Refusal,
    registration::{ClientId, ClientKeys, Grant, Peer, Registering, ServerId},
    round::{Aggregate, Envelope, Header, Member, Partial},
    server::{Leader, Server},
    vector::Reservation,
};
