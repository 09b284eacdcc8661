//! [`SharedKeys`]: idempotency keys shared by all handlers of a function.

use {
    super::run::Outcome,
    crate::{discovery::Discovery, primitives::UniqueId, transport::close, util::PeerId},
    bytes::Bytes,
    futures::future::BoxFuture,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// A claimed request and its outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClaimedCall {
    /// A random id by which a handler recognizes its own claim.
    pub(crate) id: Digest,
    pub(crate) handler: PeerId,
    /// Hash of the request.
    pub(crate) request: Digest,
    pub(crate) outcome: Option<Kept>,
}

/// The serializable form of an [`Outcome`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Kept {
    Answer(Bytes),
    Error(Bytes),
    /// A reason's code (`transport::close`).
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

/// The result of trying to claim a request.
pub(crate) enum Claiming<'k> {
    /// This handler claimed the request.
    Mine(Box<dyn SharedClaim + 'k>),
    /// The outcome of an earlier execution.
    Known(Outcome),
    /// The key was used for another request.
    Reused,
    /// The shared store cannot be written to.
    Unavailable,
}

/// The store in which the handlers of a function claim requests.
pub(crate) trait SharedKeys: Send + Sync {
    /// Claims a request, or waits until the handler that holds the claim finishes or disappears.
    fn claim<'k: 'a, 'a>(
        &'k self,
        discovery: &'a Discovery,
        caller: &'a PeerId,
        key: &'a UniqueId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Claiming<'k>>;
}

/// The exclusive right to execute a request.
pub(crate) trait SharedClaim: Send + Sync {
    /// Records the outcome, and resolves once other handlers can see it.
    fn settle<'a>(self: Box<Self>, outcome: &'a Outcome) -> BoxFuture<'a, ()>
    where
        Self: 'a;
}
