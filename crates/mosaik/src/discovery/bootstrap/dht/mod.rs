//! Finding first peers through a distributed hash table (DHT): by default that of BitTorrent, to which
//! millions of machines belong.
//!
//! ```text
//! machine   when to publish and to look, what to read next, and whom to meet: pure decisions
//! keys      where records are, which follows from the network's name, an optional secret and the time
//! record    what a node publishes: its id and where it can be reached, signed and encrypted
//! table     what is asked of a DHT
//! run       carries out what the machine wants, and tells it what came of it
//! start     connects all this with a node
//! mainline  BitTorrent's DHT; nodes keeps known nodes of it on disk
//! ```
//!
//! A DHT offers two things, and each has a weakness. Under a *meeting place* anybody can announce an address
//! (BEP 5). Strangers can flood it, but displace nobody; yet an address is no peer id, without which the transport
//! cannot dial. A *slot* holds up to 1,000 bytes (BEP 44), but whoever knows its key can write to it, and with
//! the highest sequence number nobody can after that.
//!
//! So a node first writes its record to a slot that it draws at random, with the highest sequence number, and
//! then announces the slot's number at the meeting place, as the port of its address. Strangers learn of the slot
//! when it is taken. They can still delay members: by floods of numbers that lead to nothing, or by running the nodes
//! of the DHT that hold a record. Only a secret keeps them out, because it is needed to find the places.
//!
//! The DHT is asked as a client only, by nodes that look for others or are due to publish. What a network asks of
//! it in all does not grow with its number of nodes.

mod keys;
mod machine;
mod mainline;
mod nodes;
mod record;
mod run;
mod settings;
mod start;
mod status;
mod table;
#[cfg(test)]
mod tests;

#[cfg(fuzzing)]
pub(in crate::discovery) use record::fuzz as fuzz_record;
pub(crate) use settings::Access;
pub use status::{DhtPeer, DhtStatus};
pub(in crate::discovery) use {settings::Settings, start::start};
