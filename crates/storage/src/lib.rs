//! Stores for the logs, hard states and snapshots of consensus groups.
//!
//! - [`MemoryStore`] loses everything when the process ends.
//! - [`DiskStore`] keeps all groups of a node in one directory and makes all waiting writes durable
//!   with one fsync.
//! - [`FaultyStore`] simulates what can go wrong with a disk, repeatably from a seed.
//! - [`Sealed`] encrypts and authenticates the records of another store.
//! - [`conformance`] tests any store, including a user's own, against the contract.
//!
//! The stores implement the trait [`LogStore`], defined in `mosaik_protocol::store`. They use no
//! async runtime. Except for `Sealed`, they do not interpret the stored bytes.

pub mod conformance;
mod disk;
pub mod faulty;
mod memory;
mod sealed;
#[doc(hidden)]
pub mod segments;
#[doc(hidden)]
pub mod tables;

#[cfg(fuzzing)]
#[doc(hidden)]
pub use disk::fuzzing;
#[doc(hidden)]
pub use disk::{Export, Frozen, Parts};
pub use {
    disk::{
        BackUp, BackUpError, BackUpFailure, DiskOptions, DiskStore, FileMedium, Media, Medium,
        OpenError, Shortage, SyncObserver, create_private, sync_file,
    },
    faulty::FaultyStore,
    memory::MemoryStore,
    mosaik_protocol::store::*,
    sealed::{Cipher, CipherError, Sealed, is_sealed},
};

/// Returns the size of `batch`, or an error if the size exceeds the limit.
fn checked_size(batch: &WriteBatch, limits: &StoreLimits) -> Result<usize, StoreError> {
    let (bytes, limit) = (batch.size_bytes(), limits.batch_bytes);
    if bytes > limit {
        return Err(StoreError::TooLarge { bytes, limit });
    }
    Ok(bytes)
}
