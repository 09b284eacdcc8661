//! [`Caller`]: the handle for calling a remote function.

use {
    super::{
        engine::{Answered, EncodedCall},
        error::CallError,
        pool::Pool,
        prefer::Preference,
        stream::Answers,
    },
    crate::functions::{
        context::Inherited,
        status::{CandidatesMap, When},
        trace::{TraceContext, fitted_state},
        types::{self, Readings},
    },
    bytes::Bytes,
    core::{future::IntoFuture, marker::PhantomData, time::Duration},
    futures::{FutureExt, future::BoxFuture},
    mosaik_peers::{
        primitives::{Datum, UniqueId},
        util::{FunctionId, PeerId, impl_debug},
    },
    std::{collections::HashMap, sync::Arc},
    tokio::{sync::watch, time::Instant},
    tokio_util::task::AbortOnDropHandle,
};

/// Caps timeouts so that deadlines cannot overflow.
pub(super) const MAX_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// Calls one function. Cheap to clone.
///
/// # Cancel safety
/// Calls are not cancel safe. Dropping one cancels it on the handler, which may already have run in
/// part or in full. Treat it like [`CallError::Unknown`].
pub struct Caller<Req: Datum, Res: Datum, E: Datum = ()> {
    pub(super) pool: Arc<Pool>,
    when: When,
    coordinator: Arc<AbortOnDropHandle<()>>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    pub(super) fn new(pool: Arc<Pool>, when: When, coordinator: AbortOnDropHandle<()>) -> Self {
        Self {
            pool,
            when,
            coordinator: Arc::new(coordinator),
            types: PhantomData,
        }
    }

    /// Returns the id used to find handlers. Requiring tickets changes this id.
    pub fn function_id(&self) -> &FunctionId {
        &self.pool.settings.id
    }

    /// Lets you wait until there are handlers.
    pub const fn when(&self) -> &When {
        &self.when
    }

    /// While there is no handler, returns how the ticket requirements of a running one differ from
    /// this caller's, if they do.
    pub fn ticket_mismatch(&self) -> Option<String> {
        self.pool.mismatch.lock().clone()
    }

    /// The settings of the caller.
    pub fn config(&self) -> &super::Config {
        &self.pool.settings.config
    }

    /// Calls the function and returns its response.
    ///
    /// Waits for a handler with spare capacity, and tries the next if one refuses. Dropping the
    /// future cancels the call.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(two_nodes)]
    /// use mosaik::{FunctionCaller, FunctionHandler};
    ///
    /// mosaik::function!(Double = u32 -> u32, "double");
    /// let handler = Double::handler(other, |number, _| async move { Ok(2 * number) })?;
    /// assert_eq!(Double::caller(network).call(21).await?, 42);
    /// # Ok(()) }
    /// ```
    pub async fn call(&self, req: Req) -> Result<Res, CallError<E>> {
        self.request(req).send().await
    }

    /// Like [`Caller::call`], with a custom timeout.
    pub async fn call_with_timeout(
        &self,
        req: Req,
        timeout: Duration,
    ) -> Result<Res, CallError<E>> {
        self.request(req).timeout(timeout).send().await
    }

    /// Like [`Caller::call`], for functions that return a
    /// [stream](crate::functions::handler::Builder::serve_stream). A unary function yields one
    /// value.
    ///
    /// Resolves when a handler accepts the call. There is no failover after that.
    pub async fn call_stream(&self, req: Req) -> Result<Answers<Res, E>, CallError<E>> {
        self.request(req).stream().await
    }

    /// Calls every currently known handler and returns their results. Refusals are not retried.
    pub async fn call_all(
        &self,
        req: Req,
    ) -> Result<HashMap<PeerId, Result<Res, CallError<E>>>, CallError<E>> {
        let encoded_call = self.request(req).encode(false)?;
        let answers = self.pool.call_all(&encoded_call).await.into_iter();
        Ok(answers
            .map(|(peer, answered)| (peer, answered.map_err(Into::into).and_then(decode_unary)))
            .collect())
    }

