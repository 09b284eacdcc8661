//! Checks that the item types of a producer and a consumer are compatible.
//!
//! In the handshake, each side sends the schema ("shape") of its item type, and both run
//! the same check. If either schema is missing, the types are assumed to match. The
//! subscription then ends if an item cannot be decoded.

use {
    crate::{
        primitives::Datum,
        util::{LogOnce, PeerId},
    },
    bytes::Bytes,
    mosaik_primitives::shape::{Mismatch, Reading, Shape},
    std::sync::Arc,
};

/// The schema of a producer's item type, against which consumers' types are checked.
pub(super) struct Offered {
    shape: Option<Arc<Shape>>,
    /// Consumers whose type mismatch was already reported.
    logged: LogOnce,
}

impl Offered {
    pub(super) fn new<D: Datum>() -> Self {
        Self {
            shape: Shape::of::<D>(),
            logged: LogOnce::default(),
        }
    }

    /// Returns the encoded schema of the item type, or empty bytes if the type has no schema.
    pub(super) fn to_wire(&self) -> Bytes {
        self.shape
            .as_ref()
            .map(|shape| shape.to_wire())
            .unwrap_or_default()
    }

    /// Returns why a consumer with the encoded schema `wanted` cannot read the items, if it cannot.
    pub(super) fn differs(&self, wanted: &[u8]) -> Option<Mismatch> {
        let reader = Shape::from_wire(wanted).ok()?;
        reader.reads(self.shape.as_ref()?).err()
    }

    /// Records that `consumer` has an incompatible type. Returns `true` if this has not been
    /// reported yet.
    pub(super) fn should_log(&self, consumer: PeerId) -> bool {
        self.logged.should_log(consumer)
    }
}

/// Returns the encoded schema of `D`, or no bytes if it has none or it exceeds `max` bytes.
pub(super) fn wanted<D: Datum>(max: usize) -> Bytes {
    let shape = Shape::of::<D>().map(|shape| shape.to_wire());
    shape.filter(|wire| wire.len() <= max).unwrap_or_default()
}

/// Returns how to decode a producer's items as `D`. `offered` is the producer's encoded schema.
pub(super) fn reading<D: Datum>(offered: &[u8]) -> Result<Reading, Mismatch> {
    match (Shape::of::<D>(), Shape::from_wire(offered)) {
        (Some(reader), Ok(writer)) => reader.reads(&Arc::new(writer)),
        _ => Ok(Reading::default()),
    }
}
