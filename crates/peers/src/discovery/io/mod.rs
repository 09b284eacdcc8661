//! Sends and receives discovery's messages, over links and by gossip.

pub(super) mod batch;
pub(super) mod buffer;
pub(super) mod gossip;
pub(super) mod lookup;
pub(super) mod transport;
pub(super) mod wire;
