//! [`Named`]: the self-describing encoding, which includes field and variant names.
//!
//! A value is a [`Tag`] followed by its payload, with numbers written as in the compact encoding.
//! An unsigned integer below 128 has no tag: it is one byte with the high bit set. Sequences have an
//! end tag instead of a length prefix, so the encoder need not know the length and the decoder never
//! preallocates for an untrusted one. A name is written in full once, and by index afterwards.

use {
    super::{
        MARKER,
        compact::{put_bytes, zigzag, zigzag_wide},
        place::Place,
    },
    crate::{
        codec::EncodeError,
        shape::{Node, Shape},
        varint,
    },
    bytes::{BufMut, Bytes, BytesMut},
    core::{any::type_name, cell::Cell},
    serde::{
        Serialize,
        ser::{
            SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
            SerializeTupleStruct, SerializeTupleVariant, Serializer,
        },
    },
};

type Result<T> = core::result::Result<T, EncodeError>;

/// The first byte of a value, which gives its kind. Tags are stored on disk: never renumber them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(super) enum Tag {
    Unit = 0,
    False = 1,
    True = 2,
    None = 3,
    Some = 4,
    /// An unsigned integer, as a varint.
    Unsigned = 5,
    /// A signed integer, as a zigzag varint.
    Signed = 6,
    F32 = 7,
    F64 = 8,
    Char = 9,
    Text = 10,
    Bytes = 11,
    /// A sequence. Its elements follow, terminated by [`Tag::End`].
    Seq = 12,
    /// A map. Alternating keys and values follow, terminated by [`Tag::End`].
    Map = 13,
    /// A struct. Alternating field names and values follow, terminated by [`NO_NAME`].
    Struct = 14,
    /// An enum variant without data. The variant's name follows.
    UnitVariant = 15,
    /// An enum variant with data. The variant's name and payload follow.
    Variant = 16,
    End = 17,
}

impl Tag {
    pub(super) const fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            0 => Self::Unit,
            1 => Self::False,
            2 => Self::True,
            3 => Self::None,
            4 => Self::Some,
            5 => Self::Unsigned,
            6 => Self::Signed,
            7 => Self::F32,
            8 => Self::F64,
            9 => Self::Char,
            10 => Self::Text,
            11 => Self::Bytes,
            12 => Self::Seq,
            13 => Self::Map,
            14 => Self::Struct,
            15 => Self::UnitVariant,
            16 => Self::Variant,
            17 => Self::End,
            _ => return None,
        })
    }
}

/// If this bit is set in a value's first byte, the other seven bits are an unsigned integer.
pub(super) const SMALL: u8 = 0x80;
/// Written in place of a field name to end a struct.
pub(super) const NO_NAME: u64 = 0;
/// Precedes a name that is written in full.
pub(super) const NEW_NAME: u64 = 1;
/// A repeated name is encoded as its index plus this offset, because 0 and 1 are reserved.
pub(super) const FIRST_NAME: u64 = 2;
/// Maximum number of indexed names per value. Further names are always written in full.
pub(super) const NUMBERED_NAMES: usize = 256;

pub(super) struct Named<'b> {
    out: &'b mut BytesMut,
    names: Vec<&'b str>,
    place: Place<'b>,
    /// Whether a type has been told to write its human-readable form.
    has_text_forms: Cell<bool>,
    /// In the canonical form, where the entries of the unfinished maps and sets start.
    starts: Option<Vec<usize>>,
    /// Whether to leave out the fields that the shape lacks.
    is_pruning: bool,
}

/// Encodes `value` with names, but without the fields that `shape` lacks.
pub(crate) fn pruned<T: Serialize>(value: &T, shape: &Shape) -> Result<Bytes> {
    let mut bytes = BytesMut::from(&MARKER[..]);
    let mut named = Named::with_text_forms(&mut bytes, shape.nodes());
    named.is_pruning = true;
    value.serialize(&mut named).map(|()| bytes.freeze())
}

/// Returns bytes that are equal for equal values, in whatever order their maps and hash sets iterate.
pub(super) fn canonical<T: Serialize>(value: &T) -> Result<BytesMut> {
    let mut bytes = BytesMut::new();
    let mut named = Named::new(&mut bytes);
    named.starts = Some(Vec::new());
    value.serialize(&mut named).map(|()| bytes)
}

