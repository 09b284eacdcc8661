//! [`Producer`]: sends the items of a stream.

use {
    crate::{
        codec::{Blob, Codec, Payload, Raw},
        failure::{Failure, Kind, Result},
        node::Node,
        operation::{Operation, should_yield},
        runtime::{self, Owned},
        settings::settings,
        tickets::{Validator, require},
    },
    futures::{FutureExt, SinkExt},
    mosaik::{
        primitives::encoding::EncodeError,
        streams::{
            self,
            producer::{Builder, Error},
        },
    },
    parking_lot::Mutex,
    pyo3::prelude::*,
};

settings! {
    struct Settings {
        name: String,
        lossless: bool,
        min_consumers: usize,
        history: usize,
        buffer: Option<usize>,
        require_ticket: Vec<Validator>,
        services: Vec<String>,
    }
}

impl Settings {
    fn build<D: Payload>(&self, builder: Builder<'_, D>) -> Result<Box<dyn Sending>> {
        let minimum = self.min_consumers;
        let mut builder = builder
            .with_stream_id(&*self.name)
            .disconnect_lagging(!self.lossless)
            .with_history(self.history)
            .online_when(move |it| it.minimum_of(minimum));
        if let Some(size) = self.buffer {
            builder = builder.with_buffer_size(size);
        }
        for name in &self.services {
            builder = builder.require_service(name);
        }
        let built = require(builder, &self.require_ticket, Builder::require_ticket).build();
        let producer = built.map_err(|_| {
            Failure::invalid(format_args!(
                "this node already has a producer of {:?}; share that one",
                self.name
            ))
        })?;
        Ok(Box::new(Mutex::new(Some(producer))))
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

/// A producer of any payload, which may have ended.
trait Sending: Send + Sync {
    fn send(&self, owner: &Producer, item: &Bound<'_, PyAny>) -> PyResult<Option<Operation>>;
    fn consumers(&self) -> usize;
    fn finish(&self, node: &Node) -> Option<Operation>;
    fn end_early(&self);
}

impl<D: Payload> Sending for Mutex<Option<streams::Producer<D>>> {
    fn send(&self, owner: &Producer, item: &Bound<'_, PyAny>) -> PyResult<Option<Operation>> {
        let mut item = D::from_object(owner.codec.get(), item)?;
        // Creating an exception runs Python code, which must wait until the lock is released.
        let sent = owner.node.enter().and_then(|_runtime| {
            let producer = self.lock();
            let producer = producer
                .as_ref()
                .ok_or_else(|| Failure::closed("producer"))?;
            if !(owner.is_async && should_yield()) {
                item = match producer.try_send(item) {
                    Ok(()) => return Ok(None),
                    Err(Error::Full(item) | Error::Offline(item)) => item,
                    Err(error) => return Err(failure(error)),
                };
            }
            let mut producer = producer.clone();
            let feeding = async move { producer.feed(item).await.map_err(failure) };
            Ok(Some(
                owner.node.read("a consumer to take the item", feeding),
            ))
        });
        Ok(sent?)
    }

    fn consumers(&self) -> usize {
        self.lock().as_ref().map_or(0, |it| it.consumers().count())
    }

    fn finish(&self, node: &Node) -> Option<Operation> {
        let producer = self.lock().take()?;
        Some(node.write(producer.finish().map(|outcome| {
            outcome.map(drop).map_err(|why| {
                Kind::Undelivered
                    .of(why)
                    .missing(why.items)
                    .having_run(None)
            })
        })))
    }

    fn end_early(&self) {
        if let Some(producer) = self.lock().take() {
            producer.end_early();
        }
    }
}

#[pyclass(frozen)]
pub(crate) struct Producer {
    node: Node,
    codec: Py<Codec>,
    is_async: bool,
    handle: Owned<Box<dyn Sending>>,
}

#[pymethods]
impl Producer {
    #[new]
    fn new(node: &Node, codec: Py<Codec>, is_async: bool, settings: Settings) -> Result<Self> {
        let handle = node.with(|network| match (network.streams(), codec.get()) {
            (streams, codec) if codec.is_raw() => settings.build(streams.producer::<Raw>()),
            (streams, codec) if codec.is_bytes() => settings.build(streams.producer::<Blob>()),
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
            handle: Owned::new(handle),
        })
    }

    /// Sends the item, or returns an operation that does.
    fn send(&self, item: &Bound<'_, PyAny>) -> PyResult<Option<Operation>> {
        self.handle.send(self, item)
    }

    fn consumers(&self) -> Result<usize> {
        let _runtime = self.node.enter()?;
        Ok(self.handle.consumers())
    }

    fn finish(&self) -> Result<Option<Operation>> {
        let _runtime = runtime::enter()?;
        Ok(self.handle.finish(&self.node))
    }

    fn end_early(&self) -> Result<()> {
        let _runtime = runtime::enter()?;
        self.handle.end_early();
        Ok(())
    }
}
