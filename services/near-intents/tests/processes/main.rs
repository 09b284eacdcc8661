//! Tests the service with one process per node.

mod account;
mod chain;
mod client;
mod http;
mod market;
mod nodes;
mod proxy;

mod answers;
#[cfg(feature = "byzantine")]
mod byzantine;
mod changes;
mod costs;
mod demo;
mod gateway;
mod guards;
mod kills;
mod library;
mod mistakes;
mod neighbours;
mod outages;
mod relayers;
mod released;
mod replacement;
mod shards;
