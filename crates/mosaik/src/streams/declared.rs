//! Opens declared streams on a [`Network`].

use {
    core::marker::PhantomData,
    mosaik_messaging::streams::{StreamDef, consumer, definition::definition, producer},
    mosaik_node::Network,
    mosaik_peers::{primitives::Datum, util::StreamId},
};

/// Opens the producer of one stream. Implemented by the types that `stream!` declares.
pub trait StreamProducer {
    /// The producer's type.
    type Producer;

    /// Returns the stream's producer, creating it if this node has none.
    fn producer(network: &Network) -> Self::Producer;

    /// Returns the producer once it is online.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the handle that it has opened.
    fn online_producer(
        network: &Network,
    ) -> impl Future<Output = Self::Producer> + Send + Sync + 'static;
}

/// Opens consumers of one stream. Implemented by the types that `stream!` declares.
pub trait StreamConsumer {
    /// The consumer's type.
    type Consumer;

    /// Creates a consumer.
    fn consumer(network: &Network) -> Self::Consumer;

    /// Returns a new consumer once it is online.
    ///
    /// # Cancel safety
    /// Cancelling the call drops the handle that it has opened.
    fn online_consumer(
        network: &Network,
    ) -> impl Future<Output = Self::Consumer> + Send + Sync + 'static;
}

/// The producer type of a stream definition.
pub type ProducerOf<S> = <S as StreamProducer>::Producer;

/// The consumer type of a stream definition.
pub type ConsumerOf<S> = <S as StreamConsumer>::Consumer;

definition!(
    /// A stream of `T`, to be produced.
    ProducerDef
);
definition!(
    /// A stream of `T`, to be consumed.
    ConsumerDef
);

impl<T: Datum> ProducerDef<T> {
    /// The stream with this id. With `None`, the id is derived from the datum's type.
    pub const fn new(stream_id: Option<StreamId>) -> Self {
        Self {
            stream_id,
            datum: PhantomData,
        }
    }

    /// Returns a builder for the stream's producer.
    pub fn open<'s>(&self, network: &'s Network) -> producer::Builder<'s, T> {
        let def = self
            .stream_id
            .map_or_else(StreamDef::new, StreamDef::with_stream_id);
        network.streams().producer_of(def)
    }
}

impl<T: Datum> ConsumerDef<T> {
    /// The stream with this id. With `None`, the id is derived from the datum's type.
    pub const fn new(stream_id: Option<StreamId>) -> Self {
        Self {
            stream_id,
            datum: PhantomData,
        }
    }

    /// Returns a builder for a consumer of the stream.
    pub fn open<'s>(&self, network: &'s Network) -> consumer::Builder<'s, T> {
        let def = self
            .stream_id
            .map_or_else(StreamDef::new, StreamDef::with_stream_id);
        network.streams().consumer_of(def)
    }
}
