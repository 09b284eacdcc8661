//! [`Error`]: why an operation of a user or solver failed.

use {
    crate::{Failure, calls::Fault, market::shortened},
    core::fmt,
    mosaik::deployments::BindError,
    near_intents_core::Refusal,
};

/// Why an operation failed. `Debug` shows the message too, for programs that return it from `main`.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A file or an argument is unusable.
    #[error("{0}")]
    Config(String),
    /// No auctioneer serves this market. The error names the settings in which a similar one differs.
    #[error("cannot bind to the market: {0}")]
    Bind(#[from] BindError),
    /// This node has no valid ticket for its role.
    #[error("{0}")]
    NotAdmitted(String),
    /// The [`Signer`](super::Signer) failed. Nothing was sent.
    #[error("cannot sign: {0}")]
    Signer(Failure),
    /// The auction refused the message.
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    /// An hourly quota is used up, or the auction is crowded. Repeat the same call later.
    #[error("{0}")]
    Quota(String),
    /// No auctioneer could decide in time. **A message may still have been accepted**, so repeat
    /// the call with the same order instead of signing another.
    #[error("the market is unavailable: {0}")]
    Unavailable(String),
    /// The network has closed.
    #[error("the network has closed")]
    Closed,
}

impl Error {
    pub(crate) fn config(why: impl fmt::Display) -> Self {
        Self::Config(why.to_string())
    }

    pub(super) fn of(fault: Fault) -> Self {
        match fault {
            Fault::Refused(why) => Self::Refused(why.into()),
            Fault::NotAdmitted(why) => Self::NotAdmitted(shortened(&why)),
            Fault::Quota(why) => Self::Quota(shortened(&why)),
            Fault::Temporary(why) => Self::Unavailable(shortened(&why)),
        }
    }

    pub(super) fn unexpected() -> Self {
        Self::Unavailable("an auctioneer gave an unexpected answer".into())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
