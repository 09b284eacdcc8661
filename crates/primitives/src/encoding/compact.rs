//! [`Compact`]: a postcard-compatible serializer that detects values postcard cannot represent.
//!
//! Values with skipped fields or sequences of unknown length cannot be decoded by position. They
//! use the named encoding instead.

use {
    super::byte::byte_of,
    crate::{
        codec::{self, EncodeError},
        varint,
    },
    bytes::{BufMut, BytesMut},
    core::any::Any,
    serde::ser::{
        SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
        SerializeTupleStruct, SerializeTupleVariant, Serializer,
    },
    serde::{Serialize, de::DeserializeOwned},
};

type Result<T> = core::result::Result<T, EncodeError>;

const BUFFER_BYTES: usize = 64;
/// Maximum length of a `u64` encoded as a varint.
const MAX_VARINT_BYTES: usize = 10;

/// A serializer that omits field and variant names.
struct Compact<'b> {
    out: &'b mut BytesMut,
    /// Buffers output, because appending single bytes to `out` is several times slower.
    buffer: [u8; BUFFER_BYTES],
    len: usize,
    lacks_names: bool,
}

/// Appends the compact encoding of `value`. Returns `false` if the value needs the named encoding.
/// In that case, and on error, the caller must discard the appended bytes.
pub(super) fn write<T: Serialize + 'static>(value: &T, out: &mut BytesMut) -> Result<bool> {
    // Fast path for `Vec<u8>`, a common payload type.
    if let Some(bytes) = (value as &dyn Any).downcast_ref::<Vec<u8>>() {
        put_bytes(out, bytes);
        return Ok(true);
    }
    let mut compact = Compact {
        out,
        buffer: [0; BUFFER_BYTES],
        len: 0,
        lacks_names: false,
    };
    let written = value.serialize(&mut compact);
    if compact.lacks_names {
        return Ok(false);
    }
    written?;
    compact.append();
    Ok(true)
}

pub(super) fn read<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T> {
    let mut value = None::<T>;
    if let Some(value) = (&mut value as &mut dyn Any).downcast_mut::<Option<Vec<u8>>>() {
        let bytes: &[u8] = postcard::from_bytes(bytes)?;
        *value = Some(bytes.to_vec());
    }
    value.map_or_else(|| codec::deserialize(bytes), Ok)
}

impl Compact<'_> {
    fn append(&mut self) {
        self.out.extend_from_slice(&self.buffer[..self.len]);
        self.len = 0;
    }

    #[inline]
    fn push(&mut self, byte: u8) {
        if self.len == BUFFER_BYTES {
            self.append();
        }
        self.buffer[self.len] = byte;
        self.len += 1;
    }

    #[inline]
    fn varint(&mut self, value: u64) {
        if self.len > BUFFER_BYTES - MAX_VARINT_BYTES {
            self.append();
        }
        self.len += varint::encode(value, &mut self.buffer[self.len..]);
    }

    fn slice(&mut self, bytes: &[u8]) {
        let end = self.len + bytes.len();
        if let Some(target) = self.buffer.get_mut(self.len..end) {
            target.copy_from_slice(bytes);
            self.len = end;
        } else {
            self.append();
            self.out.extend_from_slice(bytes);
        }
    }

    fn refuse<T>(&mut self) -> Result<T> {
        self.lacks_names = true;
        Err(EncodeError::SerializeSeqLengthUnknown)
    }
}

pub(super) const fn zigzag(value: i64) -> u64 {
    ((value << 1) ^ (value >> 63)) as u64
}

pub(super) const fn zigzag_wide(value: i128) -> u128 {
    ((value << 1) ^ (value >> 127)) as u128
}

pub(super) fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    varint::put(out, bytes.len() as u64);
    out.put_slice(bytes);
}

