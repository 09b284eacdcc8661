//! Producers whose item type is known only at run time.

use {
    super::{builder::Builder, handle::Producer},
    crate::streams::types::Typing,
    mosaik_peers::{
        dynamic::{Shape, Value},
        primitives::Datum,
    },
    std::sync::Arc,
    tokio::sync::watch,
};

impl Builder<'_, Value> {
    /// Produces items of this shape, exactly as a producer of the Rust type would. Sending a value
    /// that does not fit fails with [`Error::Encoding`](super::Error::Encoding), and
    /// [`Shape::fit`] tells why.
    ///
    /// Without a shape, values are sent unchecked and with their field names. A consumer then ends
    /// its subscription at a value that it cannot decode.
    ///
    /// Consumers' criteria see a value as it is passed to `send`. Pass the result of [`Shape::fit`]
    /// if they compare the variants of values that come from JSON.
    pub fn with_shape(mut self, shape: impl Into<Arc<Shape>>) -> Self {
        self.typing = Typing::Given(shape.into());
        self
    }

    /// Like [`Builder::with_shape`], with the shape of the first admitted consumer that has a
    /// definite type. Wait until the producer is online, and then see [`Producer::shape`].
    ///
    /// The producer goes without a shape if an item is sent first, or if only consumers that read
    /// anything subscribe within half a second.
    pub fn with_shape_of_consumers(self) -> Self {
        self.learn_shape()
    }
}

impl<D: Datum> Builder<'_, D> {
    /// Takes the shape of the first consumer with a definite type, unless that consumer can read
    /// `D`. The type must implement `Datum::encode_as`.
    #[doc(hidden)]
    pub fn learn_shape(mut self) -> Self {
        self.typing = Typing::Learned;
        self
    }
}

impl<D: Datum> Producer<D> {
    /// Returns the shape of the items. `None` if the item type has none, or if the producer has yet
    /// to learn it from a consumer.
    pub fn shape(&self) -> Option<&Arc<Shape>> {
        self.core.offered.shape()
    }

    /// Watches the shape of the latest consumer with a definite type that was admitted, even if it
    /// cannot read this producer's items.
    pub fn consumer_shape(&self) -> watch::Receiver<Option<Arc<Shape>>> {
        self.core.offered.requested.subscribe()
    }
}
