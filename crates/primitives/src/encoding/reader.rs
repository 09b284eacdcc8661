//! [`Value`]: a deserializer for the named encoding, and for compact values of a known shape.
//!
//! The target type may differ from the writer's: fields and variants are matched by name, and
//! numbers are converted if that is lossless. The input size bounds the work. Length prefixes are
//! not trusted for allocation, nesting is limited to [`MAX_DEPTH`], and even zero-sized values
//! count against a budget.

mod deserializer;

use {
    super::named::{FIRST_NAME, NEW_NAME, NO_NAME, NUMBERED_NAMES, SMALL, Tag},
    crate::{
        shape::{Field, Id, Node, Number, Shape},
        varint,
    },
    core::{fmt, slice},
    serde::de::{self, Unexpected},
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
        self.rest.split_off_first().copied().ok_or_else(ends_early)
    }

    fn take(&mut self, len: usize) -> Result<&'de [u8]> {
        self.rest.split_off(..len).ok_or_else(ends_early)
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
            let why = format!("values are nested more than {MAX_DEPTH} deep");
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
        Node::Seq(of) if shape.is_octet(*of) => Head::Octets(input.bytes()?),
        Node::Seq(of) => Head::Seq(Elements::Counted(input.varint()?, form(*of))),
        Node::Array(len, of) if shape.is_octet(*of) => Head::Octets(input.take(*len as usize)?),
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
