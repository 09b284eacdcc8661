//! The item types of `mosaik pub`. Programs read a [`Line`] as `String` and a [`Frame`] as `Bytes`.
//!
//! A selection (`--where`) sees a JSON item as a structured value, other UTF-8 as a string, and
//! anything else as bytes. Only the fields that the selection accesses are decoded.

use {
    bytes::{Bytes, BytesMut},
    core::{
        cell::Cell,
        fmt,
        sync::atomic::{AtomicU64, Ordering},
    },
    mosaik::{
        Datum,
        dynamic::{Shape, Unreadable, Value, ValueError},
        primitives::encoding::EncodeError,
    },
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{MapAccess, SeqAccess, Visitor},
        ser::{Error as _, SerializeMap as _, SerializeSeq as _},
    },
    serde_json::value::RawValue,
    std::{borrow::Cow, sync::Arc},
};

#[derive(Clone, Debug)]
pub(crate) struct Line {
    /// The line's bytes. Valid UTF-8 is stored without a line ending. Any other line ends with
    /// a newline, because subscribers add one only to text and print raw bytes unchanged.
    content: Bytes,
    /// Whether this line is already included in [`OPAQUE`], the count of lines that are not JSON.
    opaque: Cell<bool>,
}

static OPAQUE: AtomicU64 = AtomicU64::new(0);

/// Returns the number of non-JSON lines seen while evaluating `--where` selections.
pub(crate) fn opaque_lines() -> u64 {
    OPAQUE.load(Ordering::Relaxed)
}

impl Line {
    /// Creates a line from `content`, which excludes the line ending.
    pub(crate) fn new(content: Bytes) -> Self {
        let is_text = core::str::from_utf8(&content).is_ok();
        Self {
            content: if is_text {
                content
            } else {
                [&content, &b"\n"[..]].concat().into()
            },
            opaque: Cell::new(false),
        }
    }
}

impl Serialize for Line {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            let content = self.content.strip_suffix(b"\n").unwrap_or(&self.content);
            return inspect(content, serializer, || {
                if !self.opaque.replace(true) {
                    OPAQUE.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        match core::str::from_utf8(&self.content) {
            Ok(text) => serializer.serialize_str(text),
            Err(_) => serializer.serialize_bytes(&self.content),
        }
    }
}

impl<'de> Deserialize<'de> for Line {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let content = deserializer.deserialize_string(Content)?;
        Ok(Self {
            content,
            // Mark the line as already counted. If it is not JSON, the publisher that first sent it
            // includes it in its own count of non-JSON lines.
            opaque: Cell::new(true),
        })
    }
}

/// The item type of a publisher whose subscribers decide whether it sends text or typed values.
///
/// The producer passes a shape only if a subscriber has asked for one, and all items are then values.
#[derive(Debug)]
pub(crate) enum LineOrValue {
    Line(Line),
    Value(Value),
}

impl Datum for LineOrValue {
    type DecodeError = <Line as Datum>::DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        let mut buffer = BytesMut::new();
        self.encode_into(&mut buffer).map(|()| buffer.freeze())
    }

    fn encode_into(&self, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        match self {
            Self::Line(line) => line.encode_into(buffer),
            Self::Value(value) => value.encode_into(buffer),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError> {
        Line::decode(bytes).map(Self::Line)
    }

    fn shape() -> Option<Arc<Shape>> {
        Line::shape()
    }

    fn encode_as(&self, shape: &Shape) -> Result<Bytes, ValueError> {
        match self {
            Self::Line(line) => Value::Bytes(line.content.to_vec()).encode_as(shape),
            Self::Value(value) => value.encode_as(shape),
        }
    }

    fn decode_as(reader: &Shape, writer: &Shape, bytes: &[u8]) -> Result<Self, Unreadable> {
        Value::decode_as(reader, writer, bytes).map(Self::Value)
    }

    fn inspect<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Line(line) => line.serialize(serializer),
            Self::Value(value) => value.serialize(serializer),
        }
    }
}

/// A visitor that accepts a line as either a string or bytes.
struct Content;

impl Visitor<'_> for Content {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a line")
    }

    fn visit_str<E>(self, text: &str) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(text.as_bytes()))
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Bytes, E> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

/// A chunk of input that is sent unchanged.
#[derive(Clone, Debug, Deserialize)]
#[serde(transparent)]
pub(crate) struct Frame(pub(crate) Bytes);

impl Serialize for Frame {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            inspect(&self.0, serializer, || ())
        } else {
            self.0.serialize(serializer)
        }
    }
}

/// Serializes an item so that a `--where` filter can test it. Calls `opaque` if it is not JSON.
fn inspect<S: Serializer>(
    bytes: &[u8],
    serializer: S,
    opaque: impl FnOnce(),
) -> Result<S::Ok, S::Error> {
    if let Ok(json) = serde_json::from_slice::<&RawValue>(bytes) {
        return Json(json).serialize(serializer);
    }
    opaque();
    match core::str::from_utf8(bytes) {
        Ok(text) => serializer.serialize_str(text),
        Err(_) => serializer.serialize_bytes(bytes),
    }
}

