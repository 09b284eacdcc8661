//! [`Shown`]: renders an item of any stream for `mosaik sub`.
//!
//! Strings become lines, bytes are written unchanged, and any other value becomes a line of JSON.
//! The producer describes the item type, so it need not be known at compile time.

use {
    bytes::Bytes,
    core::fmt,
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{DeserializeSeed, Error, MapAccess, SeqAccess, Visitor},
    },
    std::io::{self, Write},
};

/// The nesting limit, which prevents a stack overflow.
const MAX_DEPTH: u16 = 256;
/// The limit on keys within keys. Each level doubles the backslashes in the output.
const MAX_KEY_DEPTH: u8 = 4;

/// An item rendered for output.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shown {
    kind: Kind,
    text: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A string, without a line ending.
    Text,
    /// Bytes that are written as they are.
    Bytes,
    /// JSON without a line end.
    Json,
}

impl Shown {
    /// Returns the bytes to write. With `as_json`, strings and bytes become JSON lines too.
    pub(crate) fn written(self, as_json: bool) -> Bytes {
        let mut text = match self.kind {
            Kind::Bytes if !as_json => return self.text.into(),
            Kind::Text if as_json => {
                let mut json = Vec::with_capacity(self.text.len() + 3);
                write_text(&mut json, &String::from_utf8_lossy(&self.text));
                json
            }
            Kind::Bytes => {
                let mut json = Vec::new();
                write_json(&mut json, &self.text);
                json
            }
            Kind::Text | Kind::Json => self.text,
        };
        text.push(b'\n');
        text.into()
    }
}

impl<'de> Deserialize<'de> for Shown {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut text = Vec::new();
        let kind = deserializer.deserialize_any(Writer {
            out: &mut text,
            depth: 0,
            key_depth: 0,
        })?;
        Ok(Self { kind, text })
    }
}

/// Required by `Datum`, although `sub` only deserializes.
impl Serialize for Shown {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.text)
    }
}

/// A visitor that renders JSON, except that a top-level string or byte array is copied unchanged.
struct Writer<'o> {
    out: &'o mut Vec<u8>,
    depth: u16,
    key_depth: u8,
}

impl Writer<'_> {
    /// Returns the writer for a nested value.
    fn inner<E: Error>(&mut self) -> Result<Writer<'_>, E> {
        if self.depth == MAX_DEPTH {
            return Err(E::custom(format_args!("nested more than {MAX_DEPTH} deep")));
        }
        Ok(Writer {
            out: &mut *self.out,
            depth: self.depth + 1,
            key_depth: self.key_depth,
        })
    }

    /// Returns the writer for a map's key.
    fn key<E: Error>(&mut self) -> Result<Writer<'_>, E> {
        if self.key_depth == MAX_KEY_DEPTH {
            return Err(E::custom("maps are nested too deeply within keys"));
        }
        let mut writer = self.inner()?;
        writer.key_depth += 1;
        Ok(writer)
    }
}

macro_rules! scalars {
    ($($visit:ident($scalar:ty)),*) => {$(
        fn $visit<E>(self, value: $scalar) -> Result<Kind, E> {
            write_json(self.out, &value);
            Ok(Kind::Json)
        }
    )*};
}

