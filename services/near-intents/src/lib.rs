//! Trades on NEAR Intents without a central relay.
//!
//! A program takes part in a [`Market`] as a [`User`] or a [`Solver`], and signs with a [`Signer`] such
//! as near-cli's [`Credentials`]. The package's `README.md` has a complete solver, and `LIBRARY.md` a wallet.
//!
//! Users, solvers, auctioneers and relayers are processes that discover each other by network
//! name. The auction logic is in `near-intents-core`; this package adds the networking:
//!
//! | role | responsibility |
//! |---|---|
//! | auctioneer | orders, matches and stores intents, as one of three voters of the market or of a shard |
//! | solver | competes for open intents |
//! | user | signs intents, and follows them to their settlement |
//! | relayer | reads the chain for the auction, and submits settlements to it |
//! | gateway | serves the central relay's API to wallets and solvers, and a status page |
//!
//! `near-intents demo` runs all roles locally, with a simulated chain.
//! `near-intents load 20000` measures the auctioneers' throughput.

/// Unlike the standard macro, this does not panic if the output is closed or its disk is full.
macro_rules! println {
    ($($format:tt)*) => {{
        let line = format!($($format)*) + "\n";
        // A node does not depend on anyone reading its messages.
        let _ = std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes());
    }};
}

#[macro_use(eprintln)]
extern crate mosaik_toolkit;

mod admission;
mod auctioneer;
mod auctioneer_key;
mod bucket;
#[cfg(feature = "byzantine")]
mod byzantine;
mod calls;
mod clerk;
mod client;
mod command;
mod config;
mod council;
mod credentials;
mod demo;
mod deployment;
mod failures;
mod file;
mod gateway;
mod handler;
mod health;
mod load;
mod machine;
mod market;
mod messages;
mod meter;
mod near;
mod node;
mod nodes;
mod quota;
mod relayer;
mod shards;
mod simulated;
mod solver;
mod tickets;
mod user;
mod waiters;

#[doc(hidden)]
pub use command::main;
pub use {
    client::{
        Error, Filter, Offer, Order, Request, Requests, Signer, Solver, Status, Tracker, User,
    },
    credentials::Credentials,
    market::Market,
    near_intents_core::{
        AccountId, Amounts, Deadline, Deltas, Hash, Intent, Payload, Refusal, Signed, TokenId,
        Verified, Wallet,
        auction::{Exact, Terms},
    },
};

use mosaik_toolkit::program::Failure;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
#[doc = include_str!("../LIBRARY.md")]
struct Readme;
