//! [`Caller`]: calls a function.

use {
    super::{Signature, identify},
    crate::{
        codec::{Data, Payload, Raw},
        exclusive::Exclusive,
        failure::{Failure, Kind, Result},
        node::Node,
        operation::{Operation, Seconds},
        runtime::Owned,
        tickets::require,
    },
    core::time::Duration,
    futures::{FutureExt, StreamExt, TryFutureExt, stream::BoxStream},
    mosaik::{
        dynamic::{Shape, Value},
        functions::{self, CallError, Preference, Shapes, caller::Builder},
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::{sync::Arc, time::Instant},
};

/// The close codes `NotAllowed`, `KeyReused`, `RequestTooLarge`, `TooManyKeys` and `NoCapacity`, which are part of
/// the wire protocol.
const NOT_ALLOWED: u64 = 11_403;
const KEY_REUSED: u64 = 11_409;
const TOO_LARGE: u64 = 11_413;
const TOO_MANY_KEYS: u64 = 11_507;
const NO_CAPACITY: u64 = 11_509;

/// A response, or with `false` the function's own error.
type Response = (bool, Data);

struct Function<D: Payload> {
    name: String,
    caller: functions::Caller<D, D, D>,
    shapes: Shapes,
    /// The handler's type of request as last seen, if requests have no hint.
    takes: Option<Mutex<Option<Arc<Shape>>>>,
}

impl<D: Payload> Function<D> {
    fn response(&self, result: core::result::Result<D, CallError<D>>) -> Result<Response> {
        match result {
            Ok(value) => Ok((true, Data(value.into_value()))),
            Err(CallError::Application(error)) => Ok((false, Data(error.into_value()))),
            Err(error) => Err(self.failure(&error)),
        }
    }

    fn failure(&self, error: &CallError<D>) -> Failure {
        let kind = match error {
            CallError::Rejected(_) if error.has_run().is_none() => return Kind::HandlerFailure
                .of(format_args!(
                    "the handler of {:?} raised an exception or panicked; its log has the details",
                    self.name
                ))
                .having_run(None),
            _ if error.is_type_mismatch() => Kind::WrongType,
            _ if error.is_ticket_mismatch() => Kind::NotAllowed,
            CallError::Rejected(close) => match close.error_code.into_inner() {
                NOT_ALLOWED => Kind::NotAllowed,
                KEY_REUSED | TOO_LARGE => Kind::InvalidValue,
                TOO_MANY_KEYS | NO_CAPACITY => Kind::Full,
                _ => Kind::Unavailable,
            },
            CallError::Timeout => Kind::Timeout,
            CallError::Unavailable | CallError::Transport(_) => Kind::Unavailable,
            CallError::Encode(_) => Kind::InvalidValue,
            CallError::Decode(_) | CallError::Application(_) => Kind::Unreadable,
            CallError::Unknown(_) => Kind::UnknownOutcome,
        };
        kind.of(format_args!("{:?}: {error}", self.name))
            .having_run(error.has_run())
    }

    /// Checks a request without a hint, whose misspelled fields the handler would ignore. Returns the time that is left.
    async fn check(&self, request: &Value, timeout: Duration) -> Result<Duration> {
        let Some(takes) = &self.takes else {
            return Ok(timeout);
        };
        let known = takes.lock().clone();
        if known.is_some_and(|shape| shape.fit(request).is_ok()) {
            return Ok(timeout);
        }
        // After a misfit too, because the handler may have been upgraded.
        let started = Instant::now();
        let shapes = Box::pin(self.caller.handler_shapes_within(timeout)).await;
        let shapes = shapes.map_err(|why| self.failure(&why).having_run(Some(false)))?;
        let shape = shapes.and_then(|it| it.request).or_else(Shape::of::<Value>);
        takes.lock().clone_from(&shape);
        shape.map_or(Ok(()), |shape| fit(&shape, request))?;
        Ok(timeout.saturating_sub(started.elapsed()))
    }

    /// Asks the handler for its types if it has refused ours, because its refusal names no field.
    async fn explain(&self, mut failure: Failure, request: &Value, is_streaming: bool) -> Failure {
        if failure.kind != Kind::WrongType {
            return failure;
        }
        let Ok(Some(theirs)) = Box::pin(self.caller.handler_shapes()).await else {
            return failure;
        };
        let name = &self.name;
        if theirs.is_streaming && !is_streaming {
            failure.message =
                format!("{name:?} answers with a stream; use `stream` instead of `call`");
        } else if let Some((takes, returns)) = theirs.request.zip(theirs.response) {
            if self.shapes.request.is_none()
                && let Err(misfit) = fit(&takes, request)
            {
                return misfit;
            }
            let [sends, reads] = [&self.shapes.request, &self.shapes.response].map(|it| {
                it.as_ref()
                    .map_or_else(|| "anything".to_owned(), ToString::to_string)
            });
            failure.message = format!(
                "{name:?} takes {takes} and returns {returns}, but this caller sends {sends} and reads {reads}"
            );
        }
        failure
    }
}

fn fit(shape: &Shape, request: &Value) -> Result<()> {
    let fitted = shape.fit(request).map(drop);
    fitted.map_err(|misfit| Failure::invalid(misfit.reason()).within(misfit.path()))
}

trait Calling: Send + Sync {
    fn call(
        self: Arc<Self>,
        node: &Node,
        request: Value,
        timeout: Seconds,
        key: Option<String>,
    ) -> Operation;
    fn stream(
        self: Arc<Self>,
        request: Value,
        timeout: Seconds,
    ) -> BoxStream<'static, Result<Response>>;
}

impl<D: Payload> Calling for Function<D> {
    fn call(
        self: Arc<Self>,
        node: &Node,
        request: Value,
        timeout: Seconds,
        key: Option<String>,
    ) -> Operation {
        node.write(async move {
            let timeout = self.check(&request, timeout.0).await?;
            let mut call = self
                .caller
                .request(D::from_value(request.clone()))
                .timeout(timeout);
            if let Some(key) = key {
                call = call.key(&*key);
            }
            match self.response(call.await) {
                Err(failure) => Err(self.explain(failure, &request, false).await),
                response => response,
            }
        })
    }

    fn stream(
        self: Arc<Self>,
        request: Value,
        timeout: Seconds,
    ) -> BoxStream<'static, Result<Response>> {
        let responses = async move {
            let timeout = self.check(&request, timeout.0).await?;
            let call = self.caller.request(D::from_value(request.clone()));
            match Box::pin(call.timeout(timeout).stream()).await {
                Ok(answers) => Ok(answers.map(move |it| self.response(it))),
                Err(error) => Err(self.explain(self.failure(&error), &request, true).await),
            }
        };
        responses.try_flatten_stream().fuse().boxed()
    }
}

