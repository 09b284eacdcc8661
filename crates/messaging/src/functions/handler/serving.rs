//! [`Serving`]: a type-erased local handler.

use {
    super::{
        answers::OutcomeCache, builder::HandlerConfig, keys::SharedKeys, run::Work,
        shutdown::Shutdown, timing::Timing,
    },
    crate::functions::{context::CallContext, requirements::Requirements, types::Types},
    core::sync::atomic::{AtomicUsize, Ordering},
    mosaik_peers::{
        tickets::Policy,
        util::{
            FunctionId, LogOnce,
            inspection::report::{HandlerReport, Subject},
            report,
        },
    },
    mosaik_primitives::{Unreadable, shape::Reading},
    std::sync::Arc,
};

/// A handler's call counts.
#[derive(Debug, Default)]
pub struct Stats {
    served: AtomicUsize,
    failed: AtomicUsize,
    inflight: AtomicUsize,
}

impl Stats {
    /// Returns the number of calls that succeeded.
    pub fn served(&self) -> usize {
        self.served.load(Ordering::Relaxed)
    }

    /// Returns the number of calls that returned an error, panicked or were cancelled.
    pub fn failed(&self) -> usize {
        self.failed.load(Ordering::Relaxed)
    }

    /// Returns the number of running calls.
    pub fn inflight(&self) -> usize {
        self.inflight.load(Ordering::Acquire)
    }

    pub(super) fn ended(&self, answered: bool) {
        let count = if answered { &self.served } else { &self.failed };
        count.fetch_add(1, Ordering::Relaxed);
    }
}

/// Decodes a request, and prepares it for execution without starting it.
pub(super) type Serve =
    Box<dyn Fn(&[u8], &Reading, CallContext) -> Result<Work, Unreadable> + Send + Sync>;

/// The handler state shared by its calls.
pub(in crate::functions) struct Serving {
    pub(in crate::functions) id: FunctionId,
    /// The function's id without validators.
    pub(in crate::functions) base_id: FunctionId,
    pub(in crate::functions) requirements: Requirements,
    pub(super) config: HandlerConfig,
    pub(super) policy: Policy,
    pub(super) types: Types,
    /// Callers whose type mismatch was already logged.
    pub(super) logged: LogOnce,
    pub(super) serve: Serve,
    /// Whether the function returns a stream.
    pub(super) many: bool,
    pub(super) stats: Stats,
    pub(super) subject: Subject,
    pub(super) timing: Timing,
    pub(super) answers: Arc<OutcomeCache>,
    /// Idempotency keys shared with other handlers.
    pub(super) keys: Option<Box<dyn SharedKeys>>,
    pub(in crate::functions) shutdown: Shutdown,
}

pub(super) struct CallPermit(pub(super) Arc<Serving>);

impl Serving {
    pub(in crate::functions) fn report(&self) -> HandlerReport {
        let errors = self.stats.failed() as u64;
        report!(HandlerReport {
            function: self.subject.clone(),
            calls: self.stats.served() as u64 + errors,
            errors,
            running: self.stats.inflight() as u64,
            ..self.timing.report()
        })
    }

    pub(super) fn has_capacity(&self) -> bool {
        self.stats.inflight() < self.config.max_concurrent
    }

    pub(super) fn try_acquire(self: &Arc<Self>) -> Option<CallPermit> {
        if self.shutdown.ended.is_cancelled() {
            return None;
        }
        let max = self.config.max_concurrent;
        let more = |inflight| (inflight < max).then_some(inflight + 1);
        let taken = self
            .stats
            .inflight
            .try_update(Ordering::AcqRel, Ordering::Acquire, more);
        taken.ok().map(|_| CallPermit(Arc::clone(self)))
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.0.stats.inflight.fetch_sub(1, Ordering::AcqRel);
    }
}
