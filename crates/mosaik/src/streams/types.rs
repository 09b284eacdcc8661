//! Whether a producer and a consumer mean the same: both say what their type is made of when the
//! consumer subscribes.
//!
//! Both come to the same answer from the same two shapes, so neither has to tell the other. Where a
//! type cannot be told, the two are taken to be the same, and values that cannot be read end the
//! subscription.

use {
    crate::{
        primitives::Datum,
        util::{PeerId, Told},
    },
    bytes::Bytes,
    mosaik_primitives::shape::{Mismatch, Reading, Shape},
    std::sync::Arc,
};

/// What a producer's items are made of.
pub(super) struct Offered {
    shape: Option<Arc<Shape>>,
    /// Consumers whose type is another.
    told: Told,
}

impl Offered {
    pub(super) fn new<D: Datum>() -> Self {
        Self {
            shape: Shape::of::<D>(),
            told: Told::default(),
        }
    }

    /// The shape as the consumer gets it; empty where there is none.
    pub(super) fn to_wire(&self) -> Bytes {
        self.shape
            .as_ref()
            .map(|shape| shape.to_wire())
            .unwrap_or_default()
    }

    /// What keeps a consumer that wants `wanted` from reading the items.
    pub(super) fn differs(&self, wanted: &[u8]) -> Option<Mismatch> {
        let reader = Shape::from_wire(wanted).ok()?;
        reader.reads(self.shape.as_ref()?).err()
    }

    /// Whether the program is to be told of a consumer whose type is another.
    pub(super) fn is_news(&self, consumer: PeerId) -> bool {
        self.told.is_news(consumer)
    }
}

/// What a consumer's items are made of, if that takes no more than `max` bytes.
pub(super) fn wanted<D: Datum>(max: usize) -> Bytes {
    let shape = Shape::of::<D>().map(|shape| shape.to_wire());
    shape.filter(|wire| wire.len() <= max).unwrap_or_default()
}

/// How a consumer reads the items of a producer that offers `offered`.
pub(super) fn reading<D: Datum>(offered: &[u8]) -> Result<Reading, Mismatch> {
    match (Shape::of::<D>(), Shape::from_wire(offered)) {
        (Some(reader), Ok(writer)) => reader.reads(&Arc::new(writer)),
        _ => Ok(Reading::default()),
    }
}
