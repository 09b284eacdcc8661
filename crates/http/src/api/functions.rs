//! Calls functions, with the types that their handlers tell.

use {
    crate::{
        caller::Context,
        dispatch::Reply,
        json,
        problem::{Kind, Problem},
        request::Request,
        routes::TIMEOUT,
    },
    core::time::Duration,
    mosaik::{
        Digest,
        discovery::PeerEntry,
        dynamic::Value,
        functions::{CallError, Caller, Preference, Shapes, caller::Builder},
    },
    std::collections::BTreeSet,
};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);
const DESCRIBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Begins the names of the functions through which nodes reach servers.
const INTERNAL: &str = "mosaik.";

pub(crate) struct Function {
    caller: Caller<Value, Value, Value>,
    pub(crate) shapes: Shapes,
    /// The name that the handler was given, or the id in hex.
    pub(crate) name: String,
}

/// Returns the ids of the functions that other nodes serve.
pub(crate) fn offered(context: &Context) -> BTreeSet<Digest> {
    let catalog = context.caller.network.discovery().catalog();
    catalog
        .peers()
        .flat_map(PeerEntry::functions)
        .copied()
        .collect()
}

/// Ticket rules are part of a function's id. The first variant has none. The others have one of the gateway's
/// validators, for callers or for both sides.
fn builder(context: &Context, id: Digest, variant: usize) -> Builder<'_, Value, Value, Value> {
    let builder = context
        .caller
        .network
        .functions()
        .caller()
        .with_function_id(id);
    let Some(nth) = variant.checked_sub(1) else {
        return builder;
    };
    let validator = context.shared.config.validators[nth / 2].clone();
    if nth.is_multiple_of(2) {
        builder.require_caller_ticket(validator)
    } else {
        builder.require_ticket(validator)
    }
}

pub(crate) async fn open(context: &Context, id: Digest) -> Result<Function, Problem> {
    let offered = offered(context);
    let variants = 0..=2 * context.shared.config.validators.len();
    let mut callers = variants.map(|variant| (variant, builder(context, id, variant).build()));
    let Some((variant, asking)) = callers.find(|(_, it)| offered.contains(it.function_id())) else {
        return Err(Kind::NotFound.because(
            "no running node serves this function, or it has a ticket rule that the gateway lacks (--validator)",
        ));
    };
    let (shapes, name) = asking.describe(DESCRIBE_TIMEOUT).await?.unwrap_or_default();
    if shapes.is_streaming || name.starts_with(INTERNAL) {
        return Err(Kind::Conflict.because(
            "the HTTP API calls no function that is internal, or that answers with a stream",
        ));
    }
    // Without their shapes, answers and errors keep the fields that a newer handler has added.
    let mut sent = Shapes::default();
    sent.request.clone_from(&shapes.request);
    Ok(Function {
        caller: builder(context, id, variant).with_shapes(sent).build(),
        shapes,
        name: if Digest::from(&*name) == id {
            name
        } else {
            id.to_string()
        },
    })
}

pub(crate) async fn call(request: &Request) -> Result<Reply, Problem> {
    let (context, name, key) = (
        &request.context,
        &request.names[0],
        request.params.idempotency_key()?,
    );
    let opening = async { Ok((Box::pin(open(context, name.as_str().into())).await?, false)) };
    let Function { caller, shapes, .. } = &*context.handle("function", &[name], opening).await?;
    let argument = json::fitted(&request.body, shapes.request.as_slice())?;
    let mut call = caller
        .request(argument)
        .timeout(request.params.millis(&TIMEOUT).unwrap_or(DEFAULT_TIMEOUT));
    if let Some(key) = key.map(|it| Digest::hash(it.as_bytes())) {
        call = call.key(key).prefer(Preference::Sticky(key));
    }
    if let Some(trace) = request
        .headers
        .get("traceparent")
        .and_then(|it| it.to_str().ok()?.parse().ok())
    {
        call = call.trace(trace);
    }
    match call.await {
        Ok(answer) => Ok(json::shown(answer, shapes.response.as_slice()).into()),
        Err(CallError::Application(error)) => {
            let problem = Kind::Function.because("the function has returned the value in `error`");
            Err(problem
                .after_running(Some(true))
                .with("error", json::shown(error, shapes.error.as_slice())))
        }
        Err(error) => Err(error.into()),
    }
}
