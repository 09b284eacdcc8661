//! [`CallContext`]: what a handler knows of a call besides the request.

use {
    super::trace::TraceContext,
    crate::{
        peer::{PeerEntry, PeerInfo},
        primitives::UniqueId,
    },
    core::{
        fmt,
        future::Future,
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    std::sync::Arc,
    tokio::{sync::Notify, time::Instant},
    tracing::{Instrument, Span},
};

tokio::task_local! {
    /// The call that the running code answers.
    static CURRENT: Inherited;
}

/// What calls inherit that are made to answer another one.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Inherited {
    pub(super) deadline: Option<Instant>,
    pub(super) trace: Option<TraceContext>,
}

impl Inherited {
    /// That of the call that is being answered here, if one is.
    pub(super) fn here() -> Self {
        CURRENT.try_with(|call| *call).unwrap_or_default()
    }
}

/// Who calls, and how long the answer is wanted. Cheap to clone.
#[derive(Clone)]
pub struct CallContext(Arc<Inner>);

struct Inner {
    caller: PeerInfo,
    deadline: Option<Instant>,
    key: Option<UniqueId>,
    trace: Option<TraceContext>,
    is_cancelled: AtomicBool,
    cancelled: Notify,
}

impl CallContext {
    pub(super) fn new(
        caller: PeerInfo,
        deadline: Option<Instant>,
        key: Option<UniqueId>,
        trace: Option<TraceContext>,
    ) -> Self {
        Self(Arc::new(Inner {
            caller,
            deadline,
            key,
            trace,
            is_cancelled: AtomicBool::new(false),
            cancelled: Notify::new(),
        }))
    }

    /// The caller's discovery entry.
    pub fn caller(&self) -> &PeerEntry {
        &self.0.caller
    }

    /// Returns only the caller's discovery entry.
    pub fn into_caller(self) -> PeerEntry {
        self.0.caller.clone().into_entry()
    }

    /// How long the caller still waits. `None` if it sets no limit, zero if it waits no more.
    ///
    /// Calls that are made while this one is answered, in the same task, inherit the time that is
    /// left, see [`Call::independent`](super::caller::Call::independent).
    pub fn remaining(&self) -> Option<Duration> {
        let deadline = self.0.deadline?;
        Some(deadline.saturating_duration_since(Instant::now()))
    }

    /// Resolves when nobody waits for the answer any more: the caller has dropped the call or is
    /// gone, its time is over, or the handler ends.
    ///
    /// The handler's future is usually dropped at that moment. It goes on if the handler
    /// [runs to completion](super::handler::Builder::run_to_completion), or if the call has an
    /// idempotency key.
    pub fn cancelled(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        let call = self.clone();
        async move {
            // Looked out for before it is looked at.
            let cancelled = call.0.cancelled.notified();
            if !call.is_cancelled() {
                cancelled.await;
            }
        }
    }

    /// Whether nobody waits for the answer any more.
    pub fn is_cancelled(&self) -> bool {
        self.0.is_cancelled.load(Ordering::Acquire)
    }

    /// The idempotency key, if the caller gave one.
    pub fn key(&self) -> Option<&UniqueId> {
        self.0.key.as_ref()
    }

    /// Where the call stands in a trace, if the caller said so.
    pub fn trace(&self) -> Option<&TraceContext> {
        self.0.trace.as_ref()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.0.deadline
    }

    pub(super) fn cancel(&self) {
        self.0.is_cancelled.store(true, Ordering::Release);
        self.0.cancelled.notify_waiters();
    }

    /// Has the calls that `future` makes inherit from this one, and its spans say to which trace they
    /// belong.
    pub(super) async fn scope<F: Future>(&self, future: F) -> F::Output {
        let inherited = Inherited {
            deadline: self.0.deadline,
            trace: self.0.trace,
        };
        let span = match &self.0.trace {
            Some(trace) => tracing::info_span!("call", traceparent = %trace),
            None => Span::none(),
        };
        CURRENT.scope(inherited, future).instrument(span).await
    }
}

impl fmt::Debug for CallContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CallContext")
            .field("caller", &self.caller().id().fmt_short().to_string())
            .field("remaining", &self.remaining())
            .field("key", &self.key())
            .field("cancelled", &self.is_cancelled())
            .finish_non_exhaustive()
    }
}
