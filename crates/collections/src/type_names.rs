//! Readable type descriptions that identify a collection.
//!
//! Types match by structure, not name. Key types must match exactly. Value types match loosely so
//! that they can evolve: any struct matches any struct, and any enum matches any enum.

use {
    mosaik_peers::primitives::{
        Datum, Digest,
        shape::{Node, Shape},
    },
    mosaik_primitives::{ShortFmtExt, stable_type_name},
};

/// The longest type text in a report. Reports are sent every second, so they omit longer ones.
const MAX_FULL_BYTES: usize = 8 << 10;

/// Returns the whole text of a shape, if its outline omits something.
fn full(shape: &Shape) -> Option<String> {
    let text = (!shape.is_outlined()).then(|| shape.to_text())?;
    (text != shape.outline() && text.len() <= MAX_FULL_BYTES).then_some(text)
}

/// Returns the texts of the key type and the value type, as far as the description omits them.
pub(super) fn reported(key: Option<&Shape>, value: Option<&Shape>) -> [String; 2] {
    // Tools encode keys by this text, so it must choose the encoding that the released shape does.
    let key = key.map(|key| {
        if key.needs_names() == key.nodes().contains(&Node::Any) {
            key
        } else {
            key.released()
        }
    });
    [key, value].map(|shape| shape.and_then(full).unwrap_or_default())
}

/// Returns the descriptions that a collection has for compatible versions of its value type, whose
/// outline is `value`. An alias, a flattened field or a validated one can make the outline of a
/// struct or enum less precise.
pub(super) fn alternatives(description: &str, value: &str) -> Vec<String> {
    const FLATTENED: &str = "map from anything to anything";
    const CHANGES: [(&str, &[&str]); 4] = [
        (FLATTENED, &[FLATTENED, "struct", "anything"]),
        ("anything", &["anything", "struct", "enum", FLATTENED]),
        ("struct", &["struct", "anything", FLATTENED]),
        ("enum", &["enum", "anything"]),
    ];
    const MAX_ALTERNATIVES: usize = 256;
    let Some((start, end)) = description.rsplit_once(value) else {
        return Vec::new();
    };
    let (mut alternatives, mut rest) = (vec![start.to_owned()], value);
    while let Some((at, word, others)) = CHANGES
        .iter()
        .filter_map(|(word, others)| Some((rest.find(word)?, word, others)))
        .min()
    {
        let before = &rest[..at];
        let longer = alternatives.iter().flat_map(|alternative| {
            others
                .iter()
                .map(move |other| format!("{alternative}{before}{other}"))
        });
        (alternatives, rest) = (
            longer.take(MAX_ALTERNATIVES).collect(),
            &rest[at + word.len()..],
        );
    }
    // The first is the description itself.
    alternatives
        .iter()
        .skip(1)
        .map(|alternative| format!("{alternative}{rest}{end}"))
        .collect()
}

/// Returns a rough outline of the structure of `V`, or its type name if the structure is unknown.
pub(super) fn rough<V: Datum>() -> String {
    Shape::of::<V>().map_or_else(
        || stable_type_name::<V>().into_owned(),
        |shape| shape.outline(),
    )
}

/// Describes the key type `K` so precisely that types of different structure never match.
pub(super) fn exact<K: Datum>() -> String {
    Shape::of::<K>().map_or_else(
        || stable_type_name::<K>().into_owned(),
        |shape| exactly(&shape),
    )
}

/// Like [`exact`], for a type that has a shape.
pub(super) fn exactly(shape: &Shape) -> String {
    let outline = shape.outline();
    if shape.is_outlined() {
        return outline;
    }
    format!("{outline} #{}", Digest::hash(&shape.to_wire()).short())
}
