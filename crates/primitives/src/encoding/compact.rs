//! [`Compact`]: a postcard-compatible serializer that detects values postcard cannot represent.
//!
//! Values with skipped fields or sequences of unknown length cannot be decoded by position. They
//! use the named encoding instead. The serializer also follows a shape, and notices where the value departs from it.

use {
    super::byte::byte_of,
    crate::{
        codec::{self, EncodeError},
        shape::{Field, Id, Node, Number},
        varint,
    },
    bytes::{BufMut, BytesMut},
    core::{any::Any, slice},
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

/// Stands for a part that the shape does not have.
const NO_NODE: Id = Id::MAX;

/// The output of a serializer that omits field and variant names.
struct Compact<'b> {
    out: &'b mut BytesMut,
    /// Buffers output, because appending single bytes to `out` is several times slower.
    buffer: [u8; BUFFER_BYTES],
    len: usize,
    nodes: &'b [Node],
    has_departed: bool,
    lacks_names: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Written {
    /// The shape describes the bytes.
    Conforming,
    /// The value has other names, numbers of variants, or types than the shape.
    Departing,
    /// The value needs the named encoding.
    Incomplete,
}

/// Appends the compact encoding of `value`, whose shape has these `nodes`. On error, and if the
/// result is incomplete, the caller must discard the appended bytes.
pub(super) fn write<T: Serialize + 'static>(
    value: &T,
    nodes: &[Node],
    out: &mut BytesMut,
) -> Result<Written> {
    // Fast path for `Vec<u8>`, a common payload type.
    if let Some(bytes) = (value as &dyn Any).downcast_ref::<Vec<u8>>() {
        put_bytes(out, bytes);
        return Ok(Written::Conforming);
    }
    let mut compact = Compact {
        out,
        buffer: [0; BUFFER_BYTES],
        len: 0,
        nodes,
        has_departed: false,
        lacks_names: false,
    };
    let written = value.serialize(compact.part(0));
    if compact.lacks_names {
        return Ok(Written::Incomplete);
    }
    written?;
    compact.append();
    Ok(if compact.has_departed {
        Written::Departing
    } else {
        Written::Conforming
    })
}

pub(super) fn read<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T> {
    let mut value = None::<T>;
    if let Some(value) = (&mut value as &mut dyn Any).downcast_mut::<Option<Vec<u8>>>() {
        let bytes: &[u8] = postcard::from_bytes(bytes)?;
        *value = Some(bytes.to_vec());
    }
    value.map_or_else(|| codec::deserialize(bytes), Ok)
}

impl<'b> Compact<'b> {
    #[inline]
    fn node(&self, id: Id) -> &'b Node {
        self.nodes.get(usize::from(id)).unwrap_or(&Node::Any)
    }

    #[inline]
    fn part(&mut self, id: Id) -> Part<'_, 'b> {
        Part {
            node: self.node(id),
            out: self,
        }
    }

    #[inline]
    const fn expect(&mut self, conforms: bool) {
        if !conforms {
            self.depart();
        }
    }

    #[cold]
    const fn depart(&mut self) -> Id {
        self.has_departed = true;
        NO_NODE
    }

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
        match value {
            0..0x80 => self.push(value as u8),
            _ => self.long_varint(value),
        }
    }

    fn long_varint(&mut self, value: u64) {
        if self.len > BUFFER_BYTES - MAX_VARINT_BYTES {
            self.append();
        }
        self.len += varint::encode(value, &mut self.buffer[self.len..]);
    }

    #[inline]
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

    #[inline]
    fn wide(&mut self, mut value: u128) {
        // Eight bytes take 56 bits, which need no wide arithmetic.
        while value > u64::MAX.into() {
            let byte = |nth| (value as u64 >> (7 * nth)) as u8 | 0x80;
            self.slice(&core::array::from_fn::<_, 8, _>(byte));
            value >>= 56;
        }
        self.varint(value as u64);
    }

    #[inline]
    fn sized(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.slice(bytes);
    }

    /// Writes the length of a sequence or map.
    #[inline]
    fn count(&mut self, len: Option<usize>) -> Result<usize> {
        let Some(len) = len else {
            return self.refuse();
        };
        self.varint(len as u64);
        Ok(len)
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

/// The serializer for one part of a value, which should have the type `node`.
struct Part<'c, 'b> {
    out: &'c mut Compact<'b>,
    node: &'b Node,
}

impl<'c, 'b> Part<'c, 'b> {
    /// Writes a variant's index, and returns the serializer for its content.
    #[inline]
    fn variant(self, index: u32, name: &str, has_content: bool) -> Self {
        self.out.varint(index.into());
        let content = if let Node::Enum(variants) = self.node
            && let Some(variant) = variants.get(index as usize)
            && *variant.name == *name
            && variant.of.is_some() == has_content
        {
            variant.of.unwrap_or(NO_NODE)
        } else {
            self.out.depart()
        };
        self.out.part(content)
    }

    /// Returns the type of a sequence's elements. Byte strings are encoded like sequences.
    #[inline]
    fn element(&mut self) -> &'b Node {
        let id = match self.node {
            Node::Seq(of) => *of,
            Node::Bytes => return &Node::Number(Number::U8),
            _ => self.out.depart(),
        };
        self.out.node(id)
    }

    #[inline]
    fn elements(self, each: &'b [Id], others: &'b Node, left: usize) -> Elements<'c, 'b> {
        Elements {
            out: self.out,
            each: each.iter(),
            others,
            left,
        }
    }
}

