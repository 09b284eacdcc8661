//! [`Refusal`]: why an intent or a quote is not accepted.

use {
    crate::types::{AccountId, Deadline, Deltas, PublicKey},
    serde::{Deserialize, Serialize},
};

/// Why an intent, a quote or a request is refused.
///
/// The messages contain the verifier contract's error phrases, because clients of the central relay
/// match on them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The message exceeds [`MAX_SIGNED_BYTES`](crate::MAX_SIGNED_BYTES), or its terms have too
    /// many entries.
    #[error("the signed message is too large")]
    TooLarge,
    /// The message could not be parsed.
    #[error("malformed intent: {0}")]
    Malformed(String),
    /// The signature does not match the message and the key.
    #[error("invalid signature")]
    InvalidSignature,
    /// The message was signed for another contract.
    #[error("wrong verifying contract")]
    WrongContract,
    /// The deadline has passed, or is too close to settle in time.
    #[error("deadline has expired")]
    Expired,
    /// The key is not authorized to sign for the account.
    #[error("public key doesn't exist for account '{0}': {1}")]
    UnknownKey(AccountId, PublicKey),
    /// The account has the key already.
    #[error("public key already exists for account '{0}': {1}")]
    KeyExists(AccountId, PublicKey),
    /// The nonce belongs to an intent that was executed, or to another pending one.
    #[error("nonce was already used")]
    NonceUsed,
    /// The deadline in the nonce has passed.
    #[error("nonce was already expired")]
    NonceExpired,
    /// The intent's deadline is later than the deadline in its nonce.
    #[error("deadline is greater than nonce deadline")]
    DeadlineAfterNonce,
    /// The nonce has an unknown version.
    #[error("invalid nonce")]
    InvalidNonce,
    /// The salt in the nonce is not, or no longer, valid.
    #[error("invalid salt")]
    InvalidSalt,
    /// The account has reached its limit of nonces without a deadline.
    #[error("too many nonces without a deadline; use versioned nonces")]
    TooManyNonces,
    /// The intent is meaningless, such as an empty or zero balance change or a transfer to oneself.
    #[error("invalid intent")]
    InvalidIntent,
    /// Intents of this kind can be parsed but not executed.
    #[error("unsupported intent: {0}")]
    Unsupported(String),
    /// The account's balance is insufficient, or an amount overflows.
    #[error("insufficient balance or overflow")]
    Balance,
    /// The balance changes do not sum to zero.
    #[error("invariant violated: unmatched deltas")]
    Unmatched(Deltas),
    /// The referenced request, intent or settlement is unknown or no longer open.
    #[error("quote for an unknown or closed request")]
    NotOpen,
    /// The quote arrived after the quote window closed.
    #[error("the quote came after the window closed")]
    WindowClosed,
    /// The quote's tokens or amounts differ from the requested ones.
    #[error("the quote does not match the request")]
    DoesNotMatch,
    /// The intent's terms exclude the quote.
    #[error("excluded by the terms of the intent")]
    Excluded,
    /// No match was found in the rounds that the intent allows.
    #[error("not filled in time")]
    NotFilled,
    /// The submission to the chain failed.
    #[error("internal: {0}")]
    Failed(String),
    /// The account or requester has reached its limit of intents, quotes, requests or keys.
    #[error("too many open intents, quotes or requests of one account")]
    TooMany,
    /// The auction is at capacity.
    #[error("internal: busy, try again later")]
    Busy,
    /// The contract has locked the account.
    #[error("account '{0}' is locked")]
    Locked(AccountId),
    /// The account published a message without intents that has this intent's nonce.
    #[error("cancelled: nonce was already used")]
    Cancelled,
    /// A quote that the intent names was never made, or is no longer kept.
    #[error("unknown quote, or its deadline has expired")]
    UnknownQuote,
    /// Too many of the solver's settlements have failed by its fault.
    #[error("the solver is suspended until {0}")]
    Suspended(Deadline),
    /// The message, batch or route needs more than one of the market's [shards](crate::shards).
    #[error("the trade needs more than one shard of this market")]
    AcrossShards,
}

impl Refusal {
    /// Returns whether a newer reading of the chain could lift the refusal.
    pub fn may_be_stale(&self) -> bool {
        use Refusal::{Balance, InvalidSalt, KeyExists, Locked, UnknownKey};
        matches!(
            self,
            Balance | InvalidSalt | KeyExists(..) | Locked(_) | UnknownKey(..)
        )
    }

    /// The maximum length of untrusted text included in a refusal, in bytes.
    const MAX_DETAIL: usize = 160;

    /// Creates a [`Self::Malformed`], truncating a long reason.
    pub(crate) fn malformed(why: &impl ToString) -> Self {
        Self::Malformed(shortened(why.to_string()))
    }

    /// Creates a [`Self::Failed`], truncating a long reason.
    pub fn failed(why: impl Into<String>) -> Self {
        Self::Failed(shortened(why.into()))
    }
}

/// Truncates `text` to at most `MAX_DETAIL` bytes, at a character boundary.
fn shortened(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(Refusal::MAX_DETAIL));
    text
}
