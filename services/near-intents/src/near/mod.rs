//! The client of NEAR's JSON-RPC. Only relayers use it.
//!
//! | module | responsibility |
//! |---|---|
//! | `rpc` | HTTP, retries and failover between servers |
//! | `answers` | the meaning of errors and of a transaction's status |
//! | `accounts` | access keys, and what they can pay |
//! | `views` | blocks, and the contract's view calls |
//! | `transactions` | sending transactions and looking them up |

mod accounts;
mod answers;
mod rpc;
#[cfg(test)]
mod tests;
mod transactions;
mod views;

pub(crate) use {
    accounts::{EXECUTE, check_funds},
    answers::{CallError, Rejection, RpcError, Sighting},
    rpc::{Endpoints, Rpc},
    views::{Block, Contract},
};
