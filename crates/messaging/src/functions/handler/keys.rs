//! [`SharedKeys`]: idempotency keys shared by all handlers of a function.

use {
    super::run::Outcome,
    crate::functions::CallContext,
    bytes::Bytes,
    core::time::Duration,
    futures::future::BoxFuture,
    mosaik_peers::{discovery::Discovery, primitives::UniqueId, transport::close, util::PeerId},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// Records which handler took on the request with a given idempotency key, and the outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClaimedCall {
    /// A random id by which a handler recognizes its own claim.
    #[doc(hidden)]
    pub id: Digest,
    #[doc(hidden)]
    pub handler: PeerId,
    /// Hash of the request.
    #[doc(hidden)]
    pub request: Digest,
    #[doc(hidden)]
    pub outcome: Option<Kept>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub enum Kept {
    Answer(Bytes),
    Error(Bytes),
    /// The call failed. Holds the code of one of the reasons defined in `transport::close`.
    Failure(u32),
}

impl From<Outcome> for Kept {
    fn from(outcome: Outcome) -> Self {
        match outcome {
            Outcome::Answer(answer) => Self::Answer(answer),
            Outcome::Error(error) => Self::Error(error),
            Outcome::Failure(reason) => Self::Failure(reason.code),
        }
    }
}

impl From<Kept> for Outcome {
    fn from(kept: Kept) -> Self {
        match kept {
            Kept::Answer(answer) => Self::Answer(answer),
            Kept::Error(error) => Self::Error(error),
            Kept::Failure(code) => Self::Failure(close::known(u64::from(code))),
        }
    }
}

#[doc(hidden)]
pub enum Claiming {
    /// This handler claimed the idempotency key, so it is the one to execute the request.
    Mine(Box<dyn SharedClaim>),
    /// The outcome of an earlier execution.
    Known(Outcome),
    /// The idempotency key was already used for a different request.
    Reused,
    /// The shared store cannot be written to.
    Unavailable,
}

/// A collection in which handlers can share their keys. `ClaimedCalls` is the only one.
#[doc(hidden)]
pub trait KeyStore {
    /// Returns the storage, which retains each key for `keep`.
    fn into_shared_keys(self, keep: Duration) -> Box<dyn SharedKeys>;
}

/// Shared storage for idempotency keys, in which a handler reserves a request before executing it.
#[doc(hidden)]
pub trait SharedKeys: Send + Sync {
    /// Claims a request, or waits until the handler that holds the claim finishes or disappears.
    /// The wait ends at the call's deadline.
    fn claim<'a>(
        &'a self,
        discovery: &'a Discovery,
        context: &'a CallContext,
        key: &'a UniqueId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Claiming>;
}

/// The exclusive right to execute a request.
#[doc(hidden)]
pub trait SharedClaim: Send + Sync {
    /// Records the outcome, and resolves once other handlers can see it.
    fn settle(self: Box<Self>, outcome: &Outcome) -> BoxFuture<'_, ()>;
}

mosaik_peers::util::pinned::shapes!("idempotency keys": ClaimedCall, Kept);
