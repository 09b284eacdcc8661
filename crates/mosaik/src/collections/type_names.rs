//! Readable type descriptions that identify a collection.
//!
//! Types match by structure, not name. Keys must match exactly, but values only by kind. All
//! structs are one kind and all enums another, so that value types can evolve.

use {
    crate::primitives::{Datum, Digest, shape::Shape},
    core::any::type_name,
    mosaik_primitives::ShortFmtExt,
};

/// Describes the kind of a value type.
pub(super) fn rough<V: Datum>() -> String {
    Shape::of::<V>().map_or_else(|| type_name::<V>().to_owned(), |shape| shape.outline())
}

/// Describes a key type. Equal descriptions imply equal structure.
pub(super) fn exact<K: Datum>() -> String {
    let Some(shape) = Shape::of::<K>() else {
        return type_name::<K>().to_owned();
    };
    let outline = shape.outline();
    if shape.is_outlined() {
        return outline;
    }
    format!("{outline} #{}", Digest::hash(&shape.to_wire()).short())
}
