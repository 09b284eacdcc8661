//! The library for users and solvers. The demo's roles use nothing else.

mod batches;
mod connection;
mod connections;
mod error;
mod filter;
#[cfg(feature = "byzantine")]
mod observer;
mod remote;
mod requests;
mod signer;
mod solver;
mod tracker;
mod user;

pub use {
    error::Error,
    filter::Filter,
    requests::{Request, Requests},
    signer::Signer,
    solver::Solver,
    tracker::{Status, Tracker},
    user::{Offer, Order, User},
};
