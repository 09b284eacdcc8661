use {
    super::*,
    crate::{
        Datum, Encoded,
        codec::{EncodeError, try_serialize},
    },
    bytes::{Bytes, BytesMut},
    core::fmt::Debug,
    proptest::prelude::*,
    serde::{Deserialize, Deserializer, Serialize, Serializer},
    std::collections::{BTreeMap, HashMap},
};

/// Encodes and decodes `value`. Also returns whether the compact encoding was used.
fn sent<T: Datum>(value: &T) -> (Result<T, Unreadable>, bool) {
    let bytes = value.encode().expect("it encodes");
    (T::decode_from(None, &bytes), !bytes.starts_with(&MARKER))
}

#[track_caller]
#[allow(clippy::needless_pass_by_value, reason = "callers pass temporaries")]
fn arrives<T: Datum + Debug + PartialEq>(value: T, is_compact: bool) {
    let (back, compact) = sent(&value);
    assert_eq!(back.as_ref(), Ok(&value));
    assert_eq!(compact, is_compact, "{value:?}");
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Tagged {
    Temp { celsius: f32, at: Option<u64> },
    Door { open: bool },
    Off,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Number(f64),
    Text(String),
    Plain(Plain),
    Raw(#[serde(with = "octets")] Vec<u8>),
    Nothing,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "t", content = "c")]
enum Adjacent {
    A(u32, u32),
    B { x: Option<i8> },
    C,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Plain {
    Unit,
    New(u128),
    Pair(char, f32),
    #[allow(clippy::option_option, reason = "tests nested options")]
    Named {
        inner: Option<Option<()>>,
    },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Base {
    id: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    base: Base,
    name: String,
    #[serde(flatten)]
    rest: HashMap<String, Untagged>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Skip {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    note: Option<String>,
    a: u32,
    b: u32,
}

/// Serializes a `Vec<u8>` as a byte string instead of a sequence.
mod octets {
    use super::*;

    pub(super) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(bytes)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        Bytes::deserialize(from).map(|bytes| bytes.to_vec())
    }
}

// Guarantees: S1
#[test]
fn all_serde_representations_round_trip() {
    arrives(
        serde_json::json!({"a": [1, -2, 2.5, null, true, "x"], "b": {}}),
        false,
    );
    arrives(Some(serde_json::json!(u64::MAX)), false);
    let at = Some(300);
    arrives(Tagged::Temp { celsius: 0.1, at }, false);
    arrives(vec![Tagged::Door { open: true }, Tagged::Off], false);
    arrives(Untagged::Number(1.5), false);
    arrives(Untagged::Text("1.5".into()), false);
    arrives(Untagged::Plain(Plain::Pair('ß', f32::MIN_POSITIVE)), false);
    arrives(
        Untagged::Plain(Plain::Named {
            inner: Some(Some(())),
        }),
        false,
    );
    arrives(Untagged::Raw(vec![0, 255]), false);
    arrives(Untagged::Nothing, false);
    arrives(Adjacent::A(1, 2), false);
    arrives(Adjacent::B { x: Some(-1) }, false);
    arrives(Adjacent::C, false);
    let rest = HashMap::from([("far".to_owned(), Untagged::Text("away".into()))]);
    let (base, name) = (Base { id: 1 }, "x".to_owned());
    arrives(Flat { base, name, rest }, false);
    // Serde omits `note` when it is `None`, and the compact encoding cannot omit fields.
    for note in [None, Some("n".to_owned())] {
        let is_compact = note.is_some();
        arrives(Skip { note, a: 0, b: 7 }, is_compact);
    }
    let plain = [
        Plain::Unit,
        Plain::New(u128::MAX),
        Plain::Pair('x', f32::MAX),
        Plain::Named { inner: Some(None) },
    ];
    arrives(plain.to_vec(), true);
}

// Guarantees: S1
#[test]
fn values_that_cannot_be_decoded_fail_to_encode() {
    #[derive(Debug, Serialize, Deserialize)]
    #[serde(untagged)]
    enum Wide {
        Number(u128),
    }
    let value = Wide::Number(u128::MAX);
    assert_eq!(value.encode(), Err(EncodeError::SerdeSerCustom));
    let why = value.why_refused();
    assert!(
        why.starts_with("the type cannot read what it has written"),
        "{why}"
    );

    // A value that exceeds the decoder's nesting limit.
    let mut deep = serde_json::json!(null);
    for _ in 0..reader::MAX_DEPTH {
        deep = serde_json::Value::Array(vec![deep]);
    }
    let mut buffer = BytesMut::from(&b"before"[..]);
    assert!(deep.encode_into(&mut buffer).is_err());
    assert_eq!(buffer, "before", "an error appends nothing");
}

#[test]
fn asymmetric_serde_types_use_the_named_encoding() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Once {
        #[serde(skip_serializing, default)]
        secret: u32,
        shown: u32,
    }
    let (back, is_compact) = sent(&Once {
        secret: 1,
        shown: 2,
    });
    assert_eq!(
        back,
        Ok(Once {
            secret: 0,
            shown: 2
        })
    );
    assert!(!is_compact);

    /// Does not round-trip by variant index: the derived `Serialize` counts the skipped variant
    /// when it numbers the variants, but `Deserialize` does not.
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Gap {
        #[serde(skip)]
        #[allow(dead_code)]
        Internal,
        A(u8),
        B(u8),
    }
    arrives(Gap::A(1), false);
    arrives(Gap::B(1), false);
}

#[test]
fn bytes_that_are_read_as_text_are_compact_only_if_they_are_text() {
    let written = |bytes: &'static [u8]| {
        let (nodes, out) = ([crate::shape::Node::Text], &mut BytesMut::new());
        [
            compact::write(&Bytes::from(bytes), &nodes, out),
            compact::write(&bytes, &nodes, out),
        ]
        .map(|written| written == Ok(compact::Written::Conforming))
    };
    assert_eq!(
        [written(b"text"), written(b"\xf6")],
        [[true, false], [false, false]]
    );
}

#[test]
fn serialize_only_types_are_encoded_unchanged() {
    #[derive(Debug)]
    struct Out;

    impl Serialize for Out {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            to.serialize_str("out")
        }
    }

    impl<'de> Deserialize<'de> for Out {
        fn deserialize<D: Deserializer<'de>>(_: D) -> Result<Self, D::Error> {
            Err(serde::de::Error::custom("not to be read"))
        }
    }

    let bytes = Out.encode().unwrap();
    assert_eq!(String::decode(&bytes).unwrap(), "out");
    assert_eq!(Out::shape(), None);
}