macro_rules! leaves {
    ($out:ident, $value:ident; $($method:ident($type:ty) $node:pat => $write:expr;)*) => {$(
        #[inline]
        fn $method(self, $value: $type) -> Result<()> {
            let $out = self.out;
            $out.expect(matches!(self.node, $node));
            $write;
            Ok(())
        }
    )*};
}

impl<'c, 'b> Serializer for Part<'c, 'b> {
    type Ok = ();
    type Error = EncodeError;
    type SerializeSeq = Elements<'c, 'b>;
    type SerializeTuple = Elements<'c, 'b>;
    type SerializeTupleStruct = Elements<'c, 'b>;
    type SerializeTupleVariant = Elements<'c, 'b>;
    type SerializeMap = Entries<'c, 'b>;
    type SerializeStruct = Fields<'c, 'b>;
    type SerializeStructVariant = Fields<'c, 'b>;

    #[inline]
    fn is_human_readable(&self) -> bool {
        false
    }

    leaves! { out, value;
        serialize_bool(bool) Node::Bool => out.push(value.into());
        serialize_i8(i8) Node::Number(Number::I8) => out.push(value as u8);
        serialize_i16(i16) Node::Number(Number::I16) => out.varint(zigzag(value.into()));
        serialize_i32(i32) Node::Number(Number::I32) => out.varint(zigzag(value.into()));
        serialize_i64(i64) Node::Number(Number::I64) => out.varint(zigzag(value));
        serialize_i128(i128) Node::Number(Number::I128) => out.wide(zigzag_wide(value));
        serialize_u8(u8) Node::Number(Number::U8) => out.push(value);
        serialize_u16(u16) Node::Number(Number::U16) => out.varint(value.into());
        serialize_u32(u32) Node::Number(Number::U32) => out.varint(value.into());
        serialize_u64(u64) Node::Number(Number::U64) => out.varint(value);
        serialize_u128(u128) Node::Number(Number::U128) => out.wide(value);
        serialize_f32(f32) Node::Number(Number::F32) => out.slice(&value.to_le_bytes());
        serialize_f64(f64) Node::Number(Number::F64) => out.slice(&value.to_le_bytes());
        serialize_char(char) Node::Char | Node::Text => out.sized(value.encode_utf8(&mut [0; 4]).as_bytes());
        serialize_str(&str) Node::Text | Node::Bytes => out.sized(value.as_bytes());
    }

