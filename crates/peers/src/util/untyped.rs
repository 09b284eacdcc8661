//! Reading stored values without their Rust type, and the warnings if a shape may be wrong.

use {
    mosaik_primitives::{
        dynamic::Value,
        shape::{Reading, Shape},
    },
    mosaik_state::collections::{Fingerprint, Schema, Schemas},
    std::sync::{Arc, Once},
};

/// Returns the shape of a dynamic value. Every value fits this shape, and its encoding has field
/// names.
pub fn anything() -> Arc<Shape> {
    Shape::of::<Value>().expect("a dynamic value has a shape")
}

/// Returns the schema of dynamic handles. It reads every type, and is never declared, so that it
/// cannot conflict with a program's.
pub fn undeclared() -> Schema {
    Schema::undeclared(anything())
}

/// Like [`Schemas::reading`], but logs a warning if `ours` is undeclared and the conversion may be
/// wrong.
pub fn reading_of(
    schemas: &Schemas,
    written_as: Fingerprint,
    ours: &Schema,
) -> Option<Result<Reading, String>> {
    if ours.is_undeclared()
        && let Some(writer) = schemas.exact(schemas.get(written_as)?).shape()
    {
        warn_if_doubtful(writer);
    }
    schemas.reading(written_as, ours)
}

/// Warns, once per process, if values are read with a shape that a release up to 0.7 may have
/// described wrongly.
pub fn warn_if_doubtful(writer: &Shape) {
    static WARNED: Once = Once::new();
    if let Some(variant) = writer.doubtful_variant() {
        WARNED.call_once(|| {
            warn!(
                "values of the variant {:?} may be shown wrongly, because mosaik 0.7 or earlier has described it like \
                 another variant; upgrade the program that writes them, with unchanged types, and let it write once",
                format!("{variant:.64}")
            );
        });
    }
}

/// Like [`warn_if_doubtful`], for the shape of keys. Key shapes are passed on as text, which does
/// not say who wrote it.
pub fn warn_of_doubtful_keys(key: &Shape) {
    static WARNED: Once = Once::new();
    if key.has_hidden_variants() {
        WARNED.call_once(|| {
            warn!(
                "the keys are described as {:.400}, which mosaik 0.7 or earlier may have got wrong. If those variants have different \
                 types, this reads and writes other keys than the program's; give the right type with --key-type",
                key.to_text()
            );
        });
    }
}
