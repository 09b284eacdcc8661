//! The client of NEAR's JSON-RPC. Only relayers use it.
//!
//! | module | responsibility |
//! |---|---|
//! | `rpc` | HTTP, retries and failover between servers, and the classes of errors |
//! | `views` | blocks, and the contract's view calls |
//! | `transactions` | sending transactions and looking them up |

mod rpc;
mod transactions;
mod views;

pub(crate) use {
    rpc::{Endpoints, Rpc, RpcError},
    transactions::{Fate, Rejection},
    views::{Block, Contract},
};