    #[inline]
    fn serialize_bytes(mut self, value: &[u8]) -> Result<()> {
        let conforms = match self.node {
            Node::Text => core::str::from_utf8(value).is_ok(),
            _ => matches!(self.element(), Node::Number(Number::U8)),
        };
        self.out.expect(conforms);
        self.out.sized(value);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<()> {
        self.out.expect(matches!(self.node, Node::Option(_)));
        self.out.push(0);
        Ok(())
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<()> {
        self.out.push(1);
        let content = match self.node {
            Node::Option(of) => *of,
            _ => self.out.depart(),
        };
        value.serialize(self.out.part(content))
    }

    fn serialize_unit(self) -> Result<()> {
        self.out.expect(matches!(self.node, Node::Unit));
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<()> {
        self.serialize_unit()
    }

    #[inline]
    fn serialize_unit_variant(self, _: &'static str, index: u32, name: &'static str) -> Result<()> {
        self.variant(index, name, false);
        Ok(())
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
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        value.serialize(self.variant(index, name, true))
    }

    #[inline]
    fn serialize_seq(mut self, len: Option<usize>) -> Result<Elements<'c, 'b>> {
        let (len, element) = (self.out.count(len)?, self.element());
        Ok(self.elements(&[], element, len))
    }

    fn collect_seq<I>(mut self, items: I) -> Result<()>
    where
        I: IntoIterator<Item: Serialize>,
    {
        let (mut items, node, out) = (items.into_iter(), self.element(), self.out);
        let (least, most) = items.size_hint();
        out.count(if most == Some(least) { most } else { None })?;
        let mut bytes = [0; BUFFER_BYTES];
        let mut has_bytes = matches!(node, Node::Number(Number::U8) | Node::Any);
        out.expect(least == 0 || !matches!(node, Node::Any));
        while has_bytes {
            let mut len = 0;
            for (byte, item) in bytes.iter_mut().zip(&mut items) {
                let Some(next) = byte_of(&item) else {
                    out.slice(&bytes[..core::mem::take(&mut len)]);
                    item.serialize(Part { out, node })?;
                    break;
                };
                *byte = next;
                len += 1;
            }
            out.slice(&bytes[..len]);
            has_bytes = len == BUFFER_BYTES;
        }
        items.try_for_each(|item| item.serialize(Part { out, node }))
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Elements<'c, 'b>> {
        let (each, others, len): (&[Id], _, _) = match self.node {
            Node::Tuple(each) => (each, NO_NODE, each.len()),
            Node::Array(len, of) => (&[], *of, *len as usize),
            _ => (&[], self.out.depart(), 0),
        };
        let others = self.out.node(others);
        Ok(self.elements(each, others, len))
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, len: usize) -> Result<Elements<'c, 'b>> {
        self.serialize_tuple(len)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        name: &'static str,
        len: usize,
    ) -> Result<Elements<'c, 'b>> {
        self.variant(index, name, true).serialize_tuple(len)
    }

    fn serialize_map(self, len: Option<usize>) -> Result<Entries<'c, 'b>> {
        self.out.count(len)?;
        let (key, value) = match self.node {
            Node::Map(key, value) => (*key, *value),
            _ => (self.out.depart(), NO_NODE),
        };
        Ok(Entries {
            out: self.out,
            key,
            value,
        })
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Fields<'c, 'b>> {
        let fields = if let Node::Struct(record) = self.node {
            record.fields.iter()
        } else {
            self.out.depart();
            [].iter()
        };
        Ok(Fields {
            out: self.out,
            left: fields,
        })
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        of: &'static str,
        index: u32,
        name: &'static str,
        len: usize,
    ) -> Result<Fields<'c, 'b>> {
        self.variant(index, name, true).serialize_struct(of, len)
    }
}

struct Elements<'c, 'b> {
    out: &'c mut Compact<'b>,
    /// The types of a tuple's next elements, and that of all other elements.
    each: slice::Iter<'b, Id>,
    others: &'b Node,
    left: usize,
}

impl<'b> Elements<'_, 'b> {
    #[inline]
    fn next(&mut self) -> Part<'_, 'b> {
        self.left = self.left.wrapping_sub(1);
        match self.each.next() {
            Some(id) => self.out.part(*id),
            None => Part {
                out: self.out,
                node: self.others,
            },
        }
    }
}

/// Implements the sequence and tuple traits, which write elements without separators.
macro_rules! parts {
    ($($of:ident :: $part:ident),*) => {$(
        impl $of for Elements<'_, '_> {
            type Ok = ();
            type Error = EncodeError;

            #[inline]
            fn $part<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
                value.serialize(self.next())
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.out.expect(self.left == 0);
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

struct Fields<'c, 'b> {
    out: &'c mut Compact<'b>,
    left: slice::Iter<'b, Field>,
}

impl<'b> Fields<'_, 'b> {
    #[inline]
    fn next(&mut self, name: &str) -> Part<'_, 'b> {
        let id = match self.left.next() {
            Some(field) if *field.name == *name => field.of,
            _ => self.out.depart(),
        };
        self.out.part(id)
    }
}

/// Implements the struct traits, which omit field names and reject skipped fields.
macro_rules! fields {
    ($($of:ident),*) => {$(
        impl $of for Fields<'_, '_> {
            type Ok = ();
            type Error = EncodeError;

            #[inline]
            fn serialize_field<T: ?Sized + Serialize>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<()> {
                value.serialize(self.next(name))
            }

            fn skip_field(&mut self, _: &'static str) -> Result<()> {
                self.out.refuse()
            }

            #[inline]
            fn end(self) -> Result<()> {
                self.out.expect(self.left.len() == 0);
                Ok(())
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

struct Entries<'c, 'b> {
    out: &'c mut Compact<'b>,
    key: Id,
    value: Id,
}

impl SerializeMap for Entries<'_, '_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<()> {
        key.serialize(self.out.part(self.key))
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
        value.serialize(self.out.part(self.value))
    }

    fn end(self) -> Result<()> {
        Ok(())
    }
}
