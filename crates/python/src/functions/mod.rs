//! Calling and serving functions.

mod caller;
mod handler;

use {
    crate::{
        codec::Codec,
        failure::{Failure, Result},
        tickets::Validator,
    },
    mosaik::functions::Shapes,
    pyo3::prelude::*,
};
pub(crate) use {
    caller::{Caller, Responses},
    handler::{Handler, Request},
};

/// What callers and handlers must agree on: `_functions.Signature`.
#[derive(FromPyObject)]
struct Signature {
    name: String,
    request: Py<Codec>,
    response: Py<Codec>,
    error: Py<Codec>,
    tickets: Vec<Validator>,
    caller_tickets: Vec<Validator>,
    handler_tickets: Vec<Validator>,
    services: Vec<String>,
}

impl Signature {
    /// Returns `None` if the messages are raw bytes.
    fn shapes(&self) -> Result<Option<Shapes>> {
        let codecs = [&self.request, &self.response, &self.error].map(Py::get);
        let mut shapes = Shapes::default();
        [shapes.request, shapes.response, shapes.error] = codecs.map(Codec::shape);
        match codecs.map(Codec::is_raw) {
            [true, true, true] => Ok(None),
            [false, false, false] => Ok(Some(shapes)),
            _ => Err(Failure::invalid(
                "if one of a function's types is Raw, all of them must be",
            )),
        }
    }
}

/// Applies a signature to the builder of a caller or a handler.
macro_rules! identify {
    ($builder:expr, $signature:expr) => {{
        let builder = $builder.with_function_id(&*$signature.name);
        let builder = $signature
            .services
            .iter()
            .fold(builder, Builder::require_service);
        let builder = require(builder, &$signature.tickets, Builder::require_ticket);
        let builder = require(
            builder,
            &$signature.caller_tickets,
            Builder::require_caller_ticket,
        );
        require(
            builder,
            &$signature.handler_tickets,
            Builder::require_handler_ticket,
        )
    }};
}
use identify;
