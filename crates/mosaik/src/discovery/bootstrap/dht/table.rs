//! [`Table`]: what is asked of a DHT.

use {
    super::keys::{Place, Slot},
    core::{future::Future, net::SocketAddrV4},
};

/// Why a DHT cannot be used now.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unreachable {
    #[error(
        "none of the names of DHT nodes could be resolved ({0}); is there a connection to the internet?"
    )]
    NoNames(String),
    #[error("no DHT node answers; UDP may be blocked, or BitTorrent's protocol")]
    Silent,
    #[error("the DHT client could not start: {0}")]
    Client(String),
}

/// A DHT that one can connect to.
pub(super) trait Dht: Send + Sync + 'static {
    type Table: Table;

    /// Connects, as a client that answers nobody's questions.
    fn connect(&self) -> impl Future<Output = Result<Self::Table, Unreachable>> + Send;
}

/// A connection to a DHT. Each answer comes within seconds; where nobody answers, it is empty.
pub(super) trait Table: Send + Sync + 'static {
    /// Fills a slot so that as few others as possible can do so afterwards. Whether any node stored it.
    fn put(&self, slot: &Slot, value: &[u8]) -> impl Future<Output = bool> + Send;

    /// What nodes say is in a slot.
    fn get(&self, slot: &Slot) -> impl Future<Output = Vec<Vec<u8>>> + Send;

    /// Announces this machine's address at a place, with a port. Whether any node took note.
    fn announce(&self, place: Place, port: u16) -> impl Future<Output = bool> + Send;

    /// Addresses that were announced at a place.
    fn peers(&self, place: Place) -> impl Future<Output = Vec<SocketAddrV4>> + Send;

    /// Is about to be dropped.
    fn close(&self) -> impl Future<Output = ()> + Send;
}
