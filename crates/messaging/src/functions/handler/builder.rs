//! Builds handlers.

use {
    super::{
        handle::Handler,
        keys::{KeyStore, SharedKeys},
        run,
        serving::{Serve, Serving, Stats},
        timing::Timing,
    },
    crate::functions::{
        CallContext, Function, Functions,
        admission::{self, Validators},
        requirements::Requirements,
        types::{Shapes, Types},
        wire::KEY_RETENTION,
    },
    core::{future::Future, marker::PhantomData, time::Duration},
    futures::Stream,
    mosaik_peers::{
        credentials::{Side, Terms},
        dynamic::Value,
        peer::PeerInfo,
        primitives::Datum,
        tickets::{Policy, Require, TicketValidator, also_require},
        util::{FunctionId, LogOnce, impl_debug, inspection::report::Subject},
    },
    mosaik_primitives::stable_type_name,
    std::sync::Arc,
};

/// The settings of a handler.
#[non_exhaustive]
pub struct HandlerConfig {
    /// The function's id. With `None`, the id is derived from the types.
    pub function_id: Option<FunctionId>,
    /// The predicate that callers must meet.
    pub require: Require,
    /// Validators of the callers' tickets. Each must accept at least one ticket of a caller.
    pub caller_auth: Validators,
    /// Validators with which callers check the handler's tickets.
    pub handler_auth: Validators,
    /// The maximum number of concurrent calls.
    pub max_concurrent: usize,
    /// Whether cancelled calls keep running.
    pub run_to_completion: bool,
}

impl_debug! {
    HandlerConfig {
        function_id,
        caller_auth: .caller_auth.len(),
        handler_auth: .handler_auth.len(),
        max_concurrent,
        run_to_completion,
        ..
    }
}

/// Why a handler was not built.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BuilderError {
    /// This node already has a handler of the function.
    #[error("A handler for this function id is already registered")]
    AlreadyExists,
}

