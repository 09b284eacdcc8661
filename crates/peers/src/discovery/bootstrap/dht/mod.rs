//! Finds the first peers through a distributed hash table (DHT), by default BitTorrent's.
//!
//! ```text
//! machine   schedules lookups and publications, without I/O
//! keys      derives DHT keys from the network id, an optional secret and the time
//! record    a node's id and addresses, signed and encrypted
//! table     the DHT operations, as a trait
//! run       performs the machine's I/O
//! start     starts the driver for a node
//! mainline  the BitTorrent client; `nodes` saves its known nodes to disk
//! ```
//!
//! The DHT has two mechanisms, and neither is enough alone. Anyone can announce an address under an
//! *info hash* (BEP 5) without overwriting others, but iroh also needs a peer id to dial. A *slot*
//! (BEP 44) holds up to 1,000 bytes, but anyone who knows its key can write to it, and lock it by
//! using the highest sequence number.
//!
//! A node therefore writes its record to a random slot, locking it, and only then announces the
//! slot's number as the port of its address. Attackers can still delay discovery by announcing
//! bogus slots, or by running the DHT nodes that store a record. Only a shared secret prevents
//! that, by hiding the keys.
//!
//! Nodes use the DHT as clients only. A network's total request rate does not grow with its size.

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
pub(crate) use settings::DhtAccess;
pub use status::{DhtPeer, DhtStatus};
pub(in crate::discovery) use {settings::Settings, start::start};
