//! [`Sealed`]: encrypts and authenticates the records of a store whose disk is not trusted.
//!
//! The owner of the disk can return a group to an earlier state, or remove it. It cannot read a
//! record, change one, or combine records from different times, groups or stores into a state that
//! never existed. Group ids, indices, terms and the sizes of records stay visible.
//!
//! `header` describes how records are tied to one history. This module holds no keys and chooses no
//! algorithm; both come from the [`Cipher`].

mod header;
mod seal;
mod store;

pub use store::Sealed;

use {bytes::Bytes, mosaik_protocol::store::StoreError};

/// Authenticated encryption with associated data.
pub trait Cipher: Send + Sync {
    /// Encrypts `plaintext` and authenticates it together with `context`.
    fn seal(&self, context: &[u8], plaintext: &[u8]) -> Result<Bytes, CipherError>;

    /// Decrypts the result of [`seal`](Self::seal), which must have had the same `context`.
    fn open(&self, context: &[u8], sealed: &[u8]) -> Result<Bytes, CipherError>;

    /// Returns unpredictable bytes.
    fn random(&self) -> [u8; 16];
}

/// Why a [`Cipher`] could not seal or open a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CipherError {
    /// The key is not available.
    #[error("the key is not available")]
    NoKey,
    /// The record was altered, or was sealed with another key or context.
    #[error("the record was altered or belongs elsewhere")]
    NotAuthentic,
}

impl CipherError {
    /// Returns whether a [`Sealed`] store has refused a record because of this error.
    pub fn has_caused(self, error: &StoreError) -> bool {
        matches!(error, StoreError::Corrupt { what, .. } if *what == self.to_string())
    }
}

/// The first byte of a sealed hard state. No version of the plain format starts with it.
const MARKER: u8 = 0xe5;

/// Returns whether a hard state that was read without a cipher was written by a [`Sealed`] store.
pub fn is_sealed(hard_state: &[u8]) -> bool {
    hard_state.first() == Some(&MARKER)
}
