//! Sends a request to one handler and classifies the outcome.

use {
    super::{
        engine::{Answered, EncodedCall, Failure},
        pool::Pool,
        record::{Pending, Slot},
        stream::{Responses, TicketWatch},
    },
    crate::functions::{
        handler::server,
        status::CandidateInfo,
        types::{Readings, Types, nest},
        wire::{self, Ask, Frame, FrameError, Frames, Repeat, Reply},
    },
    core::{sync::atomic::AtomicBool, time::Duration},
    futures::{FutureExt, future::BoxFuture},
    mosaik_peers::{
        peer::PeerInfo,
        transport::{
            close::{
                self, Reason,
                functions::{
                    AnswerTooLarge, FunctionNotFound, HandlerFailure, KeyReused, NoCapacity,
                    UnknownType,
                },
            },
            links::{Answering, LinkError, Protocol, Request, RequestStream, Unanswered},
        },
        util::inspection::Cause,
    },
    mosaik_primitives::EncodeError,
    tokio::time::Instant,
};

/// Time limit for connecting to a handler. It is short, so that another handler can be tried.
pub(super) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns the error of a call whose handler lost its ticket while it had the request.
pub(super) fn ticket_lost() -> LinkError {
    LinkError::Lost("the handler's ticket or grant is no longer valid".into())
}

pub(super) enum Ended {
    /// A response or a final failure.
    Settled(Result<Answered, Failure>),
    /// The request was certainly not executed.
    NotRun(NotRunCause),
    /// The request may have been executed.
    Unknown(LinkError),
}

pub(super) enum NotRunCause {
    Rejected(Reason),
    Unreachable(LinkError),
}

impl Pool {
    /// Sends a request to a handler. Sets `is_sent` once the handler could have received all of it.
    pub(super) async fn attempt(
        &self,
        to: &CandidateInfo,
        slot: &Slot,
        encoded_call: &EncodedCall,
        repeat: Option<Repeat>,
        is_sent: &AtomicBool,
    ) -> Ended {
        if encoded_call.asks_shapes {
            // Boxed, so that calls do not carry the size of this future.
            return Box::pin(self.ask_shapes(to)).await;
        }
        let pending = Pending::new(slot, encoded_call.deadline);
        let mut ended = loop {
            let asked = self.ask(to, slot, encoded_call, repeat, is_sent);
            // Watch the handler during the call only if there is a ticket rule. A lost grant is not
            // worth the cost, because the handler already has the request.
            let has_rule = !self.settings.config.handler_auth.is_empty();
            let ended = match has_rule.then(|| self.watch_tickets(to)).flatten() {
                None => asked.await,
                Some(ticket_watch) => tokio::select! {
                    biased;
                    ended = asked => ended,
                    () = ticket_watch => Ended::Unknown(ticket_lost()),
                },
            };
            match ended {
                // The handler does not recognise this caller's types. Retry with their descriptions
                // attached, and attach them to later calls too.
                Ended::NotRun(NotRunCause::Rejected(reason))
                    if reason == UnknownType::REASON && !slot.record.needs_types() =>
                {
                    slot.record.set_needs_types();
                }
                ended => break ended,
            }
        };
        match &mut ended {
            Ended::Settled(Ok(answered)) => {
                if self.settings.config.hedge_at.is_some() {
                    self.latencies.add(pending.elapsed());
                }
                match answered {
                    Answered::One(..) => pending.answered(),
                    Answered::Many(responses) => responses.pending = Some(pending),
                }
            }
            Ended::NotRun(NotRunCause::Rejected(reason)) => {
                if *reason == NoCapacity::REASON {
                    slot.record.full();
                }
                pending.refused();
                // Do not fail over. The next handler would not know the key, and would execute the
                // request.
                if *reason == KeyReused::REASON {
                    return Ended::Settled(Err(Failure::Rejected(*reason)));
                }
            }
            Ended::Settled(Err(_))
            | Ended::NotRun(NotRunCause::Unreachable(_))
            | Ended::Unknown(_) => {
                pending.failed();
            }
        }
        ended
    }