#[pyclass(frozen)]
pub(crate) struct Caller {
    node: Node,
    function: Owned<Arc<dyn Calling>>,
}

#[pymethods]
impl Caller {
    #[new]
    fn new(node: &Node, signature: Signature, idempotent: bool, prefer: &str) -> Result<Self> {
        fn build<D: Payload>(
            builder: Builder<'_, D, D, D>,
            signature: &Signature,
            shapes: Option<Shapes>,
            (idempotent, preference): (bool, Preference),
        ) -> Arc<dyn Calling> {
            let builder = builder.idempotent(idempotent).prefer(preference);
            let is_untyped = shapes.as_ref().is_some_and(|it| it.request.is_none());
            Arc::new(Function {
                name: signature.name.clone(),
                caller: identify!(builder, signature).include_local(true).build(),
                shapes: shapes.unwrap_or_default(),
                takes: is_untyped.then(Mutex::default),
            })
        }
        let preference = match prefer {
            "least_loaded" => Preference::LeastLoaded,
            "nearest" => Preference::Nearest,
            other => {
                let expected = r#"expected "least_loaded" or "nearest""#;
                return Err(Failure::invalid(format_args!(
                    "invalid prefer {other:?}: {expected}"
                )));
            }
        };
        let function = node.with(|network| {
            let (functions, settings) = (network.functions(), (idempotent, preference));
            Ok(match signature.shapes()? {
                Some(shapes) => build(
                    functions.caller().with_shapes(shapes.clone()),
                    &signature,
                    Some(shapes),
                    settings,
                ),
                None => build::<Raw>(functions.caller(), &signature, None, settings),
            })
        })?;
        Ok(Self {
            node: node.clone(),
            function: Owned::new(function),
        })
    }

    fn call(&self, request: Data, timeout: Seconds, key: Option<String>) -> Operation {
        Arc::clone(&self.function).call(&self.node, request.0, timeout, key)
    }

    fn stream(&self, request: Data, timeout: Seconds) -> Result<Responses> {
        Exclusive::new(
            &self.node,
            "call",
            Arc::clone(&self.function).stream(request.0, timeout),
        )
        .map(Responses)
    }
}

#[pyclass(frozen)]
pub(crate) struct Responses(Exclusive<BoxStream<'static, Result<Response>>>);

#[pymethods]
impl Responses {
    fn next(&self) -> Operation {
        self.0
            .node
            .write(self.0.turn(|it| it.next().map(Option::transpose).boxed()))
    }
}
