//! [`Value`]: a deserializer for the named encoding, and for compact values of a known shape.
//!
//! The target type may differ from the writer's: fields and variants are matched by name, and
//! numbers are converted if that is lossless. The input size bounds the work. Length prefixes are
//! not trusted for allocation, nesting is limited to [`MAX_DEPTH`], and even zero-sized values
//! count against a budget.

use {
    super::named::{FIRST_NAME, NEW_NAME, NO_NAME, NUMBERED_NAMES, SMALL, Tag},
    crate::{
        shape::{Field, Id, Node, Number, Shape},
        varint,
    },
    core::{fmt, slice},
    serde::{
        Deserialize,
        de::{
            self, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
            Unexpected, VariantAccess, Visitor,
            value::{BorrowedStrDeserializer, U8Deserializer},
        },
    },
};

pub(crate) const MAX_DEPTH: u16 = 256;
/// The decoder visits at most this many values, plus [`STEPS_PER_BYTE`] per input byte.
const STEPS: usize = 4_096;
const STEPS_PER_BYTE: usize = 64;

/// The error returned when bytes cannot be decoded as the requested type.
#[derive(Clone, PartialEq, Eq)]
pub struct Unreadable(Box<Reason>);

#[derive(Clone, PartialEq, Eq)]
struct Reason {
    /// The path to the field that failed, innermost name first.
    path: Vec<String>,
    text: String,
}

impl Unreadable {
    pub(crate) fn new(text: impl fmt::Display) -> Self {
        Self(Box::new(Reason {
            path: Vec::new(),
            text: text.to_string(),
        }))
    }

    pub(super) fn within(mut self, name: &str) -> Self {
        // The name comes from a peer, so truncate it for the error message.
        self.0.path.push(name.chars().take(64).collect());
        self
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path: Vec<&str> = self.0.path.iter().rev().map(String::as_str).collect();
        if !path.is_empty() {
            write!(f, "field {:?}: ", path.join("."))?;
        }
        f.write_str(&self.0.text)
    }
}

impl fmt::Debug for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Unreadable({self})")
    }
}

impl core::error::Error for Unreadable {}

impl de::Error for Unreadable {
    fn custom<T: fmt::Display>(text: T) -> Self {
        Self::new(text)
    }
}

type Result<T> = core::result::Result<T, Unreadable>;

fn ends_early() -> Unreadable {
    Unreadable::new("the value ends early")
}

/// The remaining input and the decoder's state.
pub(super) struct Input<'de> {
    rest: &'de [u8],
    /// The field and variant names seen so far, by index.
    names: Vec<&'de str>,
    steps: usize,
}

impl<'de> Input<'de> {
    pub(super) const fn new(bytes: &'de [u8]) -> Self {
        Self {
            rest: bytes,
            names: Vec::new(),
            steps: STEPS.saturating_add(bytes.len().saturating_mul(STEPS_PER_BYTE)),
        }
    }

    pub(super) const fn left(&self) -> usize {
        self.rest.len()
    }

    /// Fails if there are bytes left.
    pub(super) fn end(&self) -> Result<()> {
        match self.left() {
            0 => Ok(()),
            left => Err(Unreadable::new(format_args!(
                "{left} bytes follow the value"
            ))),
        }
    }

    fn byte(&mut self) -> Result<u8> {
        let (first, rest) = self.rest.split_first().ok_or_else(ends_early)?;
        self.rest = rest;
        Ok(*first)
    }

    fn take(&mut self, len: usize) -> Result<&'de [u8]> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or_else(ends_early)?;
        self.rest = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(ends_early)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn wide(&mut self) -> Result<u128> {
        let (value, len) = varint::decode(self.rest).map_err(|error| match error {
            varint::Error::Truncated => ends_early(),
            varint::Error::Overflow => Unreadable::new("varint overflow"),
        })?;
        self.rest = &self.rest[len..];
        Ok(value)
    }

