//! Finds the first peers: by address or name, in the rendezvous directory, by mDNS and in the DHT.

pub(super) mod attempts;
pub(super) mod dht;
pub(super) mod introduce;
pub(super) mod mdns;
pub(super) mod rendezvous;
pub(super) mod seeds;
pub(super) mod settling;
