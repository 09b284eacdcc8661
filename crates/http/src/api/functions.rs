//! Calls functions, with the types that their handlers tell.

use {
    crate::{
        caller::Context,
        json,
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{TIMEOUT, TRACEPARENT, TRACESTATE},
        services::Services,
    },
    core::time::Duration,
    mosaik::{
        Digest,
        discovery::PeerEntry,
        dynamic::Value,
        functions::{CallError, Caller, Preference, Shapes, TraceContext, caller::Builder},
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
    is_internal: bool,
}

impl Function {
    pub(crate) fn callable(self) -> Result<Self, Problem> {
        if self.shapes.is_streaming || self.is_internal {
            return Err(Kind::Conflict.because(
                "the HTTP API calls no function that is internal, or that answers with a stream",
            ));
        }
        Ok(self)
    }
}

/// Returns the ids of the functions that other nodes of these services serve.
pub(crate) fn offered(context: &Context, services: &Services) -> BTreeSet<Digest> {
    let catalog = context.caller.network.discovery().catalog();
    catalog
        .peers()
        .filter(|peer| services.admit(&context.caller.network, peer))
        .flat_map(PeerEntry::functions)
        .copied()
        .collect()
}

/// Returns whether any node, including this one, serves a function with this name and without ticket rules.
pub(crate) fn is_offered(context: &Context, name: &str) -> bool {
    let caller = builder(context, name.into(), &Services::Any, 0).build();
    let (id, own) = (
        caller.function_id(),
        context.caller.network.discovery().me(),
    );
    own.functions().contains(id) || offered(context, &Services::Any).contains(id)
}

/// Ticket rules are part of a function's id. The first variant has none. The others have one of the gateway's
/// validators, for callers or for both sides.
fn builder<'c>(
    context: &'c Context,
    id: Digest,
    services: &Services,
    variant: usize,
) -> Builder<'c, Value, Value, Value> {
    let network = &context.caller.network;
    let mut builder = network.functions().caller().with_function_id(id);
    for name in services.names().unwrap_or_default() {
        builder = builder.require_service(name);
    }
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

pub(crate) async fn open(
    context: &Context,
    id: Digest,
    services: &Services,
) -> Result<Function, Problem> {
    let offered = offered(context, services);
    let variants = 0..=2 * context.shared.config.validators.len();
    let mut callers =
        variants.map(|variant| (variant, builder(context, id, services, variant).build()));
    let Some((variant, asking)) = callers.find(|(_, it)| offered.contains(it.function_id())) else {
        let of = services
            .names()
            .map(|names| format!(" of the service {}", names.join(" or ")));
        return Err(Kind::NotFound.because(format_args!(
            "no running node{} serves this function, or it has a ticket rule that the gateway lacks (--validator)",
            of.unwrap_or_default()
        )));
    };
    if id.name().is_none() {
        // A grant on a prefix covers only an id whose name is known, and hashing the right name makes it known.
        let unchecked = builder(context, id, services, variant).without_grants();
        let described = unchecked.build().describe(DESCRIBE_TIMEOUT).await?;
        let _known = described.map(|(_, name)| Digest::from(&*name));
    }
    let (shapes, name) = asking.describe(DESCRIBE_TIMEOUT).await?.unwrap_or_default();
    // Without their shapes, answers and errors keep the fields that a newer handler has added.
    let mut sent = Shapes::default();
    sent.request.clone_from(&shapes.request);
    Ok(Function {
        caller: builder(context, id, services, variant)
            .with_shapes(sent)
            .build(),
        shapes,
        is_internal: name.starts_with(INTERNAL),
        name: if Digest::from(&*name) == id {
            name
        } else {
            id.to_string()
        },
    })
}

/// Reads a later version of `traceparent` by the fields of the first, as W3C Trace Context prescribes.
fn trace(header: &str) -> Option<TraceContext> {
    let (version, rest) = header.split_once('-')?;
    match u8::from_str_radix(version, 16)
        .ok()
        .filter(|_| version.len() == 2)?
    {
        0 => header.parse().ok(),
        0xff => None,
        _ => {
            let known: Vec<_> = rest.split('-').take(3).collect();
            format!("00-{}", known.join("-")).parse().ok()
        }
    }
}

pub(crate) async fn call(request: &Request) -> Result<Reply, Problem> {
    let (context, name, key) = (
        &request.context,
        &request.names[0],
        request.params.idempotency_key()?,
    );
    let services = Services::of_request(request)?;
    let mut names = services.names().unwrap_or_default();
    names.push(name);
    let opening = async {
        Ok((
            Box::pin(open(context, name.as_str().into(), &services))
                .await?
                .callable()?,
            false,
        ))
    };
    let Function { caller, shapes, .. } = &*context.handle("function", &names, opening).await?;
    if matches!(services, Services::Any) {
        context.shared.rivals.note_call(*caller.function_id(), name);
    }
    let argument = json::fitted(&request.body, shapes.request.as_slice())?;
    let mut call = caller
        .request(argument)
        .timeout(request.params.millis(&TIMEOUT).unwrap_or(DEFAULT_TIMEOUT));
    call = match key.map(|it| Digest::hash(it.as_bytes())) {
        Some(key) => call.key(key).prefer(Preference::Sticky(key)),
        None => call.prefer(Preference::LeastLoaded),
    };
    if let Some(trace) = request
        .headers
        .get(TRACEPARENT.name)
        .and_then(|it| trace(it.to_str().ok()?))
    {
        call = call.trace_with_state(trace, &request.joined_header(&TRACESTATE));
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

#[test]
fn a_later_version_of_traceparent_is_read_by_its_first_fields() {
    let fields = "0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    for (version, more, is_valid) in [
        ("00", "", true),
        ("01", "", true),
        ("cc", "-more", true),
        ("00", "-more", false),
        ("ff", "", false),
        ("1", "", false),
    ] {
        let read = trace(&format!("{version}-{fields}{more}")).map(|it| it.to_string());
        assert_eq!(
            read,
            is_valid.then(|| format!("00-{fields}")),
            "{version}{more}"
        );
    }
}
