//! [`Table`]: the DHT operations that discovery needs.

use {
    super::keys::{InfoHash, Slot},
    core::{future::Future, net::SocketAddrV4},
};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreachable {
    #[error(
        "none of the names of DHT nodes could be resolved ({0}); is there a connection to the internet?"
    )]
    NoNames(String),
    #[error("no DHT node answers; UDP or the BitTorrent protocol may be blocked")]
    Silent,
    #[error("the DHT client could not start: {0}")]
    Client(String),
}

pub(super) trait Dht: Send + Sync + 'static {
    type Table: Table;

    /// Connects as a read-only client.
    fn connect(&self) -> impl Future<Output = Result<Self::Table, Unreachable>> + Send;
}

/// A DHT connection. Requests finish within seconds, with an empty result if no node responds.
pub(super) trait Table: Send + Sync + 'static {
    /// Stores `value` in a mutable DHT item, using the highest sequence number so that it cannot be
    /// overwritten. Returns whether any DHT node stored it.
    fn put(&self, slot: &Slot, value: &[u8]) -> impl Future<Output = bool> + Send;

    /// Returns the values that DHT nodes hold for the mutable item `slot`. The nodes may disagree.
    fn get(&self, slot: &Slot) -> impl Future<Output = Vec<Vec<u8>>> + Send;

    /// Announces this machine's address and `port`. Returns whether any node accepted it.
    fn announce(&self, info_hash: InfoHash, port: u16) -> impl Future<Output = bool> + Send;

    fn peers(&self, info_hash: InfoHash) -> impl Future<Output = Vec<SocketAddrV4>> + Send;

    fn close(&self) -> impl Future<Output = ()> + Send;
}
