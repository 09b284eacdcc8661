//! [`Handler`]: serves a function until dropped.

use {
    super::{
        builder::HandlerConfig,
        serving::{Serving, Stats},
    },
    crate::{functions::Functions, primitives::Datum, util::FunctionId},
    core::{fmt, marker::PhantomData, time::Duration},
    std::sync::Arc,
};

/// Answers the calls of one function that other nodes make.
///
/// Dropping the handler cancels its calls and stops advertising the function. Use
/// [`Handler::drain`] to let calls finish first.
#[must_use = "dropping the handler stops it"]
pub struct Handler<Req: Datum, Res: Datum, E: Datum = ()> {
    functions: Functions,
    serving: Arc<Serving>,
    types: PhantomData<fn(Req) -> Result<Res, E>>,
}

impl<Req: Datum, Res: Datum, E: Datum> Handler<Req, Res, E> {
    pub(super) const fn new(functions: Functions, serving: Arc<Serving>) -> Self {
        Self {
            functions,
            serving,
            types: PhantomData,
        }
    }

    /// Returns the id by which callers find the handler. It also depends on the required tickets.
    pub fn function_id(&self) -> &FunctionId {
        &self.serving.id
    }

    /// The settings of the handler.
    pub fn config(&self) -> &HandlerConfig {
        &self.serving.config
    }

    /// Counts of the calls so far.
    pub fn stats(&self) -> &Stats {
        &self.serving.stats
    }

    /// Stops accepting calls and waits for the running ones. Callers fail over to other handlers.
    /// Returns the number of calls that were cancelled because they outlasted `timeout`.
    pub async fn drain(self, timeout: Duration) -> usize {
        self.functions.withdraw(&self.serving);
        let stats = &self.serving.stats;
        let ended = async {
            loop {
                let idle = self.serving.idle.notified();
                if stats.inflight() == 0 {
                    return;
                }
                idle.await;
            }
        };
        // Calls still running after the timeout are counted below.
        drop(tokio::time::timeout(timeout, ended).await);
        stats.inflight()
    }
}

impl<Req: Datum, Res: Datum, E: Datum> fmt::Debug for Handler<Req, Res, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler")
            .field("function_id", self.function_id())
            .field("stats", self.stats())
            .finish_non_exhaustive()
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Drop for Handler<Req, Res, E> {
    fn drop(&mut self) {
        self.functions.withdraw(&self.serving);
        self.serving.end();
        self.functions.0.meter.handlers.decrement(1.0);
    }
}
