//! [`LinkError`]: why a sub-stream could not be opened.

use {
    crate::transport::close::{self, Reason},
    iroh::endpoint::{ApplicationClose, ConnectionError},
    std::sync::Arc,
};

/// Why a sub-stream to a peer could not be opened. In every case the peer has not accepted it.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LinkError {
    /// The peer could not be reached.
    #[error("peer cannot be reached: {0}")]
    Dial(Arc<str>),
    /// The peer refused with the given reason.
    #[error("peer refused: {0}")]
    Refused(ApplicationClose),
    /// The connection ended before the peer answered.
    #[error("connection lost: {0}")]
    Lost(Arc<str>),
    /// The peer did not answer in time.
    #[error("peer did not answer in time")]
    Timeout,
    /// The message that opens the sub-stream is larger than [`Limits::greeting_bytes`].
    ///
    /// [`Limits::greeting_bytes`]: mosaik_primitives::Limits::greeting_bytes
    #[error("greeting of {len} bytes exceeds the limit of {max}")]
    GreetingTooLarge {
        /// The message's length in bytes.
        len: usize,
        /// The limit in bytes.
        max: usize,
    },
    /// The peer's answer could not be decoded.
    #[error("peer answered with malformed bytes")]
    Malformed,
    /// A node cannot have a link to itself.
    #[error("a node cannot dial itself")]
    OwnId,
    /// The local network is shutting down.
    #[error("the network is shutting down")]
    Shutdown,
}

impl LinkError {
    pub(crate) fn refused(reason: Reason) -> Self {
        Self::Refused(reason.into())
    }

    #[doc(hidden)]
    pub fn refusal(&self) -> Option<Reason> {
        match self {
            Self::Refused(close) => Some(close::known(close.error_code.into_inner())),
            _ => None,
        }
    }
}

impl From<ConnectionError> for LinkError {
    fn from(error: ConnectionError) -> Self {
        match error {
            ConnectionError::ApplicationClosed(close) => Self::Refused(close),
            other => Self::Lost(other.to_string().into()),
        }
    }
}
