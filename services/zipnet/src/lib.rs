//! Anonymous broadcast on mosaik, for example as an encrypted mempool.
//!
//! Clients submit messages of one fixed size. Readers get them all in one order. Nobody can tell
//! which client sent which message, as long as one of the committee's servers is honest. The
//! package's `TRUST.md` states the exact conditions.
//!
//! ```no_run
//! use {
//!     mosaik::{Network, UniqueId, futures::StreamExt},
//!     zipnet::{DecodeError, ShuffleDatum, Zipnet},
//! };
//!
//! struct Note([u8; 240]);
//!
//! impl ShuffleDatum for Note {
//!     const TYPE_TAG: UniqueId = mosaik::unique_id!("acme.note");
//!     const WIRE_SIZE: usize = 240;
//!
//!     fn encode(&self) -> Vec<u8> {
//!         self.0.to_vec()
//!     }
//!
//!     fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
//!         bytes.try_into().map(Self).map_err(DecodeError::new)
//!     }
//! }
//!
//! # const SERVERS: &[zipnet::PublicKey] = &[];
//! const ACME: zipnet::Config = zipnet::Config::new("acme.mainnet")
//!     .with_servers(SERVERS)
//!     .with_safe_resends()
//!     .with_window(zipnet::ShuffleWindow::interactive())
//!     .with_init([0u8; 32]);
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new(zipnet::UNIVERSE).await?;
//! let mut notes = Zipnet::<Note>::read(&network, &ACME).await?;
//! let mut receipts = Zipnet::<Note>::receipts(&network, &ACME).await?;
//! let mut submit = Zipnet::<Note>::submit(&network, &ACME).await?;
//!
//! submit.send(Note([7; 240])).await?;
//! println!("{:?}", receipts.next().await);
//! while let Some(Note(bytes)) = notes.next().await {
//!     println!("{bytes:?}");
//! }
//! # Ok(())
//! # }
//! ```
//!
//! The protocol's rules are in `zipnet-core`. This crate runs them over a mosaik deployment.

mod aggregator;
mod client;
mod config;
mod datum;
mod error;
mod file;
mod follower;
mod meter;
mod operator;
mod problem;
mod reader;
mod server;
mod service;
#[cfg(test)]
mod tests;
mod typed;
mod version;

#[doc(hidden)]
pub use file::syntax;
pub use {
    aggregator::Aggregator,
    client::{Receipt, Receipts, SubmissionId, Submitter},
    config::{Config, Role, ShuffleWindow},
    datum::{DatumType, DecodeError, ShuffleDatum},
    error::Error,
    file::ConfigFile,
    reader::{Entries, Entry, Reader},
    server::{Server, ServerSettings},
    service::Untyped,
    typed::{Handles, Zipnet, bind},
    zipnet_core::{InvalidParams, Outcome, PublicKey, Record, Refusal},
};

/// The network that services share unless their operator chooses another.
pub const UNIVERSE: mosaik::NetworkId = mosaik::unique_id!("mosaik.universe");

/// Returns a generator that the operating system has seeded.
fn entropy() -> zipnet_core::Entropy {
    zipnet_core::Entropy::new(*mosaik::Digest::random().as_bytes())
}