    /// If handlers need tickets, returns a future that resolves when this one's become invalid. The
    /// caller's predicates are left out, because they only choose a handler for new calls.
    fn watch_tickets(&self, handler: &CandidateInfo) -> Option<BoxFuture<'static, ()>> {
        let settings = &self.settings;
        if !settings.policy.needs_tickets() {
            return None;
        }
        let discovery = settings.functions.0.discovery.clone();
        let policy = settings.policy.clone();
        let entry = handler.peer.clone();
        let ticket_watch = async move {
            let admits = |handler: &PeerInfo| Some(policy.known_by_tickets(handler)?.is_ok());
            discovery.admission_lost(&policy, entry, admits).await;
        };
        Some(ticket_watch.boxed())
    }

    async fn ask(
        &self,
        to: &CandidateInfo,
        slot: &Slot,
        encoded_call: &EncodedCall,
        repeat: Option<Repeat>,
        is_sent: &AtomicBool,
    ) -> Ended {
        let settings = &self.settings;
        let links = &settings.functions.0.links;
        let mut form = None;
        if settings.types.has_nested_forms() {
            match Box::pin(self.form_for(to, slot)).await {
                Ok(chosen) => form = Some(chosen),
                Err(ended) => return ended,
            }
        }
        let types = form.as_deref().unwrap_or(&settings.types);
        let Ok(request) = nest(encoded_call.request.clone(), types.chosen.request.as_ref()) else {
            return Ended::Settled(Err(Failure::Encode(EncodeError::SerdeSerCustom)));
        };
        let describes_types = slot.record.needs_types();
        let Ok(request_bytes) = u32::try_from(request.len()) else {
            return Ended::Settled(Err(Failure::Encode(EncodeError::SerializeBufferFull)));
        };
        let left = encoded_call
            .deadline
            .saturating_duration_since(Instant::now());
        let ask = Ask {
            remaining_us: (!encoded_call.many).then_some(left.as_micros() as u64),
            request_bytes,
            types: types.fingerprint(),
            described: describes_types.then(|| types.to_wire()),
            key: encoded_call.key,
            repeat,
            trace: encoded_call.trace,
            trace_state: encoded_call.trace_state.as_deref().map(str::to_owned),
            many: encoded_call.many,
            guest: settings.functions.guest().map(|guest| guest.proof.clone()),
        };
        let (greeting, body) = match ask.encode(&request) {
            Ok(encoded) => encoded,
            Err(error) => return Ended::Settled(Err(Failure::Encode(error))),
        };
        let request = Request {
            protocol: Protocol::Function,
            resource: settings.id,
            greeting,
            body,
            is_sent,
        };
        settings.functions.0.meter.attempts.increment(1);
        let answering = match slot.record.take_idle_stream() {
            Some(substream) => match links.ask_again(substream, &request).await {
                // The handler closed the pooled sub-stream, so open a new one below. A handler that
                // stops does so with a refusal, and the node may have a new handler by now.
                Err(Unanswered::NotSent(_) | Unanswered::Refused(FunctionNotFound::REASON)) => None,
                other => Some(other),
            },
            None => None,
        };
        let answering = match answering {
            Some(answering) => answering,
            None if *to.peer.id() == links.local_id() => {
                let server = |greeting, begun| {
                    server::answer_local(settings.functions.clone(), settings.id, greeting, begun)
                };
                // Boxed, so that remote calls do not carry the size of the server's future.
                Box::pin(links.ask_self(&request, server)).await
            }
            None => {
                links
                    .ask(to.peer.address(), CONNECT_TIMEOUT, &request)
                    .await
            }
        };
        match answering {
            Ok(answering) => {
                self.answered(to, slot, encoded_call, types, answering)
                    .await
            }
            Err(Unanswered::NotSent(error)) => Ended::NotRun(NotRunCause::Unreachable(error)),
            Err(Unanswered::Refused(reason)) => {
                if reason == close::functions::DifferentType::REASON {
                    slot.record.set_form(None);
                    let why = "the handler has other types";
                    settings.functions.refused(
                        &settings.subject,
                        to.peer.id(),
                        Cause::OurType,
                        why,
                    );
                }
                Ended::NotRun(NotRunCause::Rejected(reason))
            }
            Err(Unanswered::Unknown(error)) => Ended::Unknown(error),
        }
    }

    async fn answered(
        &self,
        to: &CandidateInfo,
        slot: &Slot,
        encoded_call: &EncodedCall,
        types: &Types,
        mut answering: Answering,
    ) -> Ended {
        let Some(reply) = Reply::decode(answering.reply.clone()) else {
            return Ended::Unknown(LinkError::Malformed);
        };
        slot.record.answered(reply.load as usize);
        let readings = if reply.described.is_empty() {
            types.direct_readings()
        } else {
            match types.readings(&reply.described) {
                Ok(readings) => readings,
                Err(mismatch) => return Ended::Settled(Err(Failure::DifferentType(mismatch))),
            }
        };
        let max = self.settings.functions.0.links.limits().frame_bytes;
        if encoded_call.many {
            let (rest, link) = answering.into_rest();
            let frames = Frames::new(rest, max);
            // A task watches the handler, because the program may read only now and then.
            let tasks = self.settings.functions.0.links.tasks();
            let ticket_watch = self
                .watch_tickets(to)
                .map(|lost| TicketWatch::watch(tasks, lost));
            return Ended::Settled(Ok(Answered::Many(Responses {
                frames,
                readings,
                pending: None,
                ticket_watch,
                _held: (link, slot.clone()),
            })));
        }
        match wire::next(answering.rest(), &mut None, max).await {
            Ok(frame) => {
                self.keep(slot, answering.into_line());
                settle(frame, readings)
            }
            Err(FrameError::TooLarge { .. }) => Ended::Settled(Err(Failure::TooLarge)),
            Err(error) => Ended::Unknown(LinkError::Lost(error.to_string().into())),
        }
    }

    /// Keeps a sub-stream for the next call.
    fn keep(&self, slot: &Slot, substream: RequestStream) {
        let is_current = self.settings.functions.0.links.is_current(&substream);
        if is_current && slot.record.keep(substream) {
            self.kept.notify_one();
        }
    }
}

fn settle(frame: Frame, readings: Readings) -> Ended {
    let code = match frame {
        Frame::Answer(answer) => return Ended::Settled(Ok(Answered::One(Ok(answer), readings))),
        Frame::Error(error) => return Ended::Settled(Ok(Answered::One(Err(error), readings))),
        Frame::Failure(code) => code,
        Frame::End => return Ended::Unknown(LinkError::Malformed),
    };
    let reason = close::known(u64::from(code));
    if reason == AnswerTooLarge::REASON {
        Ended::Settled(Err(Failure::TooLarge))
    } else if reason == HandlerFailure::REASON {
        Ended::Settled(Err(Failure::Rejected(reason)))
    } else {
        Ended::Unknown(LinkError::Lost("the handler ended".into()))
    }
}