/// Valid JSON that is parsed lazily: a nested value is parsed only if the serializer visits it.
struct Json<'j>(&'j RawValue);

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.0.get();
        let mut parser = serde_json::Deserializer::from_str(text);
        match text.as_bytes().first() {
            Some(b'{') => parser
                .deserialize_map(Level(serializer))
                .map_err(S::Error::custom)?,
            Some(b'[') => parser
                .deserialize_seq(Level(serializer))
                .map_err(S::Error::custom)?,
            Some(b'"') => Text::deserialize(&mut parser)
                .map_err(S::Error::custom)
                .and_then(|Text(text)| serializer.serialize_str(&text)),
            // Parse numbers, booleans and null as a `Value`, which does not allocate for them.
            _ => serde_json::Value::deserialize(&mut parser)
                .map_err(S::Error::custom)
                .and_then(|value| value.serialize(serializer)),
        }
    }
}

/// A visitor that forwards the members of one JSON object or array to a serializer. It returns the
/// serializer's `Result` as its value, to preserve the error type.
struct Level<S>(S);

impl<'de, S: Serializer> Visitor<'de> for Level<S> {
    type Value = Result<S::Ok, S::Error>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or array")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut map = match self.0.serialize_map(None) {
            Ok(map) => map,
            Err(error) => return Ok(Err(error)),
        };
        while let Some((Text(name), value)) = members.next_entry::<_, &RawValue>()? {
            if let Err(error) = map.serialize_entry(name.as_ref(), &Json(value)) {
                return Ok(Err(error));
            }
        }
        Ok(map.end())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let mut seq = match self.0.serialize_seq(None) {
            Ok(seq) => seq,
            Err(error) => return Ok(Err(error)),
        };
        while let Some(value) = items.next_element::<&RawValue>()? {
            if let Err(error) = seq.serialize_element(&Json(value)) {
                return Ok(Err(error));
            }
        }
        Ok(seq.end())
    }
}

/// A JSON string, copied only if it has escapes.
#[derive(Deserialize)]
#[serde(transparent)]
struct Text<'j>(#[serde(borrow)] Cow<'j, str>);

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik::{Criteria, Datum},
    };

    fn selects(selection: &str, line: &'static [u8]) -> bool {
        let criteria: Criteria = selection.parse().expect("a selection");
        let line = Bytes::from_static(line);
        let selects = criteria.matches(&Line::new(line.clone()));
        assert_eq!(criteria.matches(&Frame(line)), selects);
        selects
    }

    #[test]
    fn selections_match_fields_of_json_lines() {
        let line = br#" {"n": 4, "at": {"x": [1, {"deep": "a\u00e9"}]}, "on": true, "off": null} "#;
        for selection in [
            "n > 3 and n < 4.5",
            "at.x.0 == 1 and at.x.1.deep == 'aé'",
            "at.x has 1 and on and off == null and gone == null",
            "not (n > 4) and at != null",
        ] {
            assert!(selects(selection, line), "{selection}");
        }
        assert!(!selects("n == '4' or at.x.2 != null", line));
        assert!(selects(". >= 17", b"17"));
        assert!(selects(". has 2", b"[1, 2]"));
    }

    #[test]
    fn non_json_lines_match_as_text_or_bytes() {
        assert!(selects(". == 'plain text'", b"plain text"));
        assert!(selects(". == '{\"broken\": '", b"{\"broken\": "));
        assert!(!selects("broken != null", b"{\"broken\": "));
        assert!(selects(". == x\"ff00\"", b"\xff\x00"));
    }

    #[test]
    fn lines_encode_as_strings_and_frames_as_bytes() {
        let line = Line::new(Bytes::from_static("größe".as_bytes()));
        let encoded = line.encode().expect("encodes");
        assert_eq!(encoded, "größe".to_owned().encode().expect("encodes"));
        assert_eq!(
            Line::decode(&encoded).expect("decodes").content,
            line.content
        );
        let legacy = Line::new(Bytes::from_static(b"gr\xf6\xdfe"));
        assert_eq!(legacy.content, &b"gr\xf6\xdfe\n"[..]);
        let encoded = legacy.encode().expect("encodes");
        assert_eq!(Bytes::decode(&encoded).expect("bytes"), legacy.content);
        assert_eq!(
            Line::decode(&encoded).expect("a line").content,
            legacy.content
        );
        assert!(String::decode(&encoded).is_err());
        let frame = Frame(Bytes::from_static(b"{\"n\": 4}\n"));
        let encoded = frame.encode().expect("encodes");
        assert_eq!(encoded, frame.0.encode().expect("encodes"));
        assert_eq!(Frame::decode(&encoded).expect("decodes").0, frame.0);
    }

    #[test]
    fn non_json_lines_are_counted_as_opaque() {
        let before = opaque_lines();
        let criteria: Criteria = "n > 3".parse().expect("a selection");
        let lines = ["1;2", "{\"n\": 4}", "n: 4"].map(|line| Line::new(line.into()));
        for line in lines.iter().chain(&lines) {
            criteria.matches(line);
        }
        // The counter is global, so concurrent tests may increase it too.
        assert!(opaque_lines() >= before + 2 && lines[0].opaque.get() && !lines[1].opaque.get());
    }

    #[test]
    fn deep_json_does_not_exhaust_the_stack() {
        let depth = 200_000;
        let line = [vec![b'['; depth], vec![b']'; depth]].concat();
        let criteria: Criteria = "x == 1 or .0.0.0.0 == 1".parse().expect("a selection");
        assert!(!criteria.matches(&Line::new(line.into())));
    }
}
