//! Holds wire and disk formats to the hashes in `tests/fixtures/formats.txt`. Other releases read and
//! write these formats, so a changed hash needs a new version of the format, or a fallback.

/// Adds a test that pins the shapes of these types: the names, order and types of their fields and
/// variants. `mosaik-primitives` pins how a shape is encoded.
macro_rules! shapes {
    ($name:literal: $($datum:ty),+) => {
        #[test]
        fn formats_are_pinned() {
            let shapes = [$(mosaik_primitives::shape::Shape::of::<$datum>()),+];
            $crate::util::pinned::bytes($name, shapes.map(|it| it.expect("a shape").to_wire()));
        }
    };
}
pub(crate) use shapes;

/// Pins the output of a hand-written encoder.
#[cfg(test)]
pub(crate) fn bytes(name: &str, samples: impl IntoIterator<Item = impl AsRef<[u8]>>) {
    let mut hasher = blake3::Hasher::new();
    for sample in samples {
        hasher.update(sample.as_ref());
    }
    let line = format!("{:.16} {name}", hasher.finalize().to_hex());
    let pinned = std::fs::read_to_string("tests/fixtures/formats.txt").expect("the fixture exists");
    assert!(pinned.lines().any(|it| it == line), "not pinned: {line}");
}