    /// Prepares a call with custom options. Await it, or use [`Call::stream`].
    pub fn request(&self, req: Req) -> Call<'_, Req, Res, E> {
        Call {
            caller: self,
            request: req,
            timeout: self.pool.settings.config.call_timeout,
            inherited: Inherited::here(),
            key: None,
            preference: None,
        }
    }
}

#[doc(hidden)]
impl<Req: Datum, Res: Datum, E: Datum> Caller<Req, Res, E> {
    /// Calls the handler on `peer`, without waiting for it to appear. A refusal is not retried.
    ///
    /// The library's own calls go through here. They inherit no deadline, because a handler may
    /// outlive its own.
    pub async fn call_peer(&self, peer: &PeerId, req: Req) -> Result<Res, CallError<E>> {
        let encoded_call = self.request(req).independent().encode(false)?;
        let candidate = self.pool.candidates.borrow().get(peer).cloned();
        let candidate = candidate.ok_or(CallError::Unavailable)?;
        decode_unary(self.pool.call_once(&candidate, &encoded_call).await?)
    }

    /// Like [`Caller::call_peer`], for a stream.
    pub async fn stream_peer(
        &self,
        peer: &PeerId,
        req: Req,
    ) -> Result<Answers<Res, E>, CallError<E>> {
        let call = self.request(req).independent();
        let (timeout, encoded_call) = (call.timeout, call.encode(true)?);
        let candidate = self.pool.candidates.borrow().get(peer).cloned();
        let candidate = candidate.ok_or(CallError::Unavailable)?;
        let answered = self.pool.call_once(&candidate, &encoded_call).await?;
        Ok(Answers::new(answered, timeout))
    }

