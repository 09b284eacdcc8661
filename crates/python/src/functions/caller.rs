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
    futures::{FutureExt, StreamExt, stream::BoxStream},
    mosaik::{
        dynamic::Value,
        functions::{self, CallError, Shapes, caller::Builder},
    },
    pyo3::prelude::*,
    std::sync::Arc,
};

/// The close codes `NotAllowed`, `KeyReused`, `RequestTooLarge` and `NoCapacity`, which are part of the wire protocol.
const NOT_ALLOWED: u64 = 11_403;
const KEY_REUSED: u64 = 11_409;
const TOO_LARGE: u64 = 11_413;
const NO_CAPACITY: u64 = 11_509;

/// A response, or with `false` the function's own error.
type Response = (bool, Data);

struct Function<D: Payload> {
    name: String,
    caller: functions::Caller<D, D, D>,
    shapes: Shapes,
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
                NO_CAPACITY => Kind::Full,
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

    /// Asks the handler for its types if it has refused ours, because its refusal names no field.
    async fn explain(&self, mut failure: Failure, request: &Value) -> Failure {
        if failure.kind == Kind::WrongType
            && let Ok(Some(Shapes {
                request: Some(takes),
                response: Some(returns),
                ..
            })) = Box::pin(self.caller.handler_shapes()).await
        {
            if self.shapes.request.is_none()
                && let Err(misfit) = takes.fit(request)
            {
                return Failure::invalid(misfit.reason()).within(misfit.path());
            }
            let [sends, reads] = [&self.shapes.request, &self.shapes.response].map(|it| {
                it.as_ref()
                    .map_or_else(|| "anything".to_owned(), ToString::to_string)
            });
            failure.message = format!(
                "{:?} takes {takes} and returns {returns}, but this caller sends {sends} and reads {reads}",
                self.name
            );
        }
        failure
    }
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
            let mut call = self
                .caller
                .request(D::from_value(request.clone()))
                .timeout(timeout.0);
            if let Some(key) = key {
                call = call.key(&*key);
            }
            match self.response(call.await) {
                Err(failure) => Err(self.explain(failure, &request).await),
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
            let call = self
                .caller
                .request(D::from_value(request.clone()))
                .timeout(timeout.0);
            match Box::pin(call.stream()).await {
                Ok(answers) => answers.map(move |it| self.response(it)).boxed(),
                Err(error) => {
                    futures::stream::iter([Err(self.explain(self.failure(&error), &request).await)])
                        .boxed()
                }
            }
        };
        responses.flatten_stream().fuse().boxed()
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
    fn new(node: &Node, signature: Signature, idempotent: bool) -> Result<Self> {
        fn build<D: Payload>(
            builder: Builder<'_, D, D, D>,
            signature: &Signature,
            shapes: Shapes,
        ) -> Arc<dyn Calling> {
            Arc::new(Function {
                name: signature.name.clone(),
                caller: identify!(builder, signature).include_local(true).build(),
                shapes,
            })
        }
        let function = node.with(|network| {
            Ok(match signature.shapes()? {
                Some(shapes) => build(
                    network
                        .functions()
                        .caller()
                        .with_shapes(shapes.clone())
                        .idempotent(idempotent),
                    &signature,
                    shapes,
                ),
                None => build::<Raw>(
                    network.functions().caller().idempotent(idempotent),
                    &signature,
                    Shapes::default(),
                ),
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
