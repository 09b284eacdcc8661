//! [`Refusal`]: reasons for rejecting a token.

use {
    chrono::{DateTime, Utc},
    core::fmt,
};

/// The reason why a peer's token was rejected.
///
/// The reason is meant for the local operator. A node does not send it to the peer, which may be an
/// attacker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// The token is longer than [`MAX_TOKEN`](crate::MAX_TOKEN).
    #[error("the token has {0} bytes; the limit is {max}", max = crate::MAX_TOKEN)]
    TooLarge(usize),
    /// The input is not a JWT in compact form.
    #[error("malformed JWT: {0}")]
    Malformed(String),
    /// The token has unsupported critical extensions (`crit`).
    #[error("the token has critical extensions, which are not supported")]
    Critical,
    /// The token's type (`typ`) is not supported.
    #[error("unsupported token type {0:?}")]
    OtherType(String),
    /// None of the trusted keys that match the token's key id uses its algorithm (`alg`).
    #[error("no key matches the token's algorithm {0:?}")]
    Algorithm(String),
    /// No trusted key has the token's key id (`kid`).
    #[error("there is no key with the id {0:?}")]
    UnknownKey(String),
    /// The token's key id (`kid`) names a key that the key set has skipped.
    #[error("the key {key:?} cannot be used: {why}")]
    UnusableKey {
        /// The key's id.
        key: String,
        /// The reason why the key was skipped.
        why: &'static str,
    },
    /// The token has no key id (`kid`), and more keys have its algorithm than are tried.
    #[error("the token needs a key id (`kid`), because {0} keys have its algorithm")]
    AmbiguousKey(usize),
    /// The signature matches no trusted key.
    #[error("the signature is wrong")]
    Signature,
    /// A claim is malformed or differs from the required value.
    #[error("the claim `{claim}` is {value}, which is not allowed")]
    Claim {
        /// The claim's name.
        claim: String,
        /// The claim's value, as JSON.
        value: String,
    },
    /// A claim that the policy needs is missing.
    #[error("the token has no claim `{0}`")]
    Missing(String),
    /// The token has expired.
    #[error("the token has expired at {expired} (current time: {now})")]
    Expired {
        /// The token's expiry time.
        expired: DateTime<Utc>,
        /// The time of the check.
        now: DateTime<Utc>,
    },
    /// The token is not valid yet.
    #[error("the token is not valid before {starts} (current time: {now})")]
    TooEarly {
        /// The time at which the token becomes valid.
        starts: DateTime<Utc>,
        /// The time of the check.
        now: DateTime<Utc>,
    },
    /// The token's lifetime, given in seconds, is longer than the policy allows.
    #[error("the token is valid for {0} s, which is longer than allowed")]
    TooLong(i64),
    /// The token's issuer is not allowed.
    #[error("the issuer is {0:?}, which is not allowed")]
    Issuer(String),
    /// None of the token's audiences is allowed.
    #[error("the audience is {0:?}, which is not allowed")]
    Audience(Vec<String>),
    /// The token's subject differs from the required one.
    #[error("the subject is {0:?}, which is not allowed")]
    Subject(String),
    /// The token names a different peer, or no peer.
    #[error("the token does not belong to this peer: it names another peer, or none")]
    OtherPeer,
    /// The policy has a [peer claim](crate::Jwt::with_peer_claim), and no rule that narrows the holders.
    #[error(
        "the policy has a peer claim, but would admit every account of the identity provider; add \
         require_subject, require_claim, or allow_audience unless the peer claim is `aud`, or call \
         allow_any_account, which keeps the policy's id"
    )]
    NoAccountRule,
    /// A [revocation list](crate::Revocations) rejects the token.
    #[error("the token was revoked: {0}")]
    Revoked(String),
}

impl Refusal {
    /// Returns the metric label for this kind of refusal.
    pub const fn label(&self) -> &'static str {
        match self {
            Self::TooLarge(_) => "too_large",
            Self::Malformed(_) => "malformed",
            Self::Critical => "critical_extension",
            Self::OtherType(_) => "other_type",
            Self::Algorithm(_) => "algorithm",
            Self::UnknownKey(_) | Self::AmbiguousKey(_) => "unknown_key",
            Self::UnusableKey { .. } => "unusable_key",
            Self::Signature => "signature",
            Self::Claim { .. } | Self::Missing(_) => "claim",
            Self::Expired { .. } => "expired",
            Self::TooEarly { .. } => "too_early",
            Self::TooLong(_) => "too_long",
            Self::Issuer(_) => "issuer",
            Self::Audience(_) => "audience",
            Self::Subject(_) => "subject",
            Self::OtherPeer => "other_peer",
            Self::NoAccountRule => "no_account_rule",
            Self::Revoked(_) => "revoked",
        }
    }

    pub(crate) fn malformed(why: impl fmt::Display) -> Self {
        Self::Malformed(why.to_string())
    }
}