/// Serde has no notion of a set, so only the name of a collection's type tells.
fn is_hash_set(name: &str) -> bool {
    name.split('<')
        .next()
        .is_some_and(|path| path.ends_with("HashSet"))
}

impl<'b> Named<'b> {
    pub(super) const fn new(out: &'b mut BytesMut) -> Self {
        Self::with_text_forms(out, &[])
    }

    /// Asks for human-readable forms in the self-describing parts of a shape. Serde buffers tagged and untagged enums and
    /// flattened fields, and then reads them as if the format were human-readable.
    pub(super) const fn with_text_forms(out: &'b mut BytesMut, nodes: &'b [Node]) -> Self {
        Self {
            out,
            names: Vec::new(),
            place: Place::root(nodes),
            has_text_forms: Cell::new(false),
            starts: None,
            is_pruning: false,
        }
    }

    pub(super) const fn has_text_forms(&self) -> bool {
        self.has_text_forms.get()
    }

    /// Moves to the next part, and returns the place to go back to.
    fn enter(&mut self, name: &str) -> Place<'b> {
        let part = self.place.next(name);
        core::mem::replace(&mut self.place, part)
    }

    fn part<T: ?Sized + Serialize>(&mut self, name: &str, value: &T) -> Result<()> {
        let outer = self.enter(name);
        let written = value.serialize(&mut *self);
        self.place = outer;
        written
    }

    fn variant(&mut self, name: &'b str) {
        self.tag(Tag::Variant);
        self.name(name);
        self.enter(name);
    }

    fn start_entry(&mut self) {
        if let Some(starts) = &mut self.starts {
            starts.push(self.out.len());
        }
    }

    /// Ends a collection. In the canonical form, first sorts the last `count` entries.
    fn end_entries(&mut self, count: usize) {
        if let Some(starts) = &mut self.starts {
            let mut bounds = starts.split_off(starts.len().saturating_sub(count));
            bounds.push(self.out.len());
            let mut entries: Vec<_> = bounds
                .windows(2)
                .map(|pair| &self.out[pair[0]..pair[1]])
                .collect();
            entries.sort_unstable();
            let sorted = entries.concat();
            self.out[bounds[0]..].copy_from_slice(&sorted);
        }
        self.tag(Tag::End);
    }

    pub(super) fn tag(&mut self, tag: Tag) {
        self.out.put_u8(tag as u8);
    }

    pub(super) fn end_struct(&mut self) {
        varint::put(self.out, NO_NAME);
    }

    pub(super) fn name(&mut self, name: &'b str) {
        if let Some(known) = self.names.iter().position(|known| *known == name) {
            varint::put(self.out, FIRST_NAME + known as u64);
            return;
        }
        varint::put(self.out, NEW_NAME);
        put_bytes(self.out, name.as_bytes());
        if self.names.len() < NUMBERED_NAMES && self.starts.is_none() {
            self.names.push(name);
        }
    }
}

/// Implements the methods for narrow integers, which are written like 64-bit ones.
macro_rules! widened {
    ($wide:ident: $($method:ident($type:ty)),*) => {$(
        fn $method(self, value: $type) -> Result<()> {
            self.$wide(value.into())
        }
    )*};
}

