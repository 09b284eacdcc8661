//! Checks the examples of `docs/internals/encoding.md`.

use {
    core::fmt::Debug,
    mosaik::{Bytes, Datum, dynamic::Shape},
    serde::{Deserialize, Serialize, de::DeserializeOwned},
    std::collections::BTreeMap,
};

const PAGE: &str = include_str!("../../../docs/internals/encoding.md");
const POINT: Point = Point {
    x: 300,
    y: Some(-2),
};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Point {
    x: u16,
    y: Option<i8>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Step {
    Stop,
    Go(u8),
}

/// Has its content encoded with names, and adds no bytes.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged<T> {
    Content(T),
}

/// Returns the bytes in the page's row with this label.
fn example(label: &str) -> Vec<u8> {
    let (_, rest) = PAGE.split_once(&format!("| {label} | `")).expect(label);
    let (digits, _) = rest.split_once('`').expect(label);
    digits
        .split(' ')
        .map(|byte| u8::from_str_radix(byte, 16).unwrap())
        .collect()
}

fn check_named<T>(label: &str, value: T)
where
    T: Debug + PartialEq + Serialize + DeserializeOwned + Send + 'static,
{
    let bytes = [example("marker"), example(label)].concat();
    assert_eq!(<T as Datum>::decode(&bytes).unwrap(), value, "{label}");
    assert_eq!(Untagged::Content(value).encode().unwrap(), bytes, "{label}");
}

#[test]
fn values_are_encoded_as_specified() {
    assert_eq!(
        POINT.encode().unwrap(),
        example("compact `Point { x: 300, y: Some(-2) }`")
    );
    assert_eq!(
        Step::Go(7).encode().unwrap(),
        example("compact `Step::Go(7)`")
    );
    check_named("named `Point { x: 300, y: Some(-2) }`", POINT);
    check_named(
        "named `[Go(7), Stop, Go(8)]`",
        vec![Step::Go(7), Step::Stop, Step::Go(8)],
    );
    check_named("named `(true, 'a', 1.0_f32)`", (true, 'a', 1.0_f32));
    check_named(
        "named map from `\"a\"` to `false`",
        BTreeMap::from([("a".to_owned(), false)]),
    );
}

#[test]
fn shapes_are_encoded_as_specified() {
    for (label, shape) in [
        ("shape of `Vec<u8>`", Shape::of::<Vec<u8>>()),
        ("shape of `Point`", Shape::of::<Point>()),
        ("shape of `Step`", Shape::of::<Step>()),
    ] {
        assert_eq!(shape.unwrap().to_wire(), example(label), "{label}");
    }

    let marked = example("marked shape of a UUID");
    let uuid = Shape::from_wire(&marked).unwrap();
    assert!(uuid.has_uuids());
    assert_eq!(uuid.to_marked_wire(), marked);
    assert_eq!(uuid.to_wire(), Shape::of::<Bytes>().unwrap().to_wire());
}