    fn varint(&mut self) -> Result<u64> {
        match self.rest {
            [byte @ 0..0x80, rest @ ..] => {
                self.rest = rest;
                Ok((*byte).into())
            }
            _ => u64::try_from(self.wide()?).map_err(|_| Unreadable::new("varint overflow")),
        }
    }

    fn signed(&mut self) -> Result<i128> {
        let value = self.wide()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }

    fn bytes(&mut self) -> Result<&'de [u8]> {
        let len = self.varint()?;
        self.take(usize::try_from(len).unwrap_or(usize::MAX))
    }

    fn text(&mut self) -> Result<&'de str> {
        text(self.bytes()?)
    }

    fn char(&mut self) -> Result<char> {
        let mut chars = self.text()?.chars();
        match (chars.next(), chars.next()) {
            (Some(char), None) => Ok(char),
            _ => Err(Unreadable::new("expected exactly one character")),
        }
    }

    /// Reads a field or variant name. Returns `None` at the end of a struct.
    fn name(&mut self) -> Result<Option<&'de str>> {
        match self.varint()? {
            NO_NAME => Ok(None),
            NEW_NAME => {
                let name = self.text()?;
                if self.names.len() < NUMBERED_NAMES {
                    self.names.push(name);
                }
                Ok(Some(name))
            }
            number => {
                let at = usize::try_from(number - FIRST_NAME).unwrap_or(usize::MAX);
                let known = self.names.get(at).copied();
                known
                    .map(Some)
                    .ok_or_else(|| Unreadable::new("unknown name index"))
            }
        }
    }

    /// If the next byte is [`Tag::End`], consumes it and returns `true`.
    fn ends(&mut self) -> Result<bool> {
        let is_end = *self.rest.first().ok_or_else(ends_early)? == Tag::End as u8;
        if is_end {
            self.rest = &self.rest[1..];
        }
        Ok(is_end)
    }
}

fn text(bytes: &[u8]) -> Result<&str> {
    core::str::from_utf8(bytes).map_err(|_| Unreadable::new("a text is not UTF-8"))
}

#[derive(Clone, Copy)]
pub(super) enum Form<'de> {
    /// The self-describing encoding.
    Named,
    /// The compact encoding. `Shape` describes the type that the sender encoded, and `Id`
    /// selects the part of that type to which this value belongs.
    Shaped(&'de Shape, Id),
}

