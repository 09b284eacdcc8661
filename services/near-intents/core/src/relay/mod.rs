//! The JSON-RPC protocol of the central NEAR Intents relay.
//!
//! Wallets request quotes, publish signed intents and query their status over HTTP ([`Call`]).
//! Solvers receive quote requests and respond over a WebSocket ([`Session`]). Both use [`rpc`],
//! which parses envelopes and turns any invalid input into an error response.
//!
//! This module only parses and formats messages. Sockets, authentication and rate limits are left
//! to the caller.

mod calls;
mod filter;
mod quotes;
pub mod rpc;
mod solvers;

pub use {
    calls::{Call, Publish, published, status},
    quotes::{Ask, Basis},
    solvers::{Event, Reply, Session, Shapes, Step, Topic},
};
