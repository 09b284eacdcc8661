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

mod access;
mod certificate;
mod decisions;
mod file;
mod gate;
pub(crate) mod guest;
mod permits;
mod refusals;
mod restores;
#[cfg(test)]
mod tests;
pub(crate) mod token;
mod validator;

pub(crate) use {
    access::{Access, Notice, Version},
    certificate::is_credential,
    decisions::Refused,
    gate::{Gate, Owner, Side, Terms},
    permits::{MAX_QUESTIONS, Question, Verdicts},
    validator::Required,
};
pub use {
    certificate::Holder,
    file::{Credentials, Error, Root},
};

/// Runs the decoders of files, tickets and notices.
#[cfg(any(test, fuzzing))]
pub(crate) fn fuzz(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    [
        text.parse::<Credentials>().is_ok(),
        text.parse::<Root>().is_ok(),
        text.parse::<token::TokenInfo>().is_ok(),
        certificate::Presented::verify(bytes, &[]).is_ok(),
        postcard::from_bytes::<Notice>(bytes).is_ok(),
        guest::verify(
            bytes,
            &"fuzz".into(),
            &iroh::SecretKey::from_bytes(&[1; 32]).public(),
        )
        .is_some(),
    ]
    .contains(&true)
}
