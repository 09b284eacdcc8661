//! [`Producer`]: sends the items of a stream.

use {
    crate::{
        codec::{Codec, Payload, Raw},
        failure::{Failure, Kind, Result},
        node::Node,
        operation::{Operation, should_yield},
        runtime::{self, Owned},
        tickets::{Validator, require},
    },
    bytes::Bytes,
    futures::{FutureExt, SinkExt},
    mosaik::{
        dynamic::Value,
        primitives::encoding::EncodeError,
        streams::{
            self,
            producer::{Builder, Error},
        },
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
};

#[derive(FromPyObject)]
#[pyo3(from_item_all)]
struct Settings {
    name: String,
    lossless: bool,
    min_consumers: usize,
    history: usize,
    buffer: Option<usize>,
    require_ticket: Vec<Validator>,
}

impl Settings {
    fn build<D: Payload>(&self, builder: Builder<'_, D>) -> Result<Box<dyn Sending>> {
        let minimum = self.min_consumers;
        let builder = builder
            .with_stream_id(&*self.name)
            .disconnect_lagging(!self.lossless)
            .with_history(self.history)
            .online_when(move |it| it.minimum_of(minimum));
        let builder = self
            .buffer
            .into_iter()
            .fold(builder, Builder::with_buffer_size);
        let built = require(builder, &self.require_ticket, Builder::require_ticket).build();
        Ok(Box::new(built.map_err(|_| {
            Failure::invalid(format_args!(
                "this node already has a producer of {:?}; share that one",
                self.name
            ))
        })?))
    }
}

fn failure<D>(error: Error<D>) -> Failure {
    match error {
        Error::Encoding(_, EncodeError::SerializeBufferFull) => {
            Failure::invalid("the item exceeds the limit of 64 MiB")
        }
        Error::Encoding(_, why) => {
            Failure::invalid(format_args!("the item cannot be encoded: {why}"))
        }
        _ => Failure::closed("producer"),
    }
}

trait Sending: Send {
    fn send(&self, node: &Node, value: Value, must_wait: bool) -> Result<Option<Operation>>;
    fn consumers(&self) -> usize;
    fn finish(self: Box<Self>, node: &Node) -> Operation;
    fn end_early(self: Box<Self>);
}

impl<D: Payload> Sending for streams::Producer<D> {
    fn send(&self, node: &Node, value: Value, must_wait: bool) -> Result<Option<Operation>> {
        let mut item = D::from_value(value);
        if !must_wait {
            item = match self.try_send(item) {
                Ok(()) => return Ok(None),
                Err(Error::Full(item) | Error::Offline(item)) => item,
                Err(error) => return Err(failure(error)),
            };
        }
        let mut producer = self.clone();
        Ok(Some(node.read("a consumer to take the item", async move {
            producer.feed(item).await.map_err(failure)
        })))
    }

    fn consumers(&self) -> usize {
        self.consumers().count()
    }

    fn finish(self: Box<Self>, node: &Node) -> Operation {
        node.write((*self).finish().map(|outcome| {
            outcome.map(drop).map_err(|why| {
                Kind::Undelivered
                    .of(why)
                    .missing(why.items)
                    .having_run(None)
            })
        }))
    }

    fn end_early(self: Box<Self>) {
        (*self).end_early();
    }
}

#[pyclass(frozen)]
pub(crate) struct Producer {
    node: Node,
    codec: Py<Codec>,
    is_async: bool,
    handle: Owned<Mutex<Option<Box<dyn Sending>>>>,
}

#[pymethods]
impl Producer {
    #[new]
    fn new(node: &Node, codec: Py<Codec>, is_async: bool, settings: Settings) -> Result<Self> {
        let handle = node.with(|network| match (network.streams(), codec.get()) {
            (streams, codec) if codec.is_raw() => settings.build(streams.producer::<Raw>()),
            (streams, codec) if codec.is_bytes() => settings.build(streams.producer::<Bytes>()),
            (streams, codec) => settings.build(
                codec
                    .shape()
                    .into_iter()
                    .fold(streams.producer(), Builder::with_shape),
            ),
        })?;
        Ok(Self {
            node: node.clone(),
            codec,
            is_async,
            handle: Owned::new(Mutex::new(Some(handle))),
        })
    }

    /// Sends the item, or returns an operation that does.
    fn send(&self, item: &Bound<'_, PyAny>) -> PyResult<Option<Operation>> {
        let value = self.codec.get().value(item)?;
        Ok(self.node.enter().and_then(|_runtime| {
            self.handle
                .lock()
                .as_ref()
                .ok_or_else(|| Failure::closed("producer"))?
                .send(&self.node, value, self.is_async && should_yield())
        })?)
    }

    fn consumers(&self) -> Result<usize> {
        let _runtime = self.node.enter()?;
        Ok(self.handle.lock().as_ref().map_or(0, |it| it.consumers()))
    }

    fn finish(&self) -> Result<Option<Operation>> {
        let _runtime = runtime::enter()?;
        Ok(self.handle.lock().take().map(|it| it.finish(&self.node)))
    }

    fn end_early(&self) -> Result<()> {
        let _runtime = runtime::enter()?;
        if let Some(producer) = self.handle.lock().take() {
            producer.end_early();
        }
        Ok(())
    }
}
