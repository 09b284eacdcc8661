//! The errors of producers. An item that was not accepted is returned in the error.

use {
    super::handle::Producer,
    core::fmt,
    mosaik_peers::primitives::{Datum, encoding::EncodeError},
};

/// Why an item was not sent. The item is returned, and is certain not to have been sent.
#[derive(Clone, PartialEq, thiserror::Error)]
pub enum Error<D> {
    /// The producer or its network is closed. From the `close` of a lossless producer, it means
    /// that a consumer is missing items; [`Producer::finish`] counts them.
    #[error("Producer is closed")]
    Closed(Option<D>),
    /// The buffer is full. Only [`Producer::try_send`] returns this; `send` waits.
    #[error("Producer is busy")]
    Full(D),
    /// The condition set with `online_when` is not met. Only [`Producer::try_send`] returns this;
    /// `send` waits.
    #[error("Producer is temporarily offline")]
    Offline(D),
    /// The item cannot be encoded, or is larger than [`Limits::frame_bytes`].
    ///
    /// [`Limits::frame_bytes`]: mosaik_peers::primitives::Limits::frame_bytes
    #[error("Datum serialization error")]
    Encoding(D, EncodeError),
}

impl<D> Error<D> {
    /// Returns whether the item was sent, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again. An error that returns no item may concern
    /// earlier items, which consumers may have received.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Closed(None) => None,
            Self::Closed(Some(_)) | Self::Full(..) | Self::Offline(..) | Self::Encoding(..) => {
                Some(false)
            }
        }
    }
}

impl<D> fmt::Debug for Error<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Closed(_) => "Closed",
            Self::Full(_) => "Full",
            Self::Offline(_) => "Offline",
            Self::Encoding(_, error) => return write!(f, "Encoding({error})"),
        })
    }
}

/// Why a producer was not built.
#[derive(thiserror::Error)]
pub enum BuilderError<D: Datum> {
    /// The network already has a producer for this stream, which is returned here.
    #[error("Producer for this stream id already exists")]
    AlreadyExists(Producer<D>),
}

impl<D: Datum> fmt::Debug for BuilderError<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AlreadyExists(producer) => {
                f.debug_tuple("AlreadyExists").field(producer).finish()
            }
        }
    }
}
