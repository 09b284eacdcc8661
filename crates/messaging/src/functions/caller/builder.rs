//! Builds callers.

use {
    super::{
        coordinator,
        handle::Caller,
        pool::{Pool, Settings},
        prefer::Preference,
    },
    crate::functions::{
        Functions,
        admission::{self, Validators},
        handler::by_types,
        requirements::Requirements,
        status::{HandlerConditions, When},
        types::{Shapes, Types},
    },
    core::{marker::PhantomData, time::Duration},
    mosaik_peers::{
        credentials::{Side, Terms},
        discovery::waiting,
        peer::PeerInfo,
        primitives::Datum,
        tickets::{Policy, Require, TicketValidator, also_require},
        util::{FunctionId, impl_debug, inspection::report::Subject},
    },
    std::sync::Arc,
};

/// The settings of a caller.
#[non_exhaustive]
pub struct Config {
    /// The function's id.
    pub function_id: FunctionId,
    /// The predicate that handlers must meet.
    pub require: Require,
    /// Validators of the handlers' tickets. Each must accept at least one ticket of a handler.
    pub handler_auth: Validators,
    /// Validators with which handlers check the caller's tickets.
    pub caller_auth: Validators,
    /// The call timeout, including the time to find a handler.
    pub call_timeout: Duration,
    /// The condition under which the caller is online.
    pub online_when: OnlineWhen,
    /// The strategy for choosing a handler.
    pub preference: Preference,
    /// Whether a request may be executed more than once.
    pub idempotent: bool,
    /// The latency quantile after which a request is also sent to a second handler.
    pub hedge_at: Option<f64>,
    /// Whether the handler on the caller's own node is a candidate.
    pub include_local: bool,
}

type OnlineWhen = Box<dyn Fn(HandlerConditions) -> HandlerConditions + Send + Sync>;

impl_debug! {
    Config {
        function_id,
        handler_auth: .handler_auth.len(),
        caller_auth: .caller_auth.len(),
        call_timeout,
        preference,
        idempotent,
        hedge_at,
        include_local,
        ..
    }
}

