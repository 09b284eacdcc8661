//! Opens declared functions on a [`Network`].

use {
    mosaik_messaging::functions::{CallContext, handler::BuilderError},
    mosaik_node::Network,
    mosaik_peers::primitives::Datum,
};

/// Opens handlers of one function. Implemented by the types that `function!` declares.
pub trait FunctionHandler {
    /// The request.
    type Req: Datum;
    /// The response.
    type Res: Datum;
    /// The function's error type.
    type Err: Datum;
    /// The handler's type.
    type Handler;

    /// Answers calls with `serve`, until the handler is dropped.
    fn handler<F, Fut>(network: &Network, serve: F) -> Result<Self::Handler, BuilderError>
    where
        F: Fn(Self::Req, CallContext) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Self::Res, Self::Err>> + Send + 'static;
}

/// Opens callers of one function. Implemented by the types that `function!` declares.
pub trait FunctionCaller {
    /// The caller's type.
    type Caller;

    /// Creates a caller.
    fn caller(network: &Network) -> Self::Caller;

    /// Returns a new caller once it is online.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the handle that it has opened.
    fn online_caller(
        network: &Network,
    ) -> impl Future<Output = Self::Caller> + Send + Sync + 'static;
}

/// The handler type of a function definition.
pub type HandlerOf<F> = <F as FunctionHandler>::Handler;
/// The caller type of a function definition.
pub type CallerOf<F> = <F as FunctionCaller>::Caller;
