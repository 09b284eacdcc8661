//! The replicated states of mosaik's collections, topics and clusters: what commands do to them, and how they
//! are saved. The states do no I/O and read no clock, so the simulator can run them.
//!
//! Only mosaik's own crates use this one, and its API may change in any version. Its formats are
//! stored, and do not change.

#![allow(
    missing_docs,
    clippy::len_without_is_empty,
    clippy::return_self_not_must_use,
    clippy::iter_without_into_iter,
    reason = "these lints are for public APIs"
)]

pub mod cluster;
pub mod collections;
pub mod ids;
pub mod parts;
pub mod request;
pub mod stored;
pub mod topics;
pub mod work;

/// Returns the hash with which a test pins a stored format.
#[cfg(test)]
fn pin(samples: impl IntoIterator<Item = impl AsRef<[u8]>>) -> String {
    let mut hasher = blake3::Hasher::new();
    for sample in samples {
        hasher.update(sample.as_ref());
    }
    format!("{:.16}", hasher.finalize().to_hex())
}