/// Serializes as a `u8` below 200, and as a string otherwise.
#[derive(Clone, Copy)]
struct Mostly(u8);

impl Serialize for Mostly {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            0..200 => to.serialize_u8(self.0),
            other => to.serialize_str(&"x".repeat(other.into())),
        }
    }
}

#[test]
fn byte_sequences_match_postcard() {
    #[derive(Clone, Copy, Serialize)]
    struct Octet(u8);
    fn is_same<T: Serialize + 'static>(value: &T) {
        let mut bytes = BytesMut::new();
        assert_ne!(
            compact::write(value, &[], &mut bytes).unwrap(),
            compact::Written::Incomplete
        );
        assert_eq!(bytes, try_serialize(value).unwrap());
    }
    for len in [0, 1, 63, 64, 65, 127, 128, 129, 1_000] {
        let bytes: Vec<u8> = (0..len).map(|at| at as u8).collect();
        let octets: Vec<_> = bytes.iter().map(|byte| Octet(*byte)).collect();
        let mostly: Vec<_> = bytes.iter().map(|byte| Mostly(*byte)).collect();
        let options: Vec<_> = bytes.iter().map(|byte| Some(*byte)).collect();
        is_same(&bytes);
        is_same(&(7_u16, bytes, "and text"));
        is_same(&(octets, mostly, options));
    }
}

