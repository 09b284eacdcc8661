//! Executes requests, catching panics in user code.

use {
    super::serving::Serve,
    crate::functions::{
        context::CallContext,
        types::{self, Shapes},
    },
    bytes::Bytes,
    core::{any::Any, future::Future, panic::AssertUnwindSafe},
    futures::{FutureExt, Stream, StreamExt, future::BoxFuture, stream::BoxStream},
    mosaik_peers::{
        primitives::Datum,
        transport::close::{Reason, functions::HandlerFailure},
        util::logged::AlreadyLogged,
    },
    mosaik_primitives::shape::Shape,
    std::sync::Arc,
};

#[derive(Clone, Debug)]
pub enum Outcome {
    Answer(Bytes),
    Error(Bytes),
    /// The call failed without a result from the function, for example because it panicked.
    Failure(Reason),
}

impl Outcome {
    pub(super) const fn len(&self) -> usize {
        match self {
            Self::Answer(bytes) | Self::Error(bytes) => bytes.len(),
            Self::Failure(_) => 0,
        }
    }

    fn of<Res: Datum, E: Datum>(result: &Result<Res, E>, shapes: &Shapes) -> Self {
        let encoded = match result {
            Ok(answer) => encode(answer, shapes.response.as_ref()).map(Self::Answer),
            Err(error) => encode(error, shapes.error.as_ref()).map(Self::Error),
        };
        encoded.unwrap_or_else(|why| {
            warn!(why, "failed to encode a response");
            Self::Failure(HandlerFailure::REASON)
        })
    }

    fn of_panic(panic: &(dyn Any + Send)) -> Self {
        let text = panic.downcast_ref::<&str>().copied();
        let text = text.or_else(|| panic.downcast_ref::<String>().map(String::as_str));
        if !panic.is::<AlreadyLogged>() {
            error!(message = text, "a handler panicked");
        }
        Self::Failure(HandlerFailure::REASON)
    }
}

fn encode<D: Datum>(message: &D, chosen: Option<&Arc<Shape>>) -> Result<Bytes, String> {
    types::encode(message, chosen).map_err(|error| match chosen {
        Some(_) => error.to_string(),
        None => message.why_refused(),
    })
}

pub(super) enum Work {
    One(BoxFuture<'static, Outcome>),
    Many(BoxStream<'static, Outcome>),
}

/// Serves a function that returns a single response. `shapes` were chosen for it at run time.
pub(super) fn one<F, Fut, Req, Res, E>(function: F, shapes: Shapes) -> Serve
where
    F: Fn(Req, CallContext) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Res, E>> + Send + 'static,
    Req: Datum,
    Res: Datum,
    E: Datum,
{
    let function = Arc::new((function, shapes));
    Box::new(move |request, reading, context| {
        let request: Req = reading.decode(request)?;
        let function = Arc::clone(&function);
        // The application is responsible for any state that its panic leaves inconsistent.
        let work = AssertUnwindSafe(async move {
            let (function, shapes) = &*function;
            let scope = context.clone();
            let work = async move { function(request, context).await };
            Outcome::of(&scope.scope(work).await, shapes)
        });
        let caught = work
            .catch_unwind()
            .map(|done| done.unwrap_or_else(|panic| Outcome::of_panic(&*panic)));
        Ok(Work::One(caught.boxed()))
    })
}

/// Serves a streaming function. `shapes` were chosen for it at run time.
pub(super) fn many<F, S, Req, Res, E>(function: F, shapes: Shapes) -> Serve
where
    F: Fn(Req, CallContext) -> S + Send + Sync + 'static,
    S: Stream<Item = Result<Res, E>> + Send + 'static,
    Req: Datum,
    Res: Datum,
    E: Datum,
{
    let function = Arc::new((function, shapes));
    Box::new(move |request, reading, context| {
        let request: Req = reading.decode(request)?;
        let function = Arc::clone(&function);
        let answers = async move {
            let answers = (function.0)(request, context);
            answers.map(move |one| Outcome::of(&one, &function.1))
        };
        let answers = answers.flatten_stream();
        // `AssertUnwindSafe` holds because the stream is not polled again after a panic.
        let answers = AssertUnwindSafe(answers).catch_unwind();
        let answers = answers.map(|done| done.unwrap_or_else(|panic| Outcome::of_panic(&*panic)));
        Ok(Work::Many(answers.boxed()))
    })
}
