//! [`byte_of`]: detects values that serialize as a single `u8`.
//!
//! serde passes sequence elements one at a time, without their type. Detecting bytes lets the
//! encoder write them in bulk, which is much faster.

use {
    core::fmt::Display,
    serde::ser::{self, Impossible, Serialize, Serializer},
};

/// Returns the byte if `value` serializes as a `u8`, and `None` otherwise.
#[inline]
pub(super) fn byte_of<T: ?Sized + Serialize>(value: &T) -> Option<u8> {
    value.serialize(Byte).ok()
}

struct Byte;

#[derive(Debug, thiserror::Error)]
#[error("the value is not a byte")]
struct NoByte;

impl ser::Error for NoByte {
    fn custom<T: Display>(_: T) -> Self {
        Self
    }
}

type Result<T> = core::result::Result<T, NoByte>;
type Never = Impossible<u8, NoByte>;

macro_rules! no_byte {
    ($($method:ident($($of:ty),*) -> $out:ty;)*) => {$(
        fn $method(self, $(_: $of),*) -> Result<$out> {
            Err(NoByte)
        }
    )*};
}

impl Serializer for Byte {
    type Ok = u8;
    type Error = NoByte;
    type SerializeSeq = Never;
    type SerializeTuple = Never;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    fn is_human_readable(&self) -> bool {
        false
    }

    #[inline]
    fn serialize_u8(self, value: u8) -> Result<u8> {
        Ok(value)
    }

    no_byte! {
        serialize_bool(bool) -> u8;
        serialize_i8(i8) -> u8;
        serialize_i16(i16) -> u8;
        serialize_i32(i32) -> u8;
        serialize_i64(i64) -> u8;
        serialize_u16(u16) -> u8;
        serialize_u32(u32) -> u8;
        serialize_u64(u64) -> u8;
        serialize_f32(f32) -> u8;
        serialize_f64(f64) -> u8;
        serialize_char(char) -> u8;
        serialize_str(&str) -> u8;
        serialize_bytes(&[u8]) -> u8;
        serialize_none() -> u8;
        serialize_unit() -> u8;
        serialize_unit_struct(&'static str) -> u8;
        serialize_unit_variant(&'static str, u32, &'static str) -> u8;
        serialize_seq(Option<usize>) -> Never;
        serialize_tuple(usize) -> Never;
        serialize_tuple_struct(&'static str, usize) -> Never;
        serialize_tuple_variant(&'static str, u32, &'static str, usize) -> Never;
        serialize_map(Option<usize>) -> Never;
        serialize_struct(&'static str, usize) -> Never;
        serialize_struct_variant(&'static str, u32, &'static str, usize) -> Never;
    }

    fn serialize_some<T: ?Sized + Serialize>(self, _: &T) -> Result<u8> {
        Err(NoByte)
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<u8> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        _: u32,
        _: &'static str,
        _: &T,
    ) -> Result<u8> {
        Err(NoByte)
    }

    fn collect_str<T: ?Sized + Display>(self, _: &T) -> Result<u8> {
        Err(NoByte)
    }
}