impl<'de> DeserializeSeed<'de> for Writer<'_> {
    type Value = Kind;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Writer<'_> {
    type Value = Kind;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    scalars! {
        visit_bool(bool), visit_f32(f32), visit_f64(f64),
        visit_i64(i64), visit_u64(u64), visit_i128(i128), visit_u128(u128)
    }

    fn visit_str<E>(self, text: &str) -> Result<Kind, E> {
        if self.depth > 0 {
            write_text(self.out, text);
            return Ok(Kind::Json);
        }
        // Reserve one more byte for the newline.
        self.out.reserve_exact(text.len() + 1);
        self.out.extend_from_slice(text.as_bytes());
        Ok(Kind::Text)
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Kind, E> {
        if self.depth > 0 {
            write_json(self.out, bytes);
            return Ok(Kind::Json);
        }
        self.out.extend_from_slice(bytes);
        Ok(Kind::Bytes)
    }

    fn visit_unit<E>(self) -> Result<Kind, E> {
        write_json(self.out, &());
        Ok(Kind::Json)
    }

    fn visit_none<E: Error>(self) -> Result<Kind, E> {
        self.visit_unit()
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<Kind, D::Error> {
        deserializer.deserialize_any(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut items: A) -> Result<Kind, A::Error> {
        self.out.push(b'[');
        let start = self.out.len();
        loop {
            let end = self.out.len();
            if end > start {
                self.out.push(b',');
            }
            if items.next_element_seed(self.inner()?)?.is_none() {
                self.out.truncate(end);
                self.out.push(b']');
                return Ok(Kind::Json);
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut members: A) -> Result<Kind, A::Error> {
        self.out.push(b'{');
        let start = self.out.len();
        loop {
            let end = self.out.len();
            if end > start {
                self.out.push(b',');
            }
            let key = self.out.len();
            if members.next_key_seed(self.key()?)?.is_none() {
                self.out.truncate(end);
                self.out.push(b'}');
                return Ok(Kind::Json);
            }
            // JSON keys must be strings, so quote keys of other types.
            if self.out[key] != b'"' {
                let other = self.out.split_off(key);
                write_text(self.out, &String::from_utf8_lossy(&other));
            }
            self.out.push(b':');
            members.next_value_seed(self.inner()?)?;
        }
    }
}

/// Writes a JSON string with all control characters escaped, so that it is safe for a terminal.
fn write_text(out: &mut Vec<u8>, text: &str) {
    let start = out.len();
    write_json(out, text);
    if text.contains(|letter: char| letter.is_control() && letter >= '\u{7f}') {
        let written = out.split_off(start);
        out.extend(escape_controls(&String::from_utf8_lossy(&written)).bytes());
    }
}

/// Prints JSON, with the DEL and C1 control characters escaped that `serde_json` leaves as they are.
/// All JSON from `serde_json` goes through here on its way to standard output.
pub(crate) fn escape_controls(json: &(impl fmt::Display + ?Sized)) -> String {
    let json = json.to_string();
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        if letter.is_control() && letter >= '\u{7f}' {
            let code = format!("\\u{:04x}", u32::from(letter));
            escaped.push_str(&code);
        } else {
            escaped.push(letter);
        }
    }
    escaped
}

/// Writes a line of JSON to standard output, with its control characters escaped.
pub(crate) fn print_json(json: &impl fmt::Display) -> io::Result<()> {
    writeln!(io::stdout(), "{}", escape_controls(json))
}

/// Writes `value` as JSON. Use only for numbers, strings and their lists, which always serialize.
fn write_json<T: Serialize + ?Sized>(out: &mut Vec<u8>, value: &T) {
    serde_json::to_writer(out, value).expect("numbers and strings always serialize");
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        serde::de::{IntoDeserializer, value},
    };

    fn shown(json: &str, as_json: bool) -> String {
        let shown: Shown = serde_json::from_str(json).expect("any value");
        String::from_utf8(shown.written(as_json).to_vec()).expect("text")
    }

    #[test]
    fn strings_print_as_lines_and_other_values_as_json() {
        assert_eq!(shown(r#""plain \"text\"""#, false), "plain \"text\"\n");
        assert_eq!(
            shown(r#""plain \"text\"""#, true),
            "\"plain \\\"text\\\"\"\n"
        );
        for json in [
            "null",
            "-12",
            "18446744073709551615",
            "21.5",
            "[]",
            "{}",
            "[1,[true,null],\"a\"]",
            r#"{"site":"Zürich","at":{"x":[1,{"deep":"\n"}]},"on":false}"#,
        ] {
            assert_eq!(shown(json, false), format!("{json}\n"));
            assert_eq!(shown(json, true), format!("{json}\n"));
        }
    }

    #[test]
    fn map_keys_are_converted_to_strings() {
        let members = [((1u8, 2u8), "pair"), ((3, 4), "other")];
        let members = members.map(|((a, b), value)| (vec![a, b], value));
        let members = value::MapDeserializer::<_, value::Error>::new(members.into_iter());
        let shown = Shown::deserialize(members).expect("a map").written(false);
        assert_eq!(shown, &b"{\"[1,2]\":\"pair\",\"[3,4]\":\"other\"}\n"[..]);
    }

    #[test]
    fn json_output_escapes_terminal_control_characters() {
        let json = serde_json::to_string(&["\u{1b}[2J \u{7f}\u{9b}2J \u{202e}é"]).expect("JSON");
        assert_eq!(
            shown(&json, false),
            "[\"\\u001b[2J \\u007f\\u009b2J \u{202e}é\"]\n"
        );
    }

    #[test]
    fn keys_within_keys_cannot_exhaust_memory() {
        use mosaik::{Datum, dynamic::Value};
        let nest = |key, _| Value::Map(vec![(key, Value::Unit)]);
        let read = |depth| Shown::decode(&(0..depth).fold(Value::Unit, nest).encode().unwrap());
        assert!(read(MAX_KEY_DEPTH).is_ok());
        assert!(read(100).is_err());
    }

    /// Sequences nested to the given depth.
    struct Deep(u16);

    impl IntoDeserializer<'_, value::Error> for Deep {
        type Deserializer = value::SeqDeserializer<std::option::IntoIter<Self>, value::Error>;

        fn into_deserializer(self) -> Self::Deserializer {
            let inner = self.0.checked_sub(1).map(Self);
            value::SeqDeserializer::new(inner.into_iter())
        }
    }

    #[test]
    fn deep_values_are_refused_and_do_not_exhaust_the_stack() {
        let read = |depth| Shown::deserialize(Deep(depth).into_deserializer());
        assert!(read(MAX_DEPTH - 1).is_ok());
        assert!(read(u16::MAX).is_err());
    }
}