impl Serializer for &mut Compact<'_> {
    type Ok = ();
    type Error = EncodeError;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_bool(self, value: bool) -> Result<()> {
        self.serialize_u8(value.into())
    }

    fn serialize_i8(self, value: i8) -> Result<()> {
        self.push(value as u8);
        Ok(())
    }

    fn serialize_i16(self, value: i16) -> Result<()> {
        self.serialize_i64(value.into())
    }

    fn serialize_i32(self, value: i32) -> Result<()> {
        self.serialize_i64(value.into())
    }

    fn serialize_i64(self, value: i64) -> Result<()> {
        self.serialize_u64(zigzag(value))
    }

    fn serialize_i128(self, value: i128) -> Result<()> {
        self.serialize_u128(zigzag_wide(value))
    }

    fn serialize_u8(self, value: u8) -> Result<()> {
        self.push(value);
        Ok(())
    }

    fn serialize_u16(self, value: u16) -> Result<()> {
        self.serialize_u64(value.into())
    }

    fn serialize_u32(self, value: u32) -> Result<()> {
        self.serialize_u64(value.into())
    }

    fn serialize_u64(self, value: u64) -> Result<()> {
        self.varint(value);
        Ok(())
    }

    fn serialize_u128(self, value: u128) -> Result<()> {
        self.append();
        varint::put_wide(self.out, value);
        Ok(())
    }

    fn serialize_f32(self, value: f32) -> Result<()> {
        self.slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Result<()> {
        self.slice(&value.to_le_bytes());
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.serialize_str(value.encode_utf8(&mut [0; 4]))
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.varint(value.len() as u64);
        self.slice(value);
        Ok(())
    }

    fn serialize_none(self) -> Result<()> {
        self.serialize_u8(0)
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<()> {
        self.push(1);
        value.serialize(self)
    }

    fn serialize_unit(self) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<()> {
        Ok(())
    }

    fn serialize_unit_variant(self, _: &'static str, index: u32, _: &'static str) -> Result<()> {
        self.serialize_u32(index)
    }

    fn serialize_newtype_struct<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<()> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: ?Sized + Serialize>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<()> {
        self.varint(index.into());
        value.serialize(self)
    }

    fn serialize_seq(self, len: Option<usize>) -> Result<Self> {
        match len {
            Some(len) => self.varint(len as u64),
            None => return self.refuse(),
        }
        Ok(self)
    }

    fn collect_seq<I>(self, items: I) -> Result<()>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let mut items = items.into_iter();
        match items.size_hint() {
            (least, Some(most)) if least == most => self.varint(least as u64),
            _ => return self.refuse(),
        }
        let mut bytes = [0; BUFFER_BYTES];
        loop {
            let mut len = 0;
            for (byte, item) in bytes.iter_mut().zip(&mut items) {
                let Some(next) = byte_of(&item) else {
                    self.slice(&bytes[..len]);
                    item.serialize(&mut *self)?;
                    return items.try_for_each(|item| item.serialize(&mut *self));
                };
                *byte = next;
                len += 1;
            }
            self.slice(&bytes[..len]);
            if len < BUFFER_BYTES {
                return Ok(());
            }
        }
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self> {
        self.varint(index.into());
        Ok(self)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Self> {
        self.serialize_seq(len)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self> {
        self.varint(index.into());
        Ok(self)
    }
}

/// Implements the sequence and tuple traits, which write elements without separators.
macro_rules! parts {
    ($($of:ident :: $part:ident),*) => {$(
        impl $of for &mut Compact<'_> {
            type Ok = ();
            type Error = EncodeError;

            fn $part<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
                value.serialize(&mut **self)
            }

            fn end(self) -> Result<()> {
                Ok(())
            }
        }
    )*};
}

parts!(
    SerializeSeq::serialize_element,
    SerializeTuple::serialize_element,
    SerializeTupleStruct::serialize_field,
    SerializeTupleVariant::serialize_field
);

/// Implements the struct traits, which omit field names and reject skipped fields.
macro_rules! fields {
    ($($of:ident),*) => {$(
        impl $of for &mut Compact<'_> {
            type Ok = ();
            type Error = EncodeError;

            fn serialize_field<T: ?Sized + Serialize>(
                &mut self,
                _: &'static str,
                value: &T,
            ) -> Result<()> {
                value.serialize(&mut **self)
            }

            fn skip_field(&mut self, _: &'static str) -> Result<()> {
                self.refuse()
            }

            fn end(self) -> Result<()> {
                Ok(())
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

impl SerializeMap for &mut Compact<'_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<()> {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<()> {
        Ok(())
    }
}