/// Builds a [`Caller`].
#[must_use = "a builder does nothing until it is built"]
pub struct Builder<'f, Req: Datum, Res: Datum, E: Datum = ()> {
    functions: &'f Functions,
    config: Config,
    terms: Terms,
    pub(super) shapes: Shapes,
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
            config: Config {
                function_id: function_id.unwrap_or_else(by_types::<Req, Res>),
                require: Box::new(|_| true),
                handler_auth: Vec::new(),
                caller_auth: Vec::new(),
                call_timeout: functions.0.config.call_timeout,
                online_when: Box::new(|conditions| conditions.minimum_of(1)),
                preference: Preference::default(),
                idempotent: false,
                hedge_at: None,
                include_local: false,
            },
            terms: Terms::default(),
            shapes: Shapes::default(),
            types: PhantomData,
        }
    }

    /// The function's id. Default: the one derived from the types of request and answer.
    pub fn with_function_id(mut self, function_id: impl Into<FunctionId>) -> Self {
        self.config.function_id = function_id.into();
        self
    }

    /// Calls only handlers that meet this predicate and all that were added before. It is evaluated
    /// again when a handler's discovery entry or round-trip time changes.
    pub fn require<F>(mut self, pred: F) -> Self
    where
        F: Fn(&PeerInfo) -> bool + Send + Sync + 'static,
    {
        also_require(&mut self.config.require, Box::new(pred));
        self
    }

    /// Calls only handlers with the [credentials](mosaik_peers::credentials) of this service, or of any
    /// other that is named this way. They then need no grant, and admins and servers do not pass.
    ///
    /// Without this or a ticket rule, handlers of other services need the right `work`.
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
    /// This node needs such a ticket too, or handlers refuse its calls. To check only the handlers,
    /// use [`Builder::require_handler_ticket`].
    ///
    /// Handlers must state the same requirements in the same order, because the function's id
    /// depends on them. If none does, calls fail with the difference; see
    /// [`CallError::is_ticket_mismatch`](super::CallError::is_ticket_mismatch).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        let validator: Arc<dyn TicketValidator> = Arc::new(validator);
        self.config.caller_auth.push(Arc::clone(&validator));
        self.config.handler_auth.push(validator);
        self
    }

    /// Like [`Builder::require_ticket`], but only handlers need a ticket, which this caller checks.
    pub fn require_handler_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.handler_auth.push(Arc::new(validator));
        self
    }

    /// Like [`Builder::require_ticket`], but only callers need a ticket, which handlers check.
    pub fn require_caller_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.config.caller_auth.push(Arc::new(validator));
        self
    }

    /// Sets the call timeout, which includes the time to find a handler. Defaults to the timeout in
    /// the node's configuration for functions, which is 30 s unless changed.
    pub const fn with_call_timeout(mut self, timeout: Duration) -> Self {
        self.config.call_timeout = timeout;
        self
    }

    /// Sets the condition under which [`When::online`] resolves. Default: at least one handler is
    /// available. Calls ignore this condition and proceed as soon as there is a handler.
    pub fn online_when<F>(mut self, f: F) -> Self
    where
        F: Fn(HandlerConditions) -> HandlerConditions + Send + Sync + 'static,
    {
        self.config.online_when = Box::new(f);
        self
    }

    /// Sets the strategy for choosing a handler. Default: the nearest handler.
    pub fn prefer(mut self, preference: Preference) -> Self {
        self.config.preference = preference;
        self
    }

    /// Sets whether a request may be executed more than once. Default: `false`, or
    /// [`Function::IDEMPOTENT`](crate::functions::Function::IDEMPOTENT).
    ///
    /// An idempotent call fails over if its handler is lost or is silent for half a second.
    pub const fn idempotent(mut self, value: bool) -> Self {
        self.config.idempotent = value;
        self
    }

    /// Hedges slow calls: if a handler takes longer than the `share` quantile of recent call
    /// latencies, such as 0.95, also sends the request to a second handler. The first response
    /// wins. Default: no hedging.
    ///
    /// Only idempotent calls are hedged. Third and later attempts draw on a shared budget of
    /// about one attempt per five calls.
    pub const fn hedge_at(mut self, share: f64) -> Self {
        self.config.hedge_at = Some(share);
        self
    }

    /// Sets whether the handler on this node is a candidate too. Default: `false`.
    ///
    /// That handler has a round-trip time of zero and is otherwise treated like any other: requests
    /// and responses are encoded, limits apply, and both sides check their predicates and tickets
    /// against this node's own entry. The bytes travel through memory.
    pub const fn include_local(mut self, value: bool) -> Self {
        self.config.include_local = value;
        self
    }

    /// Creates the caller. It finds every handler, including those that appear later.
    pub fn build(mut self) -> Caller<Req, Res, E> {
        let functions = self.functions;
        let gate = self
            .terms
            .gate(Side::Caller, self.config.function_id, &functions.owner());
        let rules = gate.rules(&self.config.handler_auth);
        let network = functions.0.links.network_id();
        let policy = Policy::sharing(network, "a caller", &mut self.config.require, &rules);
        let config = &self.config;
        let id = admission::effective_id(
            config.function_id,
            &config.caller_auth,
            &config.handler_auth,
        );
        let (probes, subject) = (functions.0.links.probes(), Subject::of(config.function_id));
        let pool = Arc::new(Pool::new(Settings {
            id,
            functions: functions.clone(),
            policy: policy.recording(probes, "function", subject.clone()),
            gate,
            subject,
            types: Types::of::<Req, Res, E>(self.shapes),
            requirements: Requirements::of(&config.caller_auth, &config.handler_auth),
            config: self.config,
        }));
        probes.add(&pool);
        let when = When::new(pool.online.subscribe(), pool.candidates.subscribe());
        let tasks = functions.0.links.tasks();
        let coordinator = tasks.spawn_owned(coordinator::run(Arc::clone(&pool)));
        waiting::for_handlers(&functions.0.discovery, id, pool.online.subscribe());
        Caller::new(pool, when, coordinator)
    }
}
