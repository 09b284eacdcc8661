//! The protocol's value types and their JSON representations.
//!
//! Values are validated when parsed, so other modules never see an invalid account id, a zero
//! balance change or an overflowed amount.

mod account;
mod deadline;
mod hash;
mod intent;
mod keys;
mod nonce;
mod quantity;
mod token;

pub use {
    account::AccountId,
    deadline::Deadline,
    hash::Hash,
    intent::{Intent, Payload},
    keys::{PublicKey, Signature},
    nonce::{Nonce, Salt, Versioned},
    quantity::{Amount, Amounts, Deltas, PerToken, Quantity},
    token::{Standard, TokenId},
};

/// A parse error. The variant names the type that was expected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// Not a valid account id, which has 2 to 64 characters: lower-case letters and digits,
    /// optionally separated by a single `-`, `_` or `.`.
    #[error("invalid account id")]
    AccountId,
    /// Not a token of a known standard.
    #[error("unknown token id")]
    TokenId,
    /// Not a whole number in decimal digits, or too large for its type.
    #[error("invalid amount")]
    Amount,
    /// Not in RFC 3339 format, or not an existing date and time.
    #[error("invalid deadline")]
    Deadline,
    /// Not 32 bytes in base64.
    #[error("invalid nonce")]
    Nonce,
    /// Not 4 bytes in hexadecimal digits.
    #[error("invalid salt")]
    Salt,
    /// Not a key of a known curve in base58.
    #[error("invalid public key")]
    PublicKey,
    /// Not a signature of a known curve in base58.
    #[error("invalid signature")]
    Signature,
    /// Not 32 bytes in base58.
    #[error("invalid hash")]
    Hash,
}
