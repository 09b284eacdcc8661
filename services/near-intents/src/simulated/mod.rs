//! A simulated NEAR chain with the verifier contract, served over NEAR's JSON-RPC on loopback.
//!
//! The simulation reproduces what makes a real chain hard to use: delayed finality, skipped
//! heights, the price of gas, gas and log limits and, on request, unreliable nodes. Of forks, shards
//! and other contracts, it models only how they affect a transaction's status. It stores nothing on
//! disk.

mod blocks;
mod command;
mod contract;
mod errors;
mod faults;
mod gas;
mod http;
mod outcome;
mod payers;
mod rpc;
#[cfg(test)]
mod tests;

use {
    crate::Failure,
    near_intents_core::{AccountId, Ledger, PublicKey},
    std::{net::SocketAddr, sync::Arc},
    tokio::{net::TcpListener, task::JoinSet},
};

pub(crate) use {
    command::{Settings, run},
    faults::Conditions,
};

/// The `chain_id` that the method `status` reports.
pub(crate) const CHAIN_ID: &str = "simulated";

/// The state of the first block, which is final at once.
pub(crate) struct Genesis {
    pub(crate) ledger: Ledger,
    /// The keys that may sign transactions, and their accounts.
    pub(crate) access_keys: Vec<(AccountId, PublicKey)>,
    /// The time between blocks, from 10 to 60,000.
    pub(crate) block_ms: u64,
}

/// A running chain. Dropping it stops the chain and closes its connections.
pub(crate) struct Chain {
    address: SocketAddr,
    tasks: JoinSet<()>,
}

impl Chain {
    /// Starts producing blocks and serving requests at `listen`, which must be a loopback address.
    pub(crate) async fn start(
        genesis: Genesis,
        conditions: Conditions,
        listen: SocketAddr,
    ) -> Result<Self, Failure> {
        if !listen.ip().is_loopback() {
            let why = "anybody who can reach the simulated chain can change its balances";
            return Err(format!("{listen} is not a loopback address, and {why}").into());
        }
        if !(blocks::HEIGHT_MS..=60_000).contains(&genesis.block_ms) {
            return Err("the time between blocks must be 10 to 60000 ms".into());
        }
        conditions.check()?;
        let listener = TcpListener::bind(listen).await;
        let listener = listener.map_err(|why| format!("{listen}: {why}"))?;
        let address = listener.local_addr()?;
        let rpc = Arc::new(rpc::Rpc::new(genesis, conditions));
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&rpc).produce_blocks());
        tasks.spawn(http::serve(rpc, listener));
        Ok(Self { address, tasks })
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }
}
