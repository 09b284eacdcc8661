//! [`CallError`]: why a call failed.

use {
    super::engine::Failure,
    core::error::Error,
    iroh::endpoint::{ApplicationClose, VarInt},
    mosaik_peers::transport::close::{
        Reason,
        functions::{HandlerFailure, NotAllowed},
    },
};

/// The code of the rejection for different ticket requirements. The caller creates this rejection
/// itself, so unlike the codes in `transport::close`, it is never sent.
const DIFFERENT_TICKETS: VarInt = VarInt::from_u32(11_412);

/// Why a call failed. [`CallError::has_run`] tells whether the request was executed.
#[derive(Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The function returned this error. The call is not retried.
    #[error("function returned an application error")]
    Application(E),
    /// The call timed out while a handler had the request, which may have been executed.
    #[error("call timed out")]
    Timeout,
    /// No eligible handler was found in time. The request was not executed.
    #[error("no eligible handler available")]
    Unavailable,
    /// The handlers refused the request for this reason, and did not execute it. The exception is
    /// `HandlerFailure`, which means that the function ran and panicked.
    ///
    /// If the caller or every handler lacks a grant, the reason is `NotAllowed`, and its text has
    /// the command that gives the grant.
    #[error("call rejected by handler: {0}")]
    Rejected(ApplicationClose),
    /// No handler could be reached. The request was not executed.
    #[error("transport failure: {0}")]
    Transport(#[source] Box<dyn Error + Send + Sync + 'static>),
    /// The request could not be encoded, and was not sent.
    #[error("request encoding failed: {0}")]
    Encode(#[source] Box<dyn Error + Send + Sync + 'static>),
    /// The request was executed, and its answer cannot be read. If it is too large, the source is
    /// [`AnswerTooLarge`].
    #[error("response decoding failed: {0}")]
    Decode(#[source] Box<dyn Error + Send + Sync + 'static>),
    /// Contact with the handler was lost after sending the request, which may have been executed.
    /// Also returned for a repeat of a [keyed](super::Call::key) request whose handler is gone.
    ///
    /// [Idempotent](crate::functions::Function::IDEMPOTENT) calls fail over to another handler
    /// first.
    #[error("handler was lost, and may have executed the call: {0}")]
    Unknown(#[source] Box<dyn Error + Send + Sync + 'static>),
}

/// An answer is larger than one of the two nodes allows (`Limits::frame_bytes`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the answer exceeds the limit on frames")]
pub struct AnswerTooLarge;

impl<E> CallError<E> {
    /// Returns whether the request was executed, or `None` if it may have run fully or in part.
    ///
    /// After `Some(false)`, it is safe to repeat the call.
    pub fn has_run(&self) -> Option<bool> {
        match self {
            Self::Application(_) | Self::Decode(_) => Some(true),
            Self::Timeout | Self::Unknown(_) => None,
            Self::Rejected(close) if HandlerFailure == *close => None,
            Self::Unavailable | Self::Rejected(_) | Self::Transport(_) | Self::Encode(_) => {
                Some(false)
            }
        }
    }

    /// Returns whether the call found no handler in time, while one with other ticket requirements
    /// was running. The error is then [`CallError::Rejected`], and its text gives the difference.
    pub fn is_ticket_mismatch(&self) -> bool {
        matches!(self, Self::Rejected(close) if close.error_code == DIFFERENT_TICKETS)
    }
}

#[doc(hidden)]
impl<E> From<Failure> for CallError<E> {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Timeout => Self::Timeout,
            Failure::Unavailable => Self::Unavailable,
            Failure::DifferentTickets(difference) => Self::Rejected(ApplicationClose {
                error_code: DIFFERENT_TICKETS,
                reason: difference.into(),
            }),
            Failure::NotGranted(why) => Self::Rejected(ApplicationClose {
                reason: format!("{NotAllowed}: {why}").into(),
                ..NotAllowed.into()
            }),
            Failure::Rejected(reason) => Self::Rejected(Reason::into(reason)),
            Failure::Transport(error) => Self::Transport(error.into()),
            Failure::Encode(error) => Self::Encode(error.into()),
            Failure::TooLarge => Self::Decode(AnswerTooLarge.into()),
            Failure::DifferentType(mismatch) => Self::Decode(mismatch.into()),
            Failure::Unknown(error) => Self::Unknown(error.into()),
        }
    }
}
