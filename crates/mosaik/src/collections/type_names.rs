//! Readable type descriptions that identify a collection.
//!
//! Types match by structure, not name. Key types must match exactly. Value types match loosely so
//! that they can evolve: any struct matches any struct, and any enum matches any enum.

use {
    crate::primitives::{Datum, Digest, shape::Shape},
    core::any::type_name,
    mosaik_primitives::ShortFmtExt,
};

/// Reports are sent every second, so they omit longer types.
const MAX_FULL_BYTES: usize = 8 << 10;

/// Returns the whole text of a shape, if its outline omits something.
pub(super) fn full(shape: &Shape) -> Option<String> {
    let text = (!shape.is_outlined()).then(|| shape.to_text())?;
    (text != shape.outline() && text.len() <= MAX_FULL_BYTES).then_some(text)
}

/// Returns a rough outline of the structure of `V`, or its type name if the structure is unknown.
pub(super) fn rough<V: Datum>() -> String {
    Shape::of::<V>().map_or_else(|| type_name::<V>().to_owned(), |shape| shape.outline())
}

/// Describes the key type `K` so precisely that types of different structure never match.
pub(super) fn exact<K: Datum>() -> String {
    Shape::of::<K>().map_or_else(|| type_name::<K>().to_owned(), |shape| exactly(&shape))
}

/// Like [`exact`], for a type that has a shape.
pub(super) fn exactly(shape: &Shape) -> String {
    let outline = shape.outline();
    if shape.is_outlined() {
        return outline;
    }
    format!("{outline} #{}", Digest::hash(&shape.to_wire()).short())
}
