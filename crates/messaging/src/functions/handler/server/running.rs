//! [`RunningCall`]: runs the program's function until it returns or the call must end.

use {
    super::{Claims, responder::Responder},
    crate::functions::{
        Functions,
        context::CallContext,
        handler::{run::Outcome, serving::CallPermit},
        wire::Frame,
    },
    core::{future::pending, task::Poll},
    futures::{StreamExt, future::BoxFuture, stream::BoxStream},
    iroh::endpoint::WriteError,
    mosaik_peers::{
        peer::PeerInfo,
        transport::{close::Cancelled, links::Begun},
    },
};

pub(super) struct RunningCall<'f> {
    functions: &'f Functions,
    permit: CallPermit,
    context: CallContext,
    is_answered: bool,
    /// The call's key in the handler's timing. `None` for a stream of responses, which may
    /// legitimately run forever.
    timed: Option<usize>,
    /// Whether the function has returned, with a response or an error.
    has_returned: bool,
}

impl<'f> RunningCall<'f> {
    pub(super) fn new(functions: &'f Functions, permit: CallPermit, context: CallContext) -> Self {
        functions.0.meter.accepted.increment(1);
        functions.0.meter.inflight.increment(1.0);
        let serving = &permit.0;
        Self {
            timed: (!serving.many).then(|| serving.timing.begin(context.deadline())),
            has_returned: false,
            functions,
            permit,
            context,
            is_answered: false,
        }
    }

    async fn admission_lost(&self) {
        let policy = &self.permit.0.policy;
        let admits = |caller: &PeerInfo| Some(policy.known(caller)?.is_ok());
        let caller = self.context.caller_info().clone();
        let discovery = &self.functions.0.discovery;
        discovery.admission_lost(policy, caller, admits).await;
    }

    pub(super) async fn one(
        mut self,
        mut work: BoxFuture<'static, Outcome>,
        claims: Claims,
        responder: Responder<'_>,
    ) -> Option<Begun> {
        let mut is_wanted = true;
        // Fast path: most functions complete on the first poll.
        let outcome = match futures::poll!(&mut work) {
            Poll::Ready(outcome) => outcome,
            Poll::Pending => {
                let ended = &self.permit.0.shutdown.ended;
                let admission_lost = self.admission_lost();
                let keeps_running = self.permit.0.config.run_to_completion || claims.own.is_some();
                let abandoned = async {
                    responder.abandoned(self.context.deadline()).await;
                    self.context.cancel();
                    if keeps_running {
                        pending::<()>().await;
                    }
                };
                tokio::select! {
                    biased;
                    () = ended.cancelled() => Outcome::Failure(Cancelled::REASON),
                    () = admission_lost => Outcome::Failure(Cancelled::REASON),
                    outcome = &mut work => outcome,
                    () = abandoned => {
                        is_wanted = false;
                        Outcome::Failure(Cancelled::REASON)
                    }
                }
            }
        };
        drop(work);
        self.is_answered = matches!(outcome, Outcome::Answer(_));
        let was_cancelled = matches!(outcome, Outcome::Failure(Cancelled::REASON));
        self.has_returned = !was_cancelled;
        if let Some(shared) = claims.shared {
            shared.settle(&outcome).await;
        }
        // Store the outcome even if the request was cancelled, because it has run in part.
        if let Some(claim) = claims.own {
            claim.settle(outcome.clone());
        }
        // Release the concurrency permit before responding. The caller may send its next call as
        // soon as it has the response, and that call must not be refused for lack of a permit.
        drop(self);
        if is_wanted {
            return responder.end(outcome).await;
        }
        responder.give_up().await;
        None
    }

    pub(super) async fn many(
        mut self,
        mut answers: BoxStream<'static, Outcome>,
        mut responder: Responder<'_>,
    ) {
        let abandoned = responder.abandoned(None);
        let all = async {
            responder.begin().await?;
            while let Some(outcome) = answers.next().await {
                if !responder.send_outcome(outcome).await? {
                    return Ok(false);
                }
            }
            responder.write(Frame::End).await?;
            Ok::<bool, WriteError>(true)
        };
        let ended = &self.permit.0.shutdown.ended;
        let is_complete = tokio::select! {
            biased;
            () = ended.cancelled() => None,
            () = self.admission_lost() => None,
            is_complete = all => is_complete.ok(),
            () = abandoned => Some(false),
        };
        drop(answers);
        self.is_answered = is_complete == Some(true);
        drop(self);
        match is_complete {
            Some(_) => responder.confirmed().await,
            None => responder.reset(),
        }
    }
}

impl Drop for RunningCall<'_> {
    fn drop(&mut self) {
        self.context.cancel();
        let meter = &self.functions.0.meter;
        meter.inflight.decrement(1.0);
        let count = if self.is_answered {
            &meter.completed
        } else {
            &meter.failed
        };
        count.increment(1);
        self.permit.0.stats.ended(self.is_answered);
        if let Some(key) = self.timed {
            self.permit.0.timing.end(key, self.has_returned);
        }
    }
}