impl Serializer for &mut Named<'_> {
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
        let is_readable = self.place.is_self_describing();
        self.has_text_forms
            .set(self.has_text_forms() || is_readable);
        is_readable
    }

    widened!(serialize_i64: serialize_i8(i8), serialize_i16(i16), serialize_i32(i32));
    widened!(serialize_u64: serialize_u8(u8), serialize_u16(u16), serialize_u32(u32));

    fn serialize_bool(self, value: bool) -> Result<()> {
        self.tag(if value { Tag::True } else { Tag::False });
        Ok(())
    }

    fn serialize_i64(self, value: i64) -> Result<()> {
        self.tag(Tag::Signed);
        varint::put(self.out, zigzag(value));
        Ok(())
    }

    fn serialize_i128(self, value: i128) -> Result<()> {
        self.tag(Tag::Signed);
        varint::put_wide(self.out, zigzag_wide(value));
        Ok(())
    }

    fn serialize_u64(self, value: u64) -> Result<()> {
        if value < u64::from(SMALL) {
            self.out.put_u8(SMALL | value as u8);
            return Ok(());
        }
        self.tag(Tag::Unsigned);
        varint::put(self.out, value);
        Ok(())
    }

    fn serialize_u128(self, value: u128) -> Result<()> {
        if let Ok(value) = u64::try_from(value) {
            return self.serialize_u64(value);
        }
        self.tag(Tag::Unsigned);
        varint::put_wide(self.out, value);
        Ok(())
    }

    fn serialize_f32(self, value: f32) -> Result<()> {
        self.tag(Tag::F32);
        self.out.put_f32_le(value);
        Ok(())
    }

    fn serialize_f64(self, value: f64) -> Result<()> {
        self.tag(Tag::F64);
        self.out.put_f64_le(value);
        Ok(())
    }

    fn serialize_char(self, value: char) -> Result<()> {
        self.tag(Tag::Char);
        put_bytes(self.out, value.encode_utf8(&mut [0; 4]).as_bytes());
        Ok(())
    }

    fn serialize_str(self, value: &str) -> Result<()> {
        self.tag(Tag::Text);
        put_bytes(self.out, value.as_bytes());
        Ok(())
    }

    fn serialize_bytes(self, value: &[u8]) -> Result<()> {
        self.tag(Tag::Bytes);
        put_bytes(self.out, value);
        Ok(())
    }

    fn serialize_none(self) -> Result<()> {
        self.tag(Tag::None);
        Ok(())
    }

    fn serialize_some<T: ?Sized + Serialize>(self, value: &T) -> Result<()> {
        self.tag(Tag::Some);
        self.part("", value)
    }

    fn serialize_unit(self) -> Result<()> {
        self.tag(Tag::Unit);
        Ok(())
    }

    fn serialize_unit_struct(self, _: &'static str) -> Result<()> {
        self.serialize_unit()
    }

    fn serialize_unit_variant(self, _: &'static str, _: u32, name: &'static str) -> Result<()> {
        self.tag(Tag::UnitVariant);
        self.name(name);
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
        _: u32,
        name: &'static str,
        value: &T,
    ) -> Result<()> {
        self.variant(name);
        value.serialize(self)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self> {
        self.tag(Tag::Seq);
        Ok(self)
    }

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<()> {
        let is_sorted = self.starts.is_some() && is_hash_set(type_name::<I>());
        self.tag(Tag::Seq);
        for item in items {
            if is_sorted {
                self.start_entry();
            }
            self.part("", &item)?;
        }
        self.end_entries(if is_sorted { self.place.written } else { 0 });
        Ok(())
    }

    fn serialize_tuple(self, _: usize) -> Result<Self> {
        self.serialize_seq(None)
    }

    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self> {
        self.serialize_seq(None)
    }

    fn serialize_tuple_variant(
        self,
        _: &'static str,
        _: u32,
        name: &'static str,
        _: usize,
    ) -> Result<Self> {
        self.variant(name);
        self.serialize_seq(None)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self> {
        self.tag(Tag::Map);
        Ok(self)
    }

    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self> {
        self.tag(Tag::Struct);
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        of: &'static str,
        _: u32,
        name: &'static str,
        len: usize,
    ) -> Result<Self> {
        self.variant(name);
        self.serialize_struct(of, len)
    }
}

macro_rules! parts {
    ($($of:ident :: $part:ident),*) => {$(
        impl $of for &mut Named<'_> {
            type Ok = ();
            type Error = EncodeError;

            fn $part<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
                self.part("", value)
            }

            fn end(self) -> Result<()> {
                self.tag(Tag::End);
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

macro_rules! fields {
    ($($of:ident),*) => {$(
        impl $of for &mut Named<'_> {
            type Ok = ();
            type Error = EncodeError;

            fn serialize_field<T: ?Sized + Serialize>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<()> {
                if self.is_pruning && self.place.lacks_field(name) {
                    return Ok(());
                }
                self.name(name);
                self.part(name, value)
            }

            fn end(self) -> Result<()> {
                self.end_struct();
                Ok(())
            }
        }
    )*};
}

fields!(SerializeStruct, SerializeStructVariant);

impl SerializeMap for &mut Named<'_> {
    type Ok = ();
    type Error = EncodeError;

    fn serialize_key<T: ?Sized + Serialize>(&mut self, key: &T) -> Result<()> {
        self.start_entry();
        self.part("", key)
    }

    fn serialize_value<T: ?Sized + Serialize>(&mut self, value: &T) -> Result<()> {
        self.part("", value)
    }

    fn end(self) -> Result<()> {
        self.end_entries(self.place.written / 2);
        Ok(())
    }
}
