//! [`Handler`]: serves a function until dropped.

use {
    super::{
        builder::HandlerConfig,
        serving::{Serving, Stats},
    },
    crate::functions::Functions,
    core::{marker::PhantomData, time::Duration},
    mosaik_peers::{
        primitives::Datum,
        util::{FunctionId, impl_debug},
    },
    std::sync::Arc,
};

/// Answers the calls of one function.
///
/// Dropping the handler cancels its running calls and stops advertising the function. Calls that
/// have finished still deliver their answers. Use [`Handler::drain`] to let all calls finish first.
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

    /// Stops accepting calls, and waits until the running ones have finished and their callers have
    /// received the answers. The process can then exit. New calls go to other handlers.
    ///
    /// Returns the number of calls that outlasted `timeout`. Those that were still running are
    /// cancelled. The others have a caller that has not received the whole answer, and delivery to
    /// it continues until the network closes.
    ///
    /// # Cancel safety
    /// Dropping the future drops the handler, which cancels its running calls.
    ///
    /// ```
    #[doc = mosaik_peers::util::example!(two_nodes)]
    /// use mosaik::{FunctionCaller, FunctionHandler};
    ///
    /// mosaik::function!(Double = u32 -> u32, "double");
    /// let handler = Double::handler(other, |number, _| async move { Ok(2 * number) })?;
    /// assert_eq!(Double::caller(network).call(21).await?, 42);
    ///
    /// let unfinished = handler.drain(std::time::Duration::from_secs(30)).await;
    /// assert_eq!(unfinished, 0);
    /// # Ok(()) }
    /// ```
    pub async fn drain(self, timeout: Duration) -> usize {
        self.functions.withdraw(&self.serving);
        let shutdown = &self.serving.shutdown;
        // Calls that outlast the timeout are counted below.
        drop(tokio::time::timeout(timeout, shutdown.delivered()).await);
        shutdown.unanswered()
    }
}

impl_debug! {
    [Req: Datum, Res: Datum, E: Datum] Handler<Req, Res, E> {
        function_id: .function_id(),
        stats: .stats(),
        ..
    }
}

impl<Req: Datum, Res: Datum, E: Datum> Drop for Handler<Req, Res, E> {
    fn drop(&mut self) {
        self.functions.withdraw(&self.serving);
        self.serving.shutdown.end();
        self.functions.0.meter.handlers.decrement(1.0);
    }
}
