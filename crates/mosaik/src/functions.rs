//! Typed remote calls with discovery, load balancing and failover.
//!
//! A node serves a function with a [`Handler`]. A [`Caller`] discovers handlers, picks one per
//! call, and tries the next if refused. Each call uses a sub-stream of the two nodes' shared link.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use mosaik::{FunctionCaller, FunctionHandler, Network};
//!
//! // From a length in metres to one in feet.
//! mosaik::function!(pub ToFeet = f64 -> f64, "convert.to-feet");
//!
//! let network = Network::new("convert").await?;
//! let _handler = ToFeet::handler(&network, |metres, _| async move { Ok(metres / 0.3048) })?;
//!
//! // In another process:
//! let network = Network::new("convert").await?;
//! let feet = ToFeet::caller(&network).call(8_849.0).await?;
//! # Ok(())
//! # }
//! ```
//!
//! # What a call promises
//!
//! A request is executed at most once, unless the function is declared
//! [idempotent](Function::IDEMPOTENT). Only idempotent requests are resent after a handler may have
//! started them; others fail with [`CallError::Unknown`] or [`CallError::Timeout`].
//! [`CallError::has_run`] tells whether a failed call was executed.
//!
//! With an [idempotency key](caller::Call::key), a handler executes a request once and replays its
//! response for as long as it remembers the key. Other handlers do not know the key.
//!
//! A caller ignores the handler on its own node, unless it is built with
//! [`include_local`](caller::Builder::include_local).

mod declared;

pub use {
    declared::{CallerOf, FunctionCaller, FunctionHandler, HandlerOf},
    mosaik_messaging::functions::{
        CallContext, CallError, Caller, Config, ConfigBuilder, ConfigBuilderError, Function,
        FunctionDef, FunctionId, Functions, Handler, InvalidTrace, Preference, Shapes,
        TraceContext,
    },
};

pub mod caller {
    //! Callers, which route requests to handlers.

    pub use mosaik_messaging::functions::caller::{
        AnswerTooLarge, Answers, Builder, Call, CallError, Caller, Config, Preference,
    };
}

pub mod handler {
    //! Handlers: they answer calls.

    pub use {
        mosaik_collections::shared_keys::ClaimedCalls,
        mosaik_messaging::functions::handler::{
            Builder, BuilderError, ClaimedCall, Handler, HandlerConfig, Stats,
        },
    };
}

pub mod status {
    //! Which handlers a caller can call, and ways to wait for them.

    pub use mosaik_messaging::functions::status::{
        CandidateInfo, CandidatesMap, HandlerConditions, When,
    };
}
