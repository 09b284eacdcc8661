//! [`Refusal`]: why a party rejected a message.

use serde::{Deserialize, Serialize};

/// Why a message was rejected. A rejected message changes nothing and releases nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant's message describes it")]
pub enum Refusal {
    #[error("the message belongs to another deployment")]
    OtherDeployment,
    #[error("the message belongs to another round, or to another stage of this round")]
    OtherRound,
    #[error("the message has the wrong size or structure")]
    Malformed,
    #[error("the signature is invalid")]
    BadSignature,
    #[error("the client is not registered for this round")]
    UnknownClient,
    #[error("the key is not one of the committee's")]
    UnknownServer,
    #[error("the same message was already accepted")]
    Replay,
    #[error("the client already sent a different envelope in this round")]
    Equivocation,
    /// Lists the positions in the header of the clients that are already included.
    #[error("another aggregate already includes some of these clients")]
    Overlap(Vec<u32>),
    #[error("there are fewer participants than the minimum")]
    BelowMinimum,
    #[error("there are fewer servers than the minimum")]
    TooFewServers,
    #[error("the server already released a partial for this round")]
    SecondPartial,
    #[error("the key exchange used a point of low order")]
    WeakKey,
    #[error("the record does not continue the history read so far")]
    Fork,
    #[error("the deployment has its maximum number of clients or servers")]
    Full,
    #[error("the operator has frozen the deployment")]
    Frozen,
    #[error("the node is not connected to a majority of the committee")]
    Unavailable,
}

impl Refusal {
    /// Returns a short name for metrics.
    pub const fn label(&self) -> &'static str {
        match self {
            Self::OtherDeployment => "other_deployment",
            Self::OtherRound => "other_round",
            Self::Malformed => "malformed",
            Self::BadSignature => "bad_signature",
            Self::UnknownClient => "unknown_client",
            Self::UnknownServer => "unknown_server",
            Self::Replay => "replay",
            Self::Equivocation => "equivocation",
            Self::Overlap(_) => "overlap",
            Self::BelowMinimum => "below_minimum",
            Self::TooFewServers => "too_few_servers",
            Self::SecondPartial => "second_partial",
            Self::WeakKey => "weak_key",
            Self::Fork => "fork",
            Self::Full => "full",
            Self::Frozen => "frozen",
            Self::Unavailable => "unavailable",
        }
    }

    /// Fails with this refusal unless `holds`.
    pub(crate) fn unless(self, holds: bool) -> Result<(), Self> {
        holds.ok_or(self)
    }
}
