//! Checks wire and disk formats against the hashes in `crates/mosaik/tests/fixtures/formats.txt`.
//!
//! Other releases read and write these formats, so a changed hash needs a new wire version, or a
//! conversion of stored bytes.

/// Adds a test that pins the shapes of these types: the names, order and types of their fields and
/// variants. `mosaik-primitives` pins how a shape is encoded.
#[macro_export]
macro_rules! shapes {
    ($name:literal: $($datum:ty),+) => {
        #[test]
        fn formats_are_pinned() {
            let shapes = [$(mosaik_primitives::shape::Shape::of::<$datum>()),+];
            $crate::util::pinned::both_shapes($name, &shapes.map(|shape| shape.expect("a shape")));
        }
    };
}
pub use shapes;

/// Pins the shapes as they are released, and also their exact forms if those differ.
#[cfg(any(test, feature = "testing"))]
pub fn both_shapes(name: &str, shapes: &[std::sync::Arc<mosaik_primitives::shape::Shape>]) {
    bytes(name, shapes.iter().map(|shape| shape.to_wire()));
    if shapes
        .iter()
        .any(|shape| shape.to_exact_wire() != shape.to_wire())
    {
        bytes(
            &format!("{name}, exactly"),
            shapes.iter().map(|shape| shape.to_text()),
        );
    }
}

/// Pins the output of a hand-written encoder.
#[cfg(any(test, feature = "testing"))]
pub fn bytes(name: &str, samples: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    let mut hasher = blake3::Hasher::new();
    for sample in samples {
        hasher.update(sample.as_ref());
    }
    let line = format!("{:.16} {name}", hasher.finalize().to_hex());
    let pinned = std::fs::read_to_string("../mosaik/tests/fixtures/formats.txt")
        .expect("the fixture exists");
    assert!(
        pinned.lines().any(|pinned_line| pinned_line == line),
        "not pinned: {line}"
    );
}
