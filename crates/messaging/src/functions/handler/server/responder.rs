//! [`Responder`]: sends a call's outcome.

use {
    super::{ACK_TIMEOUT, DEADLINE_GRACE},
    crate::functions::{
        Functions,
        handler::{quota::QuotaPermit, run::Outcome, serving::Serving},
        types::{Peer, Types, nest},
        wire::{Ask, Frame, Reply},
    },
    bytes::{Bytes, BytesMut},
    core::future::Future,
    iroh::endpoint::{VarInt, WriteError},
    mosaik_peers::{
        transport::{
            close::{
                Cancelled,
                functions::{AnswerTooLarge, HandlerFailure},
            },
            links::{Begun, accepted},
        },
        util::sleep_until_some,
    },
    mosaik_primitives::ShortFmtExt,
    std::sync::Arc,
    tokio::{sync::watch, time::Instant},
};

pub(super) struct Responder<'f> {
    functions: &'f Functions,
    serving: Arc<Serving>,
    /// A description of the handler's types, to send to a caller that uses different types.
    described: Bytes,
    /// The handler's types with nested unions, if the caller needs those.
    nested: Option<Box<Types>>,
    /// Whether the caller expects a stream of responses, which must be closed with an end frame.
    many: bool,
    begun: Begun,
    has_begun: bool,
    /// The call's share of the memory quota, resized to fit the response being sent.
    quota_permit: QuotaPermit,
}

impl<'f> Responder<'f> {
    pub(super) fn new(
        functions: &'f Functions,
        serving: &Arc<Serving>,
        ask: &Ask,
        begun: Begun,
        quota_permit: QuotaPermit,
    ) -> Self {
        let nested = ask
            .described
            .as_ref()
            .and_then(|described| serving.types.nested_for(Peer::Caller, described));
        let described = if ask.types == serving.types.fingerprint() {
            Bytes::new()
        } else {
            nested.as_ref().unwrap_or(&serving.types).to_wire()
        };
        Self {
            functions,
            serving: Arc::clone(serving),
            described,
            nested: nested.map(Box::new),
            many: ask.many,
            begun,
            has_begun: false,
            quota_permit,
        }
    }

    /// Resolves when the caller stops reading or the deadline passes.
    pub(super) fn abandoned(
        &self,
        deadline: Option<Instant>,
    ) -> impl Future<Output = ()> + Send + 'static + use<> {
        let stopped = self.begun.send.stopped();
        async move {
            tokio::select! {
                () = stopped => {}
                () = sleep_until_some(deadline) => {}
            }
        }
    }

    /// Returns the response header the first time that this method is called, and an empty
    /// buffer afterwards.
    pub(super) fn front(&mut self) -> BytesMut {
        if std::mem::replace(&mut self.has_begun, true) {
            return BytesMut::new();
        }
        let reply = Reply {
            load: self.serving.stats.inflight() as u32,
            described: std::mem::take(&mut self.described),
        };
        accepted(reply.encode()).into()
    }

    pub(super) async fn begin(&mut self) -> Result<(), WriteError> {
        let front = self.front().freeze();
        self.begun.send.write_all(&mut [front]).await
    }

    pub(super) async fn write(&mut self, frame: Frame) -> Result<(), WriteError> {
        let mut chunks = frame.encode(self.front());
        self.begun.send.write_all(&mut chunks).await
    }

    fn nest(&self, outcome: Outcome) -> Outcome {
        let nested = match (self.nested.as_ref().map(|types| &types.chosen), outcome) {
            (Some(forms), Outcome::Answer(message)) => {
                nest(message, forms.response.as_ref()).map(Outcome::Answer)
            }
            (Some(forms), Outcome::Error(message)) => {
                nest(message, forms.error.as_ref()).map(Outcome::Error)
            }
            (_, outcome) => return outcome,
        };
        nested.unwrap_or_else(|why| {
            warn!(%why, "failed to encode a response");
            Outcome::Failure(HandlerFailure::REASON)
        })
    }

    /// Sends one outcome. Returns `true` if more may follow.
    pub(super) async fn send_outcome(&mut self, outcome: Outcome) -> Result<bool, WriteError> {
        let outcome = self.nest(outcome);
        let max = self.functions.0.links.limits().frame_bytes;
        self.quota_permit.resize(outcome.len().min(max));
        let frame = match outcome {
            long if long.len() > max => {
                let (len, function) = (long.len(), self.serving.id.short());
                debug!(len, max, %function, "response exceeds Limits::frame_bytes");
                Frame::Failure(AnswerTooLarge::REASON.code)
            }
            Outcome::Answer(answer) => Frame::Answer(answer),
            Outcome::Error(error) => Frame::Error(error),
            Outcome::Failure(reason) => Frame::Failure(reason.code),
        };
        let is_answer = matches!(frame, Frame::Answer(_));
        self.write(frame).await?;
        Ok(is_answer)
    }

    /// Sends the final outcome. Returns the sub-stream if it is reusable.
    pub(super) async fn end(mut self, outcome: Outcome) -> Option<Begun> {
        let sent = async {
            if self.send_outcome(outcome).await? && self.many {
                self.write(Frame::End).await?;
            }
            Ok::<(), WriteError>(())
        };
        sent.await.ok()?;
        if self.many {
            self.confirmed().await;
            return None;
        }
        Some(self.begun)
    }

    /// Answers a duplicate request with the outcome of the original call, once that has finished.
    pub(super) async fn repeat(
        self,
        mut outcome: watch::Receiver<Option<Outcome>>,
        deadline: Option<Instant>,
    ) -> Option<Begun> {
        let abandoned = self.abandoned(deadline);
        let known = async {
            let known = outcome.wait_for(Option::is_some).await;
            // If the original call ends with no outcome, answer `Cancelled` and do not rerun it.
            known.map_or(None, |known| known.clone())
        };
        tokio::select! {
            outcome = known => {
                self.end(outcome.unwrap_or(Outcome::Failure(Cancelled::REASON))).await
            }
            () = abandoned => {
                self.give_up().await;
                None
            }
        }
    }

    /// Waits until the caller acknowledges the response, disconnects or times out.
    pub(super) async fn confirmed(mut self) {
        let delivered = self.begun.send.finish();
        if tokio::time::timeout(ACK_TIMEOUT, delivered).await.is_err() {
            debug!("the caller did not acknowledge the response");
        }
    }

    /// Ends the call without a response, after giving the caller time to notice the deadline.
    pub(super) async fn give_up(self) {
        // Wait briefly for the caller to stop reading, then reset the stream even if it has not.
        drop(tokio::time::timeout(DEADLINE_GRACE, self.begun.send.stopped()).await);
        self.reset();
    }

    /// Resets the stream so that a partial response cannot look complete.
    pub(super) fn reset(mut self) {
        self.begun
            .send
            .reset(VarInt::from_u32(Cancelled::REASON.code));
    }
}
