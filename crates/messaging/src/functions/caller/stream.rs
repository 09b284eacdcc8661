//! [`Answers`]: the responses of a streaming call.

use {
    super::{
        attempt::ticket_lost,
        engine::Answered,
        error::{AnswerTooLarge, CallError},
        handle::decode,
        record::{Pending, Slot},
    },
    crate::functions::{
        types::Readings,
        wire::{Frame, FrameError, Frames},
    },
    core::{
        pin::Pin,
        task::{Context, Poll},
        time::Duration,
    },
    futures::{Stream, StreamExt, stream::BoxStream},
    mosaik_peers::{
        primitives::Datum,
        transport::{
            close::{self, Cancelled, functions},
            links::LinkUse,
            tasks::Tasks,
        },
        util::impl_debug,
    },
    sync_wrapper::SyncWrapper,
    tokio_util::{sync::CancellationToken, task::AbortOnDropHandle},
};

/// The answers to one call, as a [`Stream`]. Dropping it cancels the handler.
///
/// A slow reader applies backpressure to the handler. An error ends the stream; only `None` without
/// an earlier error means that the function completed. If the function requires tickets, the stream
/// ends with [`CallError::Unknown`] within 5 s after the caller's or the handler's becomes invalid.
///
/// # Cancel safety
/// `next` is cancel safe: a cancelled call has taken nothing from the stream.
pub struct Answers<Res: Datum, E: Datum = ()> {
    answers: SyncWrapper<BoxStream<'static, Result<Res, CallError<E>>>>,
}

/// The encoded responses of a streaming call that a handler has accepted.
pub(super) struct Responses {
    pub(super) frames: Frames,
    pub(super) readings: Readings,
    /// Set when the attempt returns, and present until the first frame arrives, because a hung
    /// handler still accepts the call.
    pub(super) pending: Option<Pending>,
    pub(super) ticket_watch: Option<TicketWatch>,
    pub(super) _held: Held,
}

/// Signals when the handler of a streaming call has lost its ticket.
pub(super) struct TicketWatch {
    token: CancellationToken,
    _watcher: AbortOnDropHandle<()>,
}

impl TicketWatch {
    pub(super) fn watch(tasks: &Tasks, lost: impl Future<Output = ()> + Send + 'static) -> Self {
        let token = CancellationToken::new();
        let report = token.clone();
        let watcher = tasks.spawn_owned(async move {
            lost.await;
            report.cancel();
        });
        Self {
            token,
            _watcher: watcher,
        }
    }
}

/// Keeps the connection open, and the call counted against its handler, until the stream
/// ends.
type Held = (Option<LinkUse>, Slot);

impl<Res: Datum, E: Datum> Answers<Res, E> {
    pub(super) fn new(answered: Answered, timeout: Duration) -> Self {
        let Answered::Many(responses) = answered else {
            unreachable!("the call requested a stream");
        };
        let answers = futures::stream::unfold(Some(responses), move |responses| async move {
            let mut responses = responses?;
            match responses.next(timeout).await? {
                Ok(answer) => Some((Ok(answer), Some(responses))),
                Err(error) => Some((Err(error), None)),
            }
        });
        Self {
            answers: SyncWrapper::new(answers.boxed()),
        }
    }
}

impl Responses {
    async fn next<Res: Datum, E: Datum>(
        &mut self,
        timeout: Duration,
    ) -> Option<Result<Res, CallError<E>>> {
        let frame = tokio::time::timeout(timeout, self.frames.next());
        let frame = match &self.ticket_watch {
            None => frame.await,
            Some(ticket_watch) => tokio::select! {
                biased;
                () = ticket_watch.token.cancelled() => {
                    return Some(Err(CallError::Unknown(ticket_lost().into())));
                }
                frame = frame => frame,
            },
        };
        if let Some(pending) = self.pending.take() {
            match &frame {
                Ok(Ok(Frame::Failure(_)) | Err(_)) => pending.failed(),
                Ok(Ok(_)) => pending.answered(),
                // Dropping it records the timeout.
                Err(_) => drop(pending),
            }
        }
        Some(match frame {
            Err(_) => Err(CallError::Timeout),
            Ok(Ok(Frame::End)) => return None,
            Ok(Ok(Frame::Answer(answer))) => decode(Ok(answer), &self.readings),
            Ok(Ok(Frame::Error(error))) => decode(Err(error), &self.readings),
            Ok(Ok(Frame::Failure(code))) => Err(failure(code)),
            Ok(Err(FrameError::TooLarge { .. })) => Err(CallError::Decode(AnswerTooLarge.into())),
            Ok(Err(error)) => Err(CallError::Unknown(error.into())),
        })
    }
}

fn failure<E>(code: u32) -> CallError<E> {
    let reason = close::known(u64::from(code));
    if reason == functions::AnswerTooLarge::REASON {
        CallError::Decode(AnswerTooLarge.into())
    } else if reason == functions::HandlerFailure::REASON {
        CallError::Rejected(reason.into())
    } else {
        CallError::Unknown(Cancelled.into())
    }
}

impl<Res: Datum, E: Datum> Stream for Answers<Res, E> {
    type Item = Result<Res, CallError<E>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.answers.get_mut().poll_next_unpin(cx)
    }
}

impl_debug! { [Res: Datum, E: Datum] Answers<Res, E> {} }
