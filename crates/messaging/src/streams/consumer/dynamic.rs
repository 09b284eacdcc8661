//! Consumers whose item type is known only at run time.

use {
    super::{builder::Builder, handle::Consumer},
    mosaik_peers::dynamic::{Shape, Value},
    std::sync::Arc,
};

impl Builder<'_, Value> {
    /// Consumes items of this shape, as a consumer of the Rust type would: producers of
    /// incompatible types are refused, and items are converted to the shape. A field with a default
    /// that the producer does not send is left out.
    ///
    /// Without a shape, the consumer reads every producer's items as they are.
    pub fn with_shape(mut self, shape: impl Into<Arc<Shape>>) -> Self {
        self.wanted.chosen = Some(shape.into());
        self
    }
}

impl Consumer<Value> {
    /// Returns the shape of the producer that answered most recently. `None` before the first one
    /// has, or if its item type has no shape.
    pub fn producer_shape(&self) -> Option<Arc<Shape>> {
        self.shared.wanted.offered.lock().clone()
    }
}
