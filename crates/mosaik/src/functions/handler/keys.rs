//! [`SharedKeys`]: requests that all handlers of a function have carried out once.

use {
    super::run::Outcome,
    crate::{discovery::Discovery, primitives::UniqueId, transport::close, util::PeerId},
    bytes::Bytes,
    futures::future::BoxFuture,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// A request that a handler has begun, and what it came to.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClaimedCall {
    /// Names the claim.
    pub(crate) id: Digest,
    pub(crate) handler: PeerId,
    /// Of the request's bytes.
    pub(crate) request: Digest,
    pub(crate) outcome: Option<Kept>,
}

/// An [`Outcome`], as it is kept.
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

/// What to do with a request.
pub(crate) enum Claiming<'k> {
    /// It is this handler's.
    Mine(Box<dyn SharedClaim + 'k>),
    /// This is what it came to, as far as anybody knows.
    Known(Outcome),
    /// The key was used for another request.
    Reused,
    /// The map takes no claims now.
    Unavailable,
}

/// The store in which the handlers of a function claim requests.
pub(crate) trait SharedKeys: Send + Sync {
    /// Claims a request, or waits until whoever has claimed it is done or gone.
    fn claim<'k: 'a, 'a>(
        &'k self,
        discovery: &'a Discovery,
        caller: &'a PeerId,
        key: &'a UniqueId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Claiming<'k>>;
}

/// A request that no other handler begins with.
pub(crate) trait SharedClaim: Send + Sync {
    /// Says what the request came to. Resolves when every other handler will know.
    fn settle<'a>(self: Box<Self>, outcome: &'a Outcome) -> BoxFuture<'a, ()>
    where
        Self: 'a;
}