/// The decoded start of a value: a complete scalar, or the header of a compound value.
pub(super) enum Head<'de> {
    Unit,
    Bool(bool),
    None,
    Some(Form<'de>),
    Unsigned(u64),
    Signed(i64),
    WideUnsigned(u128),
    WideSigned(i128),
    F32(f32),
    F64(f64),
    Char(char),
    Text(&'de str),
    Bytes(&'de [u8]),
    /// A sequence or array of `u8`.
    Octets(&'de [u8]),
    Seq(Elements<'de>),
    Map(Entries<'de>),
    Struct(Fields<'de>),
    Variant(&'de str, Option<Form<'de>>),
}

impl Head<'_> {
    fn unsigned(value: u128) -> Self {
        u64::try_from(value).map_or(Self::WideUnsigned(value), Self::Unsigned)
    }

    fn signed(value: i128) -> Self {
        i64::try_from(value).map_or(Self::WideSigned(value), Self::Signed)
    }

    fn unexpected(&self) -> Unexpected<'_> {
        match self {
            Self::Unit => Unexpected::Unit,
            Self::Bool(value) => Unexpected::Bool(*value),
            Self::None | Self::Some(_) => Unexpected::Option,
            Self::Unsigned(value) => Unexpected::Unsigned(*value),
            Self::Signed(value) => Unexpected::Signed(*value),
            Self::WideUnsigned(_) | Self::WideSigned(_) => Unexpected::Other("large integer"),
            Self::F32(value) => Unexpected::Float((*value).into()),
            Self::F64(value) => Unexpected::Float(*value),
            Self::Char(value) => Unexpected::Char(*value),
            Self::Text(value) => Unexpected::Str(value),
            Self::Bytes(value) => Unexpected::Bytes(value),
            Self::Octets(_) | Self::Seq(_) => Unexpected::Seq,
            Self::Map(_) | Self::Struct(_) => Unexpected::Map,
            Self::Variant(..) => Unexpected::Enum,
        }
    }
}

pub(super) enum Elements<'de> {
    Named,
    Counted(u64, Form<'de>),
    Each(&'de Shape, slice::Iter<'de, Id>),
    /// The fields of a struct that is being read as a tuple.
    Fields(Fields<'de>),
}

impl<'de> Elements<'de> {
    pub(super) fn next(&mut self, input: &mut Input<'de>) -> Result<Option<Form<'de>>> {
        Ok(match self {
            Self::Named => (!input.ends()?).then_some(Form::Named),
            Self::Counted(0, _) => None,
            Self::Counted(left, of) => {
                *left -= 1;
                Some(*of)
            }
            Self::Each(shape, ids) => ids.next().map(|id| Form::Shaped(shape, *id)),
            Self::Fields(fields) => fields.next(input)?.map(|(_, form)| form),
        })
    }

    /// Returns the number of remaining elements, if known. A length declared in the input is
    /// untrusted, so it is capped at the number of bytes left.
    fn hint(&self, input: &Input<'de>) -> Option<usize> {
        match self {
            Self::Named | Self::Fields(_) => None,
            Self::Counted(left, _) => {
                Some(usize::try_from(*left).map_or(input.left(), |left| left.min(input.left())))
            }
            Self::Each(_, ids) => Some(ids.len()),
        }
    }
}

pub(super) enum Entries<'de> {
    Named,
    Counted(u64, Form<'de>, Form<'de>),
}

impl<'de> Entries<'de> {
    pub(super) fn next(
        &mut self,
        input: &mut Input<'de>,
    ) -> Result<Option<(Form<'de>, Form<'de>)>> {
        Ok(match self {
            Self::Named => (!input.ends()?).then_some((Form::Named, Form::Named)),
            Self::Counted(0, ..) => None,
            Self::Counted(left, key, value) => {
                *left -= 1;
                Some((*key, *value))
            }
        })
    }
}

pub(super) enum Fields<'de> {
    Named,
    Shaped(&'de Shape, slice::Iter<'de, Field>),
}

impl<'de> Fields<'de> {
    pub(super) fn next(&mut self, input: &mut Input<'de>) -> Result<Option<(&'de str, Form<'de>)>> {
        Ok(match self {
            Self::Named => input.name()?.map(|name| (name, Form::Named)),
            Self::Shaped(shape, fields) => fields
                .next()
                .map(|field| (&*field.name, Form::Shaped(shape, field.of))),
        })
    }
}

/// A deserializer for one value whose [`Head`] has been read.
pub(super) struct Value<'i, 'de> {
    input: &'i mut Input<'de>,
    pub(super) head: Head<'de>,
    depth: u16,
}

impl<'i, 'de> Value<'i, 'de> {
    pub(super) fn read(input: &'i mut Input<'de>, form: Form<'de>) -> Result<Self> {
        Self::within(input, form, 0)
    }

    pub(super) fn within(input: &'i mut Input<'de>, form: Form<'de>, depth: u16) -> Result<Self> {
        if depth >= MAX_DEPTH {
            let why = format_args!("values are nested more than {MAX_DEPTH} deep").to_string();
            return Err(Unreadable::new(why));
        }
        let steps = input.steps.checked_sub(1);
        input.steps = steps.ok_or_else(|| Unreadable::new("too many zero-sized values"))?;
        let head = match form {
            Form::Named => named(input),
            Form::Shaped(shape, id) => shaped(input, shape, id),
        }?;
        Ok(Self { input, head, depth })
    }

    /// Unwraps any `Some` layers, for a target type that is not an `Option`.
    fn some(mut self) -> Result<Self> {
        while let Head::Some(form) = self.head {
            self = Self::within(self.input, form, self.depth + 1)?;
        }
        Ok(self)
    }

    fn visit_seq<V: Visitor<'de>>(
        input: &mut Input<'de>,
        elements: Elements<'de>,
        depth: u16,
        visitor: V,
    ) -> Result<V::Value> {
        let mut access = Seq {
            input,
            elements,
            depth,
            is_over: false,
        };
        let value = visitor.visit_seq(&mut access)?;
        match access.next()? {
            None => Ok(value),
            Some(_) => Err(Unreadable::new("there are more elements than expected")),
        }
    }

    fn visit_map<V: Visitor<'de>>(
        input: &mut Input<'de>,
        pairs: Pairs<'de>,
        depth: u16,
        visitor: V,
    ) -> Result<V::Value> {
        let mut access = Map {
            input,
            pairs,
            depth,
            value: None,
        };
        let value = visitor.visit_map(&mut access)?;
        if access.value.is_some() || access.next()?.is_some() {
            return Err(Unreadable::new("there are more entries than expected"));
        }
        Ok(value)
    }

    fn visit_octets<V: Visitor<'de>>(bytes: &'de [u8], visitor: V) -> Result<V::Value> {
        let mut octets = Octets(bytes.iter());
        let value = visitor.visit_seq(&mut octets)?;
        match octets.0.len() {
            0 => Ok(value),
            _ => Err(Unreadable::new("there are more elements than expected")),
        }
    }
}

fn named<'de>(input: &mut Input<'de>) -> Result<Head<'de>> {
    let byte = input.byte()?;
    if byte & SMALL != 0 {
        return Ok(Head::Unsigned((byte & !SMALL).into()));
    }
    let tag = Tag::from_byte(byte).ok_or_else(|| Unreadable::new("unknown value tag"))?;
    Ok(match tag {
        Tag::Unit => Head::Unit,
        Tag::False => Head::Bool(false),
        Tag::True => Head::Bool(true),
        Tag::None => Head::None,
        Tag::Some => Head::Some(Form::Named),
        Tag::Unsigned => Head::unsigned(input.wide()?),
        Tag::Signed => Head::signed(input.signed()?),
        Tag::F32 => Head::F32(f32::from_le_bytes(input.array()?)),
        Tag::F64 => Head::F64(f64::from_le_bytes(input.array()?)),
        Tag::Char => Head::Char(input.char()?),
        Tag::Text => Head::Text(input.text()?),
        Tag::Bytes => Head::Bytes(input.bytes()?),
        Tag::Seq => Head::Seq(Elements::Named),
        Tag::Map => Head::Map(Entries::Named),
        Tag::Struct => Head::Struct(Fields::Named),
        Tag::UnitVariant | Tag::Variant => {
            let name = input.name()?;
            let name = name.ok_or_else(|| Unreadable::new("a variant has no name"))?;
            Head::Variant(name, (tag == Tag::Variant).then_some(Form::Named))
        }
        Tag::End => return Err(Unreadable::new("a sequence ends where a value should be")),
    })
}