    pub fn candidates(&self) -> watch::Receiver<Arc<CandidatesMap>> {
        self.pool.candidates.subscribe()
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Clone for Caller<Req, Res, E> {
    fn clone(&self) -> Self {
        Self {
            pool: Arc::clone(&self.pool),
            when: self.when.clone(),
            coordinator: Arc::clone(&self.coordinator),
            types: PhantomData,
        }
    }
}

impl_debug! {
    [Req: Datum, Res: Datum, E: Datum] Caller<Req, Res, E> {
        function_id: .function_id(),
        online: .when.is_online(),
        handlers: .pool.candidates.borrow().len(),
        ..
    }
}

/// A call that has not been made yet.
///
/// # Cancel safety
/// As for [`Caller`](Caller#cancel-safety).
#[must_use = "a call does nothing until it is awaited"]
pub struct Call<'c, Req: Datum, Res: Datum, E: Datum = ()> {
    caller: &'c Caller<Req, Res, E>,
    request: Req,
    timeout: Duration,
    inherited: Inherited,
    key: Option<UniqueId>,
    preference: Option<Preference>,
}

impl<Req: Datum, Res: Datum, E: Datum> Call<'_, Req, Res, E> {
    /// Sets the timeout, including the time to find a handler. Default: the caller's timeout.
    pub const fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets an idempotency key. If this node sends several requests with the same key, only the
    /// first is executed, and the others get its response. A different request with that key is
    /// rejected with `KeyReused`.
    ///
    /// The key's hash picks the handler, and this node remembers that handler for two minutes after
    /// each call. If it has gone or restarted, a repeat fails with [`CallError::Unknown`]. Another
    /// handler takes the repeat only if the function is idempotent, or the handlers
    /// [share their keys](crate::functions::handler::Builder::share_keys).
    ///
    /// A handler remembers a key for two minutes, and after that while it is among the latest 4,096
    /// requests and 8 MiB of responses. New keys are rejected with `TooManyKeys` while a handler's
    /// keys and responses take 256 MiB, or this node remembers 900,000 keys. A handler that answers
    /// with a stream stores no responses, and leaves the key to its function.
    pub fn key(mut self, key: impl Into<UniqueId>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the strategy for choosing a handler. Default: the caller's preference.
    pub fn prefer(mut self, preference: Preference) -> Self {
        self.preference = Some(preference);
        self
    }

    /// Sets the trace context. Default: inherited from the call being handled, if any.
    pub const fn trace(mut self, trace: TraceContext) -> Self {
        self.inherited.trace = Some(trace);
        self
    }

    /// Like [`trace`](Self::trace), with the W3C `tracestate`. The members beyond 512 bytes are
    /// left out.
    pub fn trace_with_state(mut self, trace: TraceContext, state: &str) -> Self {
        self.inherited.trace_state = fitted_state(state).map(|state| (trace.trace_id(), state));
        self.trace(trace)
    }

    /// Stops this call from inheriting the deadline of the call being handled.
    pub const fn independent(mut self) -> Self {
        self.inherited.deadline = None;
        self
    }

    /// Makes the call, and returns the answer.
    pub async fn send(self) -> Result<Res, CallError<E>> {
        let caller = self.caller;
        let encoded_call = self.encode(false)?;
        decode_unary(caller.pool.call(&encoded_call).await?)
    }

    /// Makes the call, and returns the answers as they come. See [`Caller::call_stream`].
    ///
    /// The timeout applies separately to starting the call and to each item.
    pub async fn stream(self) -> Result<Answers<Res, E>, CallError<E>> {
        let (caller, timeout) = (self.caller, self.timeout);
        let encoded_call = self.encode(true)?;
        let answered = caller.pool.call(&encoded_call).await?;
        Ok(Answers::new(answered, timeout))
    }

    fn encode(self, many: bool) -> Result<EncodedCall, CallError<E>> {
        let shape = self.caller.pool.settings.types.chosen.request.as_ref();
        let request = types::encode(&self.request, shape).map_err(CallError::Encode)?;
        let config = &self.caller.pool.settings.config;
        let latest = Instant::now() + self.timeout.min(MAX_TIMEOUT);
        let inherited = self.inherited;
        let trace_id = inherited.trace.map(|trace| trace.trace_id());
        let trace_state = inherited
            .trace_state
            .filter(|(id, _)| Some(*id) == trace_id);
        Ok(EncodedCall {
            request,
            deadline: inherited.deadline.map_or(latest, |end| end.min(latest)),
            key: self.key,
            trace: inherited.trace.map(TraceContext::next),
            trace_state: trace_state.map(|(_, state)| state),
            preference: self.preference.unwrap_or_else(|| config.preference.clone()),
            many,
            asks_shapes: false,
        })
    }
}

fn decode_unary<Res: Datum, E: Datum>(answered: Answered) -> Result<Res, CallError<E>> {
    match answered {
        Answered::One(response, readings) => decode(response, &readings),
        Answered::Many(_) => unreachable!("the call requested a single response"),
    }
}

/// Decodes a handler's answer or application error.
pub(super) fn decode<Res: Datum, E: Datum>(
    response: Result<Bytes, Bytes>,
    readings: &Readings,
) -> Result<Res, CallError<E>> {
    let decoded = match response {
        Ok(answer) => readings.answer.decode(&answer).map(Ok),
        Err(error) => readings.error.decode(&error).map(Err),
    };
    let result = decoded.map_err(|error| CallError::Decode(error.into()))?;
    result.map_err(CallError::Application)
}

impl<'c, Req: Datum, Res: Datum, E: Datum> IntoFuture for Call<'c, Req, Res, E> {
    type IntoFuture = BoxFuture<'c, Self::Output>;
    type Output = Result<Res, CallError<E>>;

    fn into_future(self) -> Self::IntoFuture {
        self.send().boxed()
    }
}

impl_debug! {
    [Req: Datum, Res: Datum, E: Datum] Call<'_, Req, Res, E> {
        caller,
        timeout,
        key,
        ..
    }
}