/// Builds a [`Handler`].
#[must_use = "a builder does nothing until it serves"]
pub struct Builder<'f, Req: Datum, Res: Datum, E: Datum = ()> {
    functions: &'f Functions,
    config: HandlerConfig,
    terms: Terms,
    keys: Option<Box<dyn SharedKeys>>,
    shapes: Shapes,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl_debug! { [Req: Datum, Res: Datum, E: Datum] Builder<'_, Req, Res, E>(.config) }

impl<'f, Req: Datum, Res: Datum, E: Datum> Builder<'f, Req, Res, E> {
    pub(in crate::functions) fn new(
        functions: &'f Functions,
        function_id: Option<FunctionId>,
    ) -> Self {
        Self {
            functions,
            config: HandlerConfig {
                function_id,
                require: Box::new(|_| true),
                caller_auth: Vec::new(),
                handler_auth: Vec::new(),
                max_concurrent: usize::MAX,
                run_to_completion: false,
            },
            terms: Terms::default(),
            keys: None,
            shapes: Shapes::default(),
            types: PhantomData,
        }
    }

    /// Sets the function's id. Default: derived from the request and response types, or from the
    /// type that implements [`Function`].
    pub fn with_function_id(mut self, function_id: impl Into<FunctionId>) -> Self {
        self.config.function_id = Some(function_id.into());
        self
    }

    /// Admits only callers that satisfy `pred`, in addition to any predicates added earlier.
    pub fn require<F>(mut self, pred: F) -> Self
    where
        F: Fn(&PeerInfo) -> bool + Send + Sync + 'static,
    {
        also_require(&mut self.config.require, Box::new(pred));
        self
    }

    /// Admits only callers with the [credentials](mosaik_peers::credentials) of this service, or of any
    /// other that is named this way. They then need no grant, and admins and servers do not pass.
    ///
    /// Without this or a ticket rule, callers of other services need the right `write`.
    pub fn require_service(mut self, name: impl AsRef<str>) -> Self {
        self.terms.require_service(name.as_ref());
        self
    }

    /// Sets the name that grants use.
    #[doc(hidden)]
    pub fn granted_as(mut self, name: String) -> Self {
        self.terms.name = Some(name);
        self
    }

    /// Demands no grant of the other side, for a function that checks its peers itself.
    #[doc(hidden)]
    pub const fn without_grants(mut self) -> Self {
        self.terms.is_exempt = true;
        self
    }

    /// Requires both callers and handlers to have a ticket that this validator accepts. If you add
    /// several validators, all of them must be satisfied.
    ///
    /// This node needs such a ticket too, or callers ignore it. To check only the callers, use
    /// [`Builder::require_caller_ticket`].
    ///
    /// Callers must state the same requirements in the same order, because the function's id
    /// depends on them. A caller that does not is told the difference; see
    /// [`CallError::is_ticket_mismatch`](crate::functions::CallError::is_ticket_mismatch).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let validator: Arc<dyn TicketValidator> = Arc::new(validator);
        self.config.caller_auth.push(Arc::clone(&validator));
        self.config.handler_auth.push(validator);
        self
    }

    /// Like [`Builder::require_ticket`], but only callers need a ticket, which this handler checks.
    pub fn require_caller_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.caller_auth.push(Arc::new(validator));
        self
    }

    /// Like [`Builder::require_ticket`], but only handlers need a ticket, which callers check.
    pub fn require_handler_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.handler_auth.push(Arc::new(validator));
        self
    }

    /// Limits concurrent calls. Excess calls are refused with `NoCapacity`, and their callers fail
    /// over or retry later. Default: no limit.
    pub const fn with_max_concurrent(mut self, max: usize) -> Self {
        self.config.max_concurrent = max;
        self
    }

    /// Sets whether cancelled calls keep running. Default: `false`, which drops their futures.
    ///
    /// With `true`, the function can detect cancellation with [`CallContext::cancelled`]. Dropping
    /// the handler or closing the network always ends all calls.
    pub const fn run_to_completion(mut self, value: bool) -> Self {
        self.config.run_to_completion = value;
        self
    }

    /// Starts serving calls with `f`, and advertises the handler.
    ///
    /// If the function panics, its caller gets [`CallError::Rejected`] with `HandlerFailure`, and
    /// other calls are not affected.
    ///
    /// [`CallError::Rejected`]: crate::functions::CallError::Rejected
    pub fn serve<F, Fut>(self, f: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Res, E>> + Send + 'static,
    {
        let serve = run::one(f, self.shapes.clone());
        self.open(serve, false)
    }

    /// Like [`Builder::serve`], with a [`Function`].
    pub fn serve_fn<F>(mut self, function: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Function<Req = Req, Res = Res, Err = E>,
    {
        let id = self.config.function_id.unwrap_or_else(F::signature);
        self.config.function_id = Some(id);
        let function = Arc::new(function);
        self.serve(move |request, context| {
            let function = Arc::clone(&function);
            async move { function.call(request, context).await }
        })
    }

    /// Answers each call with a stream of values, which callers get with
    /// [`Caller::call_stream`](crate::functions::Caller::call_stream).
    ///
    /// The stream is polled as fast as the caller reads it. An error ends it.
    pub fn serve_stream<F, S>(self, f: F) -> Result<Handler<Req, Res, E>, BuilderError>
    where
        F: Fn(Req, CallContext) -> S + Send + Sync + 'static,
        S: Stream<Item = Result<Res, E>> + Send + 'static,
    {
        let serve = run::many(f, self.shapes.clone());
        self.open(serve, true)
    }

    fn open(mut self, serve: Serve, many: bool) -> Result<Handler<Req, Res, E>, BuilderError> {
        let network = self.functions.0.links.network_id();
        let base = self.config.function_id.unwrap_or_else(by_types::<Req, Res>);
        let gate = self
            .terms
            .gate(Side::Handler, base, &self.functions.owner());
        let rules = gate.rules(&self.config.caller_auth);
        let policy = Policy::sharing(network, "a handler", &mut self.config.require, &rules);
        let config = &self.config;
        let id = admission::effective_id(base, &config.caller_auth, &config.handler_auth);
        let serving = Arc::new(Serving {
            id,
            base_id: base,
            subject: Subject::of(base),
            timing: Timing::default(),
            requirements: Requirements::of(&config.caller_auth, &config.handler_auth),
            config: self.config,
            policy,
            types: Types::of::<Req, Res, E>(self.shapes),
            logged: LogOnce::default(),
            serve,
            many,
            stats: Stats::default(),
            answers: Arc::default(),
            keys: self.keys,
            shutdown: self.functions.0.shutdown.child(),
        });
        self.functions.offer(&serving)?;
        Ok(Handler::new(self.functions.clone(), serving))
    }
}

impl Builder<'_, Value, Value, Value> {
    /// Serves the function with these shapes, exactly as a handler with the Rust types would.
    /// Requests are converted to their shape. A response that does not fit fails the call with
    /// `HandlerFailure`.
    pub fn with_shapes(mut self, shapes: Shapes) -> Self {
        self.shapes = shapes;
        self
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Builder<'_, Req, Res, E> {
    /// Deduplicates requests by [idempotency key](crate::functions::caller::Call::key) across all
    /// handlers that share `calls`, which is a `ClaimedCalls`.
    /// Keys are retained for `keep`, and for at least two minutes.
    ///
    /// Each such call costs two writes to the map. If the executing handler dies, the call is not
    /// repeated and the caller gets [`CallError::Unknown`](crate::functions::CallError::Unknown).
    /// By default, each handler deduplicates only its own calls.
    pub fn share_keys(mut self, calls: impl KeyStore, keep: Duration) -> Self {
        self.keys = Some(calls.into_shared_keys(keep.max(KEY_RETENTION)));
        self
    }
}

/// Derives the default id from the request and response types.
pub(in crate::functions) fn by_types<Req, Res>() -> FunctionId {
    let types: [&str; 2] = [&stable_type_name::<Req>(), &stable_type_name::<Res>()];
    FunctionId::from_parts(&types).named(&types.join(" -> "))
}
