//! [`CallContext`]: the metadata of a call, as its handler sees it.

use {
    super::{
        trace::{TraceContext, fitted_state},
        wire::Ask,
    },
    core::{
        future::Future,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    mosaik_peers::{
        discovery::Discovery,
        peer::{PeerEntry, PeerInfo},
        primitives::{Digest, UniqueId},
        util::impl_debug,
    },
    std::sync::Arc,
    tokio::{sync::Notify, time::Instant},
    tracing::{Instrument, Span},
};

tokio::task_local! {
    /// The call that the current task is handling.
    static CURRENT: Inherited;
}

/// The deadline and trace context that a handler passes on to the calls that it makes.
#[derive(Clone, Debug, Default)]
pub(super) struct Inherited {
    pub(super) deadline: Option<Instant>,
    pub(super) trace: Option<TraceContext>,
    /// The `tracestate`, with the id of its trace. A call in another trace does not carry it.
    pub(super) trace_state: Option<([u8; 16], Arc<str>)>,
}

impl Inherited {
    /// Returns the context of the call being handled, if any.
    pub(super) fn here() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }
}

/// The caller and deadline of a call. Cheap to clone.
#[derive(Clone)]
pub struct CallContext(Arc<Inner>);

struct Inner {
    caller: PeerInfo,
    deadline: Option<Instant>,
    key: Option<UniqueId>,
    trace: Option<TraceContext>,
    trace_state: Option<Arc<str>>,
    is_cancelled: AtomicBool,
    cancelled: Notify,
}

impl CallContext {
    pub(super) fn new(caller: PeerInfo, deadline: Option<Instant>, ask: &Ask) -> Self {
        Self(Arc::new(Inner {
            caller,
            deadline,
            key: ask.key,
            trace: ask.trace,
            trace_state: ask.trace_state.as_deref().and_then(fitted_state),
            is_cancelled: AtomicBool::new(false),
            cancelled: Notify::new(),
        }))
    }

    /// The caller's discovery entry. For a call through the HTTP API, it has only the caller's id
    /// and tickets.
    pub fn caller(&self) -> &PeerEntry {
        &self.0.caller
    }

    #[doc(hidden)]
    pub fn caller_info(&self) -> &PeerInfo {
        &self.0.caller
    }

    /// Returns the scope of the caller's idempotency keys. A node's scope is its id. A guest's is
    /// the holder of its credentials, because it may repeat a call through another gateway and with
    /// a newer token.
    #[doc(hidden)]
    pub fn key_scope(&self, discovery: &Discovery) -> Digest {
        let caller = &self.0.caller;
        if caller.is_guest() {
            Self::key_scope_of_guest(discovery, caller)
        } else {
            Digest::from_bytes(*caller.id().as_bytes())
        }
    }

    pub(super) fn key_scope_of_guest(discovery: &Discovery, guest: &PeerInfo) -> Digest {
        let holder = discovery.access().and_then(|access| access.holder(guest));
        let holder = holder.map(|(holder, _)| holder.to_string());
        Digest::hash(b"mosaik guests").derive(holder.unwrap_or_default())
    }

    /// Returns only the caller's discovery entry.
    pub fn into_caller(self) -> PeerEntry {
        self.0.caller.clone().into_entry()
    }

    /// Returns the time until the deadline: zero once it has passed, or `None` if there is none.
    ///
    /// Nested calls made from the same task inherit the deadline, unless they use
    /// [`Call::independent`](super::caller::Call::independent).
    pub fn remaining(&self) -> Option<Duration> {
        let deadline = self.0.deadline?;
        Some(deadline.saturating_duration_since(Instant::now()))
    }

    /// Resolves when the caller cancels or disconnects, the deadline passes, or the handler
    /// stops.
    ///
    /// The handler's future is usually dropped at that moment. The future keeps running if the
    /// handler [runs to completion](super::handler::Builder::run_to_completion), or if the call
    /// has an idempotency key.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub fn cancelled(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let call = self.clone();
        async move {
            // Register before checking the flag, to avoid a missed wakeup.
            let cancelled = call.0.cancelled.notified();
            if !call.is_cancelled() {
                cancelled.await;
            }
        }
    }

    /// Returns `true` if the call was cancelled.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Ordering::Acquire)
    }

    /// The idempotency key, if the caller gave one.
    pub fn key(&self) -> Option<&UniqueId> {
        self.0.key.as_ref()
    }

    /// Returns the trace context, if the caller sent one.
    pub fn trace(&self) -> Option<&TraceContext> {
        self.0.trace.as_ref()
    }

    /// Returns the W3C `tracestate` that came with the trace context. Nested calls pass it on.
    pub fn trace_state(&self) -> Option<&str> {
        self.0.trace_state.as_deref()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.deadline
    }

    pub(super) fn cancel(&self) {
        self.0.is_cancelled.store(true, Ordering::Release);
        self.0.cancelled.notify_waiters();
    }

    /// Runs `future` so that its nested calls and spans inherit this context.
    pub(super) async fn scope<F: Future>(&self, future: F) -> F::Output {
        let inherited = Inherited {
            deadline: self.0.deadline,
            trace: self.0.trace,
            trace_state: self
                .0
                .trace
                .map(|trace| trace.trace_id())
                .zip(self.0.trace_state.clone()),
        };
        let span = match &self.0.trace {
            Some(trace) => tracing::info_span!("call", traceparent = %trace),
            None => Span::none(),
        };
        CURRENT.scope(inherited, future).instrument(span).await
    }
}

impl_debug! {
    CallContext {
        caller: .caller().id().fmt_short().to_string(),
        remaining: .remaining(),
        key: .key(),
        cancelled: .is_cancelled(),
        ..
    }
}
