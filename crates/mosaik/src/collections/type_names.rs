//! How the types of a collection are told apart, and said to people.
//!
//! What two programs call a type does not matter, but what it is made of does: programs open the same
//! collection if its keys are made of the same, and its values are of the same sort. Structs and enums
//! are of a sort each, so that those of a program's next version open the collection of this one.

use {
    crate::primitives::{Datum, Digest, shape::Shape},
    core::any::type_name,
    mosaik_primitives::ShortFmtExt,
};

/// What values of this type are, roughly.
pub(super) fn rough<V: Datum>() -> String {
    Shape::of::<V>().map_or_else(|| type_name::<V>().to_owned(), |shape| shape.outline())
}

/// What keys of this type are. Types with the same name are made of the same.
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