#[test]
fn values_starting_with_the_marker_round_trip() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Key([u8; 9]);
    let mut key = [7; 9];
    key[..8].copy_from_slice(&MARKER);
    arrives(Key(key), false);
    key[7] ^= 1;
    arrives(Key(key), true);
}

/// The encoding that includes field names is stored on disk, so its bytes must never change.
#[test]
fn named_encoding_is_stable() {
    let value = Skip {
        note: None,
        a: 5,
        b: 300,
    };
    let bytes = value.encode().unwrap();
    let expected = [
        &MARKER[..],
        &[14, 1, 1, b'a', 0x85, 1, 1, b'b', 5, 0xac, 2, 0],
    ];
    assert_eq!(bytes, expected.concat());
    let bytes = vec![Tagged::Off, Tagged::Off].encode().unwrap();
    let off = [14, 1, 4, b't', b'y', b'p', b'e', 10, 3, b'o', b'f', b'f', 0];
    let again = [14, 2, 10, 3, b'o', b'f', b'f', 0];
    assert_eq!(bytes[8..], [&[12][..], &off, &again, &[17]].concat());
}

type Everything = (
    (bool, i8, i16, i32, i64, i128),
    (u8, u16, u32, u64, u128),
    (char, String, Vec<u8>, Option<String>),
    (
        BTreeMap<u16, Vec<i64>>,
        [u32; 3],
        (),
        Vec<Option<(f32, f64)>>,
    ),
);

proptest! {
    #[test]
    fn compact_encoding_matches_postcard(value in any::<Everything>()) {
        let bytes = value.encode().unwrap();
        prop_assert_eq!(&bytes, &try_serialize(&value).unwrap());
        prop_assert_eq!(Everything::decode(&bytes).unwrap(), value);
    }

    #[test]
    fn values_with_names_round_trip(value in any::<Everything>()) {
        let mut bytes = BytesMut::from(&MARKER[..]);
        value.serialize(&mut named::Named::new(&mut bytes)).unwrap();
        prop_assert_eq!(&Everything::decode(&bytes).unwrap(), &value);
        // The tagged enum makes the encoder choose names.
        arrives((value, None::<Tagged>), false);
    }

    // Guarantees: N1
    #[test]
    fn decoding_arbitrary_bytes_never_panics(
        bytes in proptest::collection::vec(prop_oneof![0u8..20, any::<u8>()], 0..300),
    ) {
        let named = [&MARKER[..], &bytes].concat();
        let _ = serde_json::Value::decode(&named);
        let _ = Vec::<Untagged>::decode(&named);
        let _ = Vec::<()>::decode(&named);
        let _ = Flat::decode(&named);
        let _ = Everything::decode(&named);
        if let Ok(shape) = Shape::from_wire(&[&[1, 0][..], &bytes].concat()) {
            let _ = serde_json::Value::decode_from(Some(&shape), &bytes);
            let _ = Vec::<()>::decode_from(Some(&shape), &bytes);
        }
    }
}

#[test]
fn huge_sequence_of_zero_sized_values_is_refused() {
    let shape = Vec::<()>::shape().unwrap();
    let bytes = try_serialize(&u64::MAX).unwrap();
    assert!(Vec::<()>::decode_from(Some(&shape), &bytes).is_err());
}

// Guarantees: N1
#[test]
fn deep_nesting_is_refused_without_stack_overflow() {
    let some = [&MARKER[..], &vec![4; 100_000]].concat();
    assert!(serde_json::Value::decode(&some).is_err());
    let lists = [&MARKER[..], &vec![12; 100_000]].concat();
    assert!(Vec::<Tagged>::decode(&lists).is_err());
    assert!(serde_json::Value::decode(&lists).is_err());
}

#[test]
fn encoded_round_trips_self_describing_values() {
    let carried = Encoded(serde_json::json!({"a": 1}));
    let bytes = carried.encode().unwrap();
    assert_eq!(Encoded::decode(&bytes).unwrap(), carried);
}
