//! Callers whose types are known only at run time.

use {
    super::{
        attempt::{CONNECT_TIMEOUT, Ended, NotRunCause},
        builder::Builder,
        engine::{Answered, EncodedCall},
        error::CallError,
        handle::{Caller, MAX_TIMEOUT},
        pool::Pool,
        record::Slot,
    },
    crate::functions::{
        Shapes,
        handler::description::{self, DESCRIBE, Description, Named},
        status::CandidateInfo,
        types::{Peer, Readings, Types},
    },
    bytes::Bytes,
    core::{sync::atomic::AtomicBool, time::Duration},
    mosaik_peers::{
        dynamic::Value,
        primitives::Datum,
        transport::{
            close::{
                ProtocolViolation,
                functions::{DifferentType, FunctionNotFound},
            },
            links::{Protocol, Request, Unanswered},
        },
    },
    mosaik_primitives::codec::Versioned,
    std::sync::Arc,
    tokio::time::Instant,
};

impl Builder<'_, Value, Value, Value> {
    /// Calls the function with these shapes, exactly as a caller with the Rust types would. A
    /// request that does not fit fails with [`CallError::Encode`], whose source names the field.
    ///
    /// Without shapes, requests are sent unchecked and with their field names, and responses of
    /// every type are read as they are.
    pub fn with_shapes(mut self, shapes: Shapes) -> Self {
        self.shapes = shapes;
        self
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// Asks a handler for the shapes of its types, without running the function.
    ///
    /// The handler is chosen, and this caller is admitted, as for a call. Returns `None` if the
    /// handler answers with an error instead.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn handler_shapes(&self) -> Result<Option<Shapes>, CallError<E>> {
        self.handler_shapes_within(self.config().call_timeout).await
    }

    /// Like [`Caller::handler_shapes`], with the timeout of one call.
    #[doc(hidden)]
    pub async fn handler_shapes_within(
        &self,
        timeout: Duration,
    ) -> Result<Option<Shapes>, CallError<E>> {
        Ok(self.describe(timeout).await?.map(|(shapes, _)| shapes))
    }

    /// Like [`Caller::handler_shapes_within`]. A guest also gets the function's name.
    #[doc(hidden)]
    pub async fn describe(
        &self,
        timeout: Duration,
    ) -> Result<Option<(Shapes, String)>, CallError<E>> {
        let config = self.config();
        let asked = EncodedCall {
            request: Bytes::new(),
            deadline: Instant::now() + timeout.min(MAX_TIMEOUT),
            key: None,
            trace: None,
            trace_state: None,
            preference: config.preference.clone(),
            many: false,
            asks_shapes: true,
        };
        let Answered::One(Ok(reply), _) = self.pool.call(&asked).await? else {
            return Ok(None);
        };
        let described = match self.pool.settings.functions.guest() {
            Some(_) => Named::from_versioned(&reply, reply.len()),
            None => Description::from_versioned(&reply, reply.len())
                .map(|description| Named(description, String::new())),
        };
        let Named(description, name) =
            described.map_err(|error| CallError::Decode(error.into()))?;
        let mut shapes = Shapes::from_wire(&description.types);
        shapes.is_streaming = description.is_streaming;
        Ok(Some((shapes, name)))
    }
}

impl<E> CallError<E> {
    /// Returns whether the handler refused the call because the caller's types differ from its own,
    /// or because it could not decode the request. The function did not run.
    pub fn is_type_mismatch(&self) -> bool {
        matches!(self, Self::Rejected(close) if DifferentType == *close || ProtocolViolation == *close)
    }
}

impl Pool {
    /// Returns the form of this caller's types that a handler needs. Asks the handler before the
    /// first call.
    pub(super) async fn form_for(
        &self,
        to: &CandidateInfo,
        slot: &Slot,
    ) -> Result<Arc<Types>, Ended> {
        if let Some(known) = slot.record.form() {
            return Ok(known);
        }
        let reply = match self.ask_shapes(to).await {
            Ended::Settled(Ok(Answered::One(reply, _))) => reply.unwrap_or_default(),
            failed => return Err(failed),
        };
        let (ours, theirs) = (
            &self.settings.types,
            Description::from_versioned(&reply, reply.len()).ok(),
        );
        let nested =
            theirs.and_then(|description| ours.nested_for(Peer::Handler, &description.types));
        let form = Arc::new(nested.unwrap_or_else(|| ours.clone()));
        slot.record.set_form(Some(Arc::clone(&form)));
        Ok(form)
    }

    /// Makes one attempt to get a handler's [`Description`]. A node that does not know the request
    /// yields an empty application error.
    pub(super) async fn ask_shapes(&self, to: &CandidateInfo) -> Ended {
        let functions = &self.settings.functions;
        let links = &functions.0.links;
        let guest = functions.guest().map(|guest| &guest.proof);
        let reply = if *to.peer.id() == links.local_id() {
            let reply =
                description::describe(functions, links.local_id(), guest, &self.settings.id);
            reply.await.map_err(Unanswered::Refused)
        } else {
            let request = Request {
                protocol: Protocol::Function,
                resource: DESCRIBE,
                greeting: [
                    &self.settings.id.as_bytes()[..],
                    guest.map_or(&[], |proof| proof),
                ]
                .concat()
                .into(),
                body: Bytes::new(),
                // Nothing is executed, so it does not matter whether the request has arrived.
                is_sent: &AtomicBool::new(false),
            };
            let answering = links
                .ask(to.peer.address(), CONNECT_TIMEOUT, &request)
                .await;
            answering.map(|answering| answering.reply.clone())
        };
        let settled = |reply| Ended::Settled(Ok(Answered::One(reply, Readings::default())));
        match reply {
            Ok(reply) if reply.is_empty() => {
                Ended::NotRun(NotRunCause::Rejected(FunctionNotFound::REASON))
            }
            Ok(reply) => settled(Ok(reply)),
            Err(Unanswered::Refused(FunctionNotFound::REASON)) => settled(Err(Bytes::new())),
            Err(Unanswered::Refused(reason)) => Ended::NotRun(NotRunCause::Rejected(reason)),
            Err(Unanswered::NotSent(error) | Unanswered::Unknown(error)) => {
                Ended::NotRun(NotRunCause::Unreachable(error))
            }
        }
    }
}
