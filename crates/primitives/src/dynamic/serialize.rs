//! Passes a [`Value`] to a serde serializer, in the form that it has in JSON.

use {
    super::{Value, json::key_text, spelling},
    serde::{Serialize, Serializer},
};

/// The name of the newtype struct around the map that stands for a variant with content.
///
/// serde takes variant names only as `&'static str`. Selections recognize a variant by this name.
#[doc(hidden)]
pub const VARIANT: &str = "$mosaik::Variant";

/// Structs are serialized as maps, and variants as in JSON, because serde needs their names at
/// compile time. Use [`Shape::encode_value`](crate::shape::Shape::encode_value) for mosaik's encoding.
impl Serialize for Value {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Unit => serializer.serialize_unit(),
            Self::Bool(value) => serializer.serialize_bool(*value),
            Self::Unsigned(value) => match u64::try_from(*value) {
                Ok(value) => serializer.serialize_u64(value),
                Err(_) => serializer.serialize_u128(*value),
            },
            Self::Signed(value) => match i64::try_from(*value) {
                Ok(value) => serializer.serialize_i64(value),
                Err(_) => serializer.serialize_i128(*value),
            },
            Self::F32(value) => serializer.serialize_f32(*value),
            Self::F64(value) => serializer.serialize_f64(*value),
            Self::Char(value) => serializer.serialize_char(*value),
            Self::Text(text) | Self::Variant(text, None) => serializer.serialize_str(text),
            Self::Bytes(bytes) => serializer.serialize_bytes(bytes),
            Self::None => serializer.serialize_none(),
            Self::Some(value) => serializer.serialize_some(value),
            Self::Seq(elements) => serializer.collect_seq(elements),
            Self::Map(entries) => {
                serializer.collect_map(entries.iter().map(|(key, value)| (key_text(key), value)))
            }
            Self::Struct(fields) => {
                serializer.collect_map(fields.iter().map(|(name, value)| (name, value)))
            }
            Self::Variant(name, Some(value)) => match spelling::of_address(name, value) {
                Some(address) => serializer.serialize_str(&address),
                None => serializer.serialize_newtype_struct(VARIANT, &Entry(name, value)),
            },
        }
    }
}

struct Entry<'v>(&'v str, &'v Value);

impl Serialize for Entry<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map([(self.0, self.1)])
    }
}
