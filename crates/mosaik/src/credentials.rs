//! Secures a network with one file for each service.
//!
//! A [`Root`] issues [`Credentials`], usually through `mosaik credentials`. A node that is
//! [given such a file](crate::network::NetworkBuilder::with_credentials_file) talks only to the holders of files from the same root,
//! and servers let each service do only what it was [granted](crate::keepers::Cluster::grant).
//!
//! ```
//! use mosaik::credentials::{Holder, Root};
//! use std::time::Duration;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let directory = tempfile::tempdir()?;
//! # let file = directory.path().join("billing.creds");
//! let billing = Root::generate().issue(&Holder::Service("billing".into()), Duration::from_hours(24))?;
//! std::fs::write(&file, billing.to_text())?;
//! let node = mosaik::Network::builder("shop").with_credentials_file(&file);
//! # Ok(()) }
//! ```

pub use mosaik_peers::credentials::{Credentials, Error, Holder, Root};
