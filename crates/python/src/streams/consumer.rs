//! [`Consumer`]: receives the items of a stream, and reports lost ones as errors.

use {
    crate::{
        codec::{Blob, Codec, Data, Payload, Raw},
        exclusive::Exclusive,
        failure::{Failure, Kind, Result},
        node::{Node, parse},
        operation::{Operation, should_yield},
        settings::settings,
        tickets::{Validator, require},
    },
    core::time::Duration,
    futures::{FutureExt, StreamExt, future::OptionFuture},
    mosaik::{
        Criteria, PeerId,
        iroh::endpoint::ApplicationClose,
        streams::{
            self,
            consumer::{Builder, ConsumerEvent, Events, SourceState},
        },
    },
    pyo3::prelude::*,
    tokio::time::{Instant, sleep_until},
};

/// The close codes `DifferentType`, `TooSlow` and `ProtocolViolation`, which are part of the wire protocol.
const DIFFERENT_TYPE: u64 = 10_406;
const TOO_SLOW: u64 = 10_413;
const UNDECODABLE: u64 = 400;
/// How long a producer that has cut the consumer off gets to tell the size of the gap.
const COUNT_TIMEOUT: Duration = Duration::from_secs(2);

settings! {
    struct Settings {
        name: String,
        r#where: Option<String>,
        history: u64,
        share: Option<String>,
        until_end: bool,
        require_ticket: Vec<Validator>,
        services: Vec<String>,
    }
}

impl Settings {
    fn build<D: Payload>(
        &self,
        node: &Node,
        mut builder: Builder<'_, D>,
    ) -> Result<Box<dyn Receiving>> {
        let mut criteria = match &self.r#where {
            Some(text) => parse("criteria", text)?,
            None => Criteria::default(),
        };
        if self.history > 0 {
            criteria = criteria.last(self.history);
        }
        if let Some(name) = self.share.as_deref() {
            builder = builder.share(name);
        }
        for name in &self.services {
            builder = builder.require_service(name);
        }
        let consumer = require(builder, &self.require_ticket, Builder::require_ticket)
            .with_stream_id(&*self.name)
            .with_criteria(criteria)
            .stop_at_all_gaps()
            .build();
        let receiver = Receiver {
            events: consumer.events(),
            consumer,
            until_end: self.until_end,
            has_ended: false,
            cut_off: Vec::new(),
        };
        Ok(Box::new(Exclusive::new(node, "consumer", receiver)?))
    }
}

/// A consumer of any payload.
trait Receiving: Send + Sync {
    fn try_recv<'py>(&self, py: Python<'py>, codec: &Codec) -> Option<PyResult<Bound<'py, PyAny>>>;
    fn recv(&self) -> Operation;
    fn close(&self) -> Result<()>;
}

struct Receiver<D: Payload> {
    consumer: streams::Consumer<D>,
    events: Events,
    until_end: bool,
    has_ended: bool,
    /// The producers that have not told the size of a gap yet, each with its deadline.
    cut_off: Vec<(PeerId, Instant)>,
}

impl<D: Payload> Receiver<D> {
    fn check_event(&mut self, event: ConsumerEvent) -> Result<()> {
        // While another producer works, as during an upgrade, the library's warning is enough.
        let is_alone = || {
            self.consumer
                .sources()
                .iter()
                .all(|it| it.state != SourceState::Connected)
        };
        let code = |reason: &ApplicationClose| reason.error_code.into_inner();
        match event {
            ConsumerEvent::Disconnected { producer, reason } if code(&reason) == TOO_SLOW => {
                self.cut_off
                    .push((producer, Instant::now() + COUNT_TIMEOUT));
                Ok(())
            }
            ConsumerEvent::Connected { producer } => {
                self.cut_off.retain(|it| it.0 != producer);
                Ok(())
            }
            ConsumerEvent::Refused { reason, .. }
                if code(&reason) == DIFFERENT_TYPE && is_alone() =>
            {
                Err(Kind::WrongType.of(String::from_utf8_lossy(&reason.reason)))
            }
            ConsumerEvent::Disconnected { reason, .. } if code(&reason) == UNDECODABLE => {
                Err(Kind::Unreadable
                    .of("an item does not fit this consumer's type; the log names the field"))
            }
            _ => Ok(()),
        }
    }

    async fn next(&mut self) -> Result<Option<Data>> {
        loop {
            let (consumer, until_end) = (&mut self.consumer, self.until_end);
            let item = async {
                if until_end {
                    consumer.recv_until_end().await
                } else {
                    consumer.recv().await
                }
            };
            let overdue = OptionFuture::from(self.cut_off.first().map(|it| sleep_until(it.1)));
            tokio::select! {
                biased;
                Some(event) = self.events.next() => self.check_event(event)?,
                Some(()) = overdue => {
                    self.cut_off.remove(0);
                    return Err(Kind::Gap.of("the consumer has missed items, because it was too slow"));
                }
                item = item => return item.map_or_else(|| self.end(), |it| Ok(Some(Data(it.into_value())))),
            }
        }
    }

    fn end(&mut self) -> Result<Option<Data>> {
        if let Some(gap) = self.consumer.take_gap() {
            return Err(gap
                .missed
                .into_iter()
                .fold(Kind::Gap.of(gap), Failure::missing));
        }
        if !self.until_end {
            return Err(Failure::closed("network"));
        }
        let is_torn = self
            .consumer
            .sources()
            .iter()
            .any(|it| it.torn || matches!(it.state, SourceState::Lost | SourceState::Refused));
        if !core::mem::replace(&mut self.has_ended, true) && is_torn {
            return Err(Kind::Gap.of(
                "the stream is incomplete, because a producer failed or refused this consumer",
            ));
        }
        Ok(None)
    }
}

impl<D: Payload> Receiving for Exclusive<Receiver<D>> {
    fn try_recv<'py>(&self, py: Python<'py>, codec: &Codec) -> Option<PyResult<Bound<'py, PyAny>>> {
        let item = self.try_turn(|receiver| receiver.consumer.try_recv().ok());
        Some(item?.into_object(py, codec))
    }

    fn recv(&self) -> Operation {
        self.node.read("an item", self.turn(|it| it.next().boxed()))
    }

    fn close(&self) -> Result<()> {
        Exclusive::close(self)
    }
}

#[pyclass(frozen)]
pub(crate) struct Consumer {
    codec: Py<Codec>,
    is_async: bool,
    handle: Box<dyn Receiving>,
}

#[pymethods]
impl Consumer {
    #[new]
    fn new(node: &Node, codec: Py<Codec>, is_async: bool, settings: Settings) -> Result<Self> {
        let handle = node.with(|network| match (network.streams(), codec.get()) {
            (streams, codec) if codec.is_raw() => settings.build(node, streams.consumer::<Raw>()),
            (streams, codec) if codec.is_bytes() => {
                settings.build(node, streams.consumer::<Blob>())
            }
            (streams, codec) => settings.build(
                node,
                codec
                    .shape()
                    .into_iter()
                    .fold(streams.consumer(), Builder::with_shape),
            ),
        })?;
        Ok(Self {
            codec,
            is_async,
            handle,
        })
    }

    /// Returns the next item, or `...` if that takes `recv`.
    fn try_recv(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        if !(self.is_async && should_yield())
            && let Some(item) = self.handle.try_recv(py, self.codec.get())
        {
            return Ok(item?.unbind());
        }
        Ok(py.Ellipsis())
    }

    fn recv(&self) -> Operation {
        self.handle.recv()
    }

    fn close(&self) -> Result<()> {
        self.handle.close()
    }
}