fn shaped<'de>(input: &mut Input<'de>, shape: &'de Shape, id: Id) -> Result<Head<'de>> {
    let form = |id| Form::Shaped(shape, id);
    let is_octet = |id| matches!(shape.node(id), Node::Number(Number::U8));
    Ok(match shape.node(id) {
        Node::Any => {
            let why = "the type needs field names, but the value was encoded without them";
            return Err(Unreadable::new(why));
        }
        Node::Unit => Head::Unit,
        Node::Bool => match input.byte()? {
            0 => Head::Bool(false),
            1 => Head::Bool(true),
            _ => return Err(Unreadable::new("invalid boolean")),
        },
        Node::Number(number) => match number {
            Number::I8 => Head::Signed(input.byte()?.cast_signed().into()),
            Number::U8 => Head::Unsigned(input.byte()?.into()),
            Number::I16 | Number::I32 | Number::I64 => {
                let value = input.varint()?;
                Head::Signed((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
            }
            Number::I128 => Head::signed(input.signed()?),
            Number::U16 | Number::U32 | Number::U64 => Head::Unsigned(input.varint()?),
            Number::U128 => Head::unsigned(input.wide()?),
            Number::F32 => Head::F32(f32::from_le_bytes(input.array()?)),
            Number::F64 => Head::F64(f64::from_le_bytes(input.array()?)),
        },
        Node::Char => Head::Char(input.char()?),
        Node::Text => Head::Text(input.text()?),
        Node::Bytes => Head::Bytes(input.bytes()?),
        Node::Option(of) => match input.byte()? {
            0 => Head::None,
            1 => Head::Some(form(*of)),
            _ => {
                return Err(Unreadable::new("invalid option tag"));
            }
        },
        Node::Seq(of) if is_octet(*of) => Head::Octets(input.bytes()?),
        Node::Seq(of) => Head::Seq(Elements::Counted(input.varint()?, form(*of))),
        Node::Array(len, of) if is_octet(*of) => Head::Octets(input.take(*len as usize)?),
        Node::Array(len, of) => Head::Seq(Elements::Counted((*len).into(), form(*of))),
        Node::Tuple(of) => Head::Seq(Elements::Each(shape, of.iter())),
        Node::Map(key, value) => {
            Head::Map(Entries::Counted(input.varint()?, form(*key), form(*value)))
        }
        Node::Struct(record) => Head::Struct(Fields::Shaped(shape, record.fields.iter())),
        Node::Enum(variants) => {
            let index = usize::try_from(input.varint()?).unwrap_or(usize::MAX);
            let variant = variants.get(index);
            let variant = variant.ok_or_else(|| {
                Unreadable::new(format_args!("there is no variant number {index}"))
            })?;
            Head::Variant(&variant.name, variant.of.map(form))
        }
    })
}

/// Converts a number to `f64`, if the conversion is exact.
fn as_float(head: &Head<'_>) -> Option<f64> {
    match head {
        Head::Unsigned(value) => {
            let float = *value as f64;
            (float as u128 == u128::from(*value)).then_some(float)
        }
        Head::Signed(value) => {
            let float = *value as f64;
            (float as i128 == i128::from(*value)).then_some(float)
        }
        Head::F32(value) => Some((*value).into()),
        Head::F64(value) => Some(*value),
        _ => None,
    }
}

/// Forwards methods to `deserialize_any`. serde's visitors convert between integer types.
macro_rules! as_is {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
            self.some()?.deserialize_any(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Value<'_, 'de> {
    type Error = Unreadable;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let Self { input, head, depth } = self;
        match head {
            Head::Unit => visitor.visit_unit(),
            Head::Bool(value) => visitor.visit_bool(value),
            Head::None => visitor.visit_none(),
            Head::Some(form) => visitor.visit_some(Value::within(input, form, depth + 1)?),
            Head::Unsigned(value) => visitor.visit_u64(value),
            Head::Signed(value) => visitor.visit_i64(value),
            Head::WideUnsigned(value) => visitor.visit_u128(value),
            Head::WideSigned(value) => visitor.visit_i128(value),
            Head::F32(value) => visitor.visit_f32(value),
            Head::F64(value) => visitor.visit_f64(value),
            Head::Char(value) => visitor.visit_char(value),
            Head::Text(value) => visitor.visit_borrowed_str(value),
            Head::Bytes(value) => visitor.visit_borrowed_bytes(value),
            Head::Octets(value) => Self::visit_octets(value, visitor),
            Head::Seq(elements) => Self::visit_seq(input, elements, depth, visitor),
            Head::Map(entries) => Self::visit_map(input, Pairs::Entries(entries), depth, visitor),
            Head::Struct(fields) => Self::visit_map(input, Pairs::Fields(fields), depth, visitor),
            Head::Variant(name, None) => visitor.visit_borrowed_str(name),
            Head::Variant(name, Some(form)) => {
                Self::visit_map(input, Pairs::One(Some((name, form))), depth, visitor)
            }
        }
    }

    as_is!(
        deserialize_bool deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64
        deserialize_i128 deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64
        deserialize_u128 deserialize_char
    );

    fn deserialize_f32<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match as_float(&this.head) {
            Some(value)
                if value.is_nan() || f64::from(value as f32).to_bits() == value.to_bits() =>
            {
                visitor.visit_f32(value as f32)
            }
            _ => Err(Unreadable::invalid_type(this.head.unexpected(), &visitor)),
        }
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match as_float(&this.head) {
            Some(value) => visitor.visit_f64(value),
            None => Err(Unreadable::invalid_type(this.head.unexpected(), &visitor)),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match this.head {
            Head::Bytes(bytes) | Head::Octets(bytes) => match core::str::from_utf8(bytes) {
                Ok(text) => visitor.visit_borrowed_str(text),
                // Pass invalid UTF-8 as bytes, which some target types accept (not `String`).
                Err(_) => visitor
                    .visit_borrowed_bytes(bytes)
                    .map_err(|_: Unreadable| Unreadable::new("a text is not UTF-8")),
            },
            _ => this.deserialize_any(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match this.head {
            Head::Text(text) => visitor.visit_borrowed_bytes(text.as_bytes()),
            Head::Octets(bytes) => visitor.visit_borrowed_bytes(bytes),
            _ => this.deserialize_any(visitor),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        match self.head {
            Head::None | Head::Unit => visitor.visit_none(),
            Head::Some(_) => self.deserialize_any(visitor),
            // The target type is an `Option` but a plain value was encoded, so read it as `Some`.
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_unit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match this.head {
            Head::None => visitor.visit_unit(),
            _ => this.deserialize_any(visitor),
        }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_unit(visitor)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match this.head {
            Head::Text(text) => Self::visit_octets(text.as_bytes(), visitor),
            Head::Bytes(bytes) => Self::visit_octets(bytes, visitor),
            _ => this.deserialize_any(visitor),
        }
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value> {
        let this = self.some()?;
        match this.head {
            Head::Struct(fields) => {
                Self::visit_seq(this.input, Elements::Fields(fields), this.depth, visitor)
            }
            _ => this.deserialize_seq(visitor),
        }
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.some()?.deserialize_any(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.some()?.deserialize_any(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        let Self { input, head, depth } = self.some()?;
        let (name, of, mut pairs) = match head {
            Head::Variant(name, of) => (name, of, None),
            Head::Text(name) => (name, None, None),
            // Types such as `serde_json::Value` represent a variant as a single-entry map.
            Head::Map(entries) => {
                let mut pairs = Pairs::Entries(entries);
                let Some((Name::Value(key), of)) = pairs.next(input)? else {
                    return Err(Unreadable::invalid_type(Unexpected::Map, &visitor));
                };
                let key = Value::within(input, key, depth + 1)?;
                let Head::Text(name) = key.head else {
                    return Err(Unreadable::invalid_type(key.head.unexpected(), &visitor));
                };
                (name, Some(of), Some(pairs))
            }
            other => return Err(Unreadable::invalid_type(other.unexpected(), &visitor)),
        };
        let variant = Variant {
            input: &mut *input,
            name,
            of,
            depth,
        };
        let value = visitor.visit_enum(variant)?;
        if let Some(pairs) = &mut pairs
            && pairs.next(input)?.is_some()
        {
            return Err(Unreadable::new("there is more than one variant"));
        }
        Ok(value)
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_str(visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value> {
        self.deserialize_any(visitor)
    }
}

struct Seq<'i, 'de> {
    input: &'i mut Input<'de>,
    elements: Elements<'de>,
    depth: u16,
    is_over: bool,
}

impl<'de> Seq<'_, 'de> {
    fn next(&mut self) -> Result<Option<Form<'de>>> {
        if self.is_over {
            return Ok(None);
        }
        let next = self.elements.next(self.input)?;
        self.is_over = next.is_none();
        Ok(next)
    }
}

impl<'de> SeqAccess<'de> for &mut Seq<'_, 'de> {
    type Error = Unreadable;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let Some(form) = self.next()? else {
            return Ok(None);
        };
        let value = Value::within(self.input, form, self.depth + 1)?;
        seed.deserialize(value).map(Some)
    }

    fn size_hint(&self) -> Option<usize> {
        self.elements.hint(self.input)
    }
}

/// Presents a byte slice to a visitor as a sequence of `u8`.
struct Octets<'de>(slice::Iter<'de, u8>);

impl<'de> SeqAccess<'de> for &mut Octets<'de> {
    type Error = Unreadable;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>> {
        let next = self.0.next();
        next.map(|byte| seed.deserialize(U8Deserializer::new(*byte)))
            .transpose()
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.0.len())
    }
}

/// A map key: either a field or variant name, or a value still to be decoded.
enum Name<'de> {
    Known(&'de str),
    Value(Form<'de>),
}

/// A source of key-value pairs for a map visitor.
enum Pairs<'de> {
    Entries(Entries<'de>),
    Fields(Fields<'de>),
    /// An enum variant presented as a single-entry map.
    One(Option<(&'de str, Form<'de>)>),
}

impl<'de> Pairs<'de> {
    fn next(&mut self, input: &mut Input<'de>) -> Result<Option<(Name<'de>, Form<'de>)>> {
        Ok(match self {
            Self::Entries(entries) => entries
                .next(input)?
                .map(|(key, value)| (Name::Value(key), value)),
            Self::Fields(fields) => fields
                .next(input)?
                .map(|(name, value)| (Name::Known(name), value)),
            Self::One(one) => one.take().map(|(name, value)| (Name::Known(name), value)),
        })
    }
}

struct Map<'i, 'de> {
    input: &'i mut Input<'de>,
    pairs: Pairs<'de>,
    depth: u16,
    /// The field name and encoding of the pending value, set once its key has been read.
    value: Option<(Option<&'de str>, Form<'de>)>,
}

impl<'de> Map<'_, 'de> {
    /// Returns the next entry. Keeps returning `None` after the last one.
    fn next(&mut self) -> Result<Option<(Name<'de>, Form<'de>)>> {
        let next = self.pairs.next(self.input)?;
        if next.is_none() {
            self.pairs = Pairs::One(None);
        }
        Ok(next)
    }
}

impl<'de> MapAccess<'de> for &mut Map<'_, 'de> {
    type Error = Unreadable;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>> {
        let Some((name, form)) = self.next()? else {
            return Ok(None);
        };
        match name {
            Name::Known(name) => {
                self.value = Some((Some(name), form));
                seed.deserialize(BorrowedStrDeserializer::new(name))
            }
            Name::Value(key) => {
                self.value = Some((None, form));
                seed.deserialize(Value::within(self.input, key, self.depth + 1)?)
            }
        }
        .map(Some)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value> {
        let value = self.value.take();
        let (name, form) = value.ok_or_else(|| Unreadable::new("map value read without a key"))?;
        let value = Value::within(self.input, form, self.depth + 1);
        let value = value.and_then(|value| seed.deserialize(value));
        value.map_err(|error| match name {
            Some(name) => error.within(name),
            None => error,
        })
    }
}

struct Variant<'i, 'de> {
    input: &'i mut Input<'de>,
    name: &'de str,
    of: Option<Form<'de>>,
    depth: u16,
}

impl<'i, 'de> Variant<'i, 'de> {
    fn value(self) -> Result<Value<'i, 'de>> {
        match self.of {
            Some(form) => Value::within(self.input, form, self.depth + 1),
            None => Ok(Value {
                input: self.input,
                head: Head::Unit,
                depth: self.depth,
            }),
        }
    }
}

impl<'de> EnumAccess<'de> for Variant<'_, 'de> {
    type Error = Unreadable;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Result<(V::Value, Self)> {
        let name = seed.deserialize(BorrowedStrDeserializer::new(self.name))?;
        Ok((name, self))
    }
}

impl<'de> VariantAccess<'de> for Variant<'_, 'de> {
    type Error = Unreadable;

    fn unit_variant(self) -> Result<()> {
        <()>::deserialize(self.value()?)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(self, seed: T) -> Result<T::Value> {
        seed.deserialize(self.value()?)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value> {
        self.value()?.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value> {
        self.value()?.deserialize_struct("", fields, visitor)
    }
}
