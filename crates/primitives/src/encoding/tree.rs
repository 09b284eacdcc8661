//! [`Tree`]: a value decoded without its Rust type, so that no field is skipped.

use {
    super::{
        MARKER,
        named::{Named, Tag},
        reader::{Elements, Form, Head, Input, Unreadable, Value},
    },
    crate::{codec::EncodeError, shape::Shape},
    bytes::BytesMut,
    core::hash::{Hash, Hasher},
    serde::Serializer,
    std::{collections::HashMap, hash::DefaultHasher},
};

/// Maximum number of nodes in a tree. A node takes much more memory than its encoding.
const MAX_PARTS: usize = 1 << 20;
/// The length from which a sequence of bytes is one node. It exceeds that of any set of bytes.
const MIN_OCTETS: usize = 1 << 10;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tree<'a> {
    Leaf(Leaf<'a>),
    Some(Box<Self>),
    Seq(Vec<Self>),
    /// A long sequence of numbers below 256, such as a `Vec<u8>` in the encoding with names.
    Octets(Vec<u8>),
    /// Keys and values. The keys of a struct are texts.
    Record(Kind, Vec<(Self, Self)>),
    Variant(&'a str, Option<Box<Self>>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Struct,
    /// A map, or a struct with flattened fields.
    Map,
}

/// A value without parts. Floats are kept as their bits, so that every leaf equals itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Leaf<'a> {
    Unit,
    None,
    Bool(bool),
    Unsigned(u128),
    Signed(i128),
    F32(u32),
    F64(u64),
    Char(char),
    Text(&'a str),
    Bytes(&'a [u8]),
}

/// Whether [`Tree::digest`] depends on the order of sequences.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Matters,
    /// For comparing two instances of a type that may contain a `HashSet`.
    Ignored,
}

struct Parser<'a> {
    input: Input<'a>,
    parts: usize,
}

impl<'a> Parser<'a> {
    fn count(&mut self, parts: usize) -> Result<(), Unreadable> {
        self.parts += parts;
        if self.parts > MAX_PARTS {
            return Err(Unreadable::new(format_args!(
                "the value has more than {MAX_PARTS} parts"
            )));
        }
        Ok(())
    }

    fn seq(&mut self, mut elements: Elements<'a>, depth: u16) -> Result<Tree<'a>, Unreadable> {
        let (mut octets, mut others) = (Vec::new(), Vec::new());
        while let Some(form) = elements.next(&mut self.input)? {
            match self.tree(form, depth)? {
                Tree::Leaf(Leaf::Unsigned(number @ 0..=255)) if others.is_empty() => {
                    self.parts -= 1;
                    octets.push(number as u8);
                }
                other => others.push(other),
            }
        }
        if others.is_empty() && octets.len() >= MIN_OCTETS {
            return Ok(Tree::Octets(octets));
        }
        self.count(octets.len())?;
        let number = |octet: u8| Tree::Leaf(Leaf::Unsigned(octet.into()));
        Ok(Tree::Seq(
            octets.into_iter().map(number).chain(others).collect(),
        ))
    }

    fn tree(&mut self, form: Form<'a>, depth: u16) -> Result<Tree<'a>, Unreadable> {
        self.count(1)?;
        let head = Value::within(&mut self.input, form, depth)?.head;
        let depth = depth + 1;
        Ok(Tree::Leaf(match head {
            Head::Unit => Leaf::Unit,
            Head::None => Leaf::None,
            Head::Bool(value) => Leaf::Bool(value),
            Head::Unsigned(value) => Leaf::Unsigned(value.into()),
            Head::WideUnsigned(value) => Leaf::Unsigned(value),
            Head::Signed(value) => Leaf::Signed(value.into()),
            Head::WideSigned(value) => Leaf::Signed(value),
            Head::F32(value) => Leaf::F32(value.to_bits()),
            Head::F64(value) => Leaf::F64(value.to_bits()),
            Head::Char(value) => Leaf::Char(value),
            Head::Text(value) => Leaf::Text(value),
            Head::Bytes(value) | Head::Octets(value) => Leaf::Bytes(value),
            Head::Some(form) => return Ok(Tree::Some(Box::new(self.tree(form, depth)?))),
            Head::Variant(name, form) => {
                let of = form.map(|form| self.tree(form, depth)).transpose()?;
                return Ok(Tree::Variant(name, of.map(Box::new)));
            }
            Head::Seq(elements) => return self.seq(elements, depth),
            Head::Map(mut entries) => {
                let mut all = Vec::new();
                while let Some((key, value)) = entries.next(&mut self.input)? {
                    all.push((self.tree(key, depth)?, self.tree(value, depth)?));
                }
                return Ok(Tree::Record(Kind::Map, all));
            }
            Head::Struct(mut fields) => {
                let mut all = Vec::new();
                while let Some((name, value)) = fields.next(&mut self.input)? {
                    all.push((Tree::Leaf(Leaf::Text(name)), self.tree(value, depth)?));
                }
                return Ok(Tree::Record(Kind::Struct, all));
            }
        }))
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl<'a> Tree<'a> {
    /// Parses a value in either encoding. `writer` is the shape of the type that encoded it.
    pub(super) fn parse(writer: &'a Shape, bytes: &'a [u8]) -> Result<Self, Unreadable> {
        match bytes.strip_prefix(&MARKER) {
            Some(named) => Self::parse_as(Form::Named, named),
            None => Self::parse_as(Form::Shaped(writer, 0), bytes),
        }
    }

    pub(super) fn parse_as(form: Form<'a>, bytes: &'a [u8]) -> Result<Self, Unreadable> {
        let input = Input::new(bytes);
        Parser { input, parts: 0 }.tree(form, 0)
    }

    /// Encodes the tree with names, so that it can be decoded without a shape.
    pub(super) fn encode(&self) -> Result<BytesMut, EncodeError> {
        let mut bytes = BytesMut::from(&MARKER[..]);
        self.write(&mut Named::new(&mut bytes))?;
        Ok(bytes)
    }

    fn write<'b>(&'b self, out: &mut Named<'b>) -> Result<(), EncodeError> {
        match self {
            Self::Leaf(leaf) => leaf.write(out)?,
            Self::Some(value) => {
                out.tag(Tag::Some);
                value.write(out)?;
            }
            Self::Seq(elements) => {
                out.tag(Tag::Seq);
                elements.iter().try_for_each(|one| one.write(out))?;
                out.tag(Tag::End);
            }
            Self::Octets(octets) => out.collect_seq(octets)?,
            Self::Record(Kind::Map, entries) => {
                out.tag(Tag::Map);
                for (key, value) in entries {
                    key.write(out)?;
                    value.write(out)?;
                }
                out.tag(Tag::End);
            }
            Self::Record(Kind::Struct, fields) => {
                out.tag(Tag::Struct);
                for (name, value) in fields {
                    out.name(name.text().ok_or(EncodeError::SerdeSerCustom)?);
                    value.write(out)?;
                }
                out.end_struct();
            }
            Self::Variant(name, None) => {
                out.tag(Tag::UnitVariant);
                out.name(name);
            }
            Self::Variant(name, Some(value)) => {
                out.tag(Tag::Variant);
                out.name(name);
                value.write(out)?;
            }
        }
        Ok(())
    }

    pub(super) const fn text(&self) -> Option<&'a str> {
        match self {
            Self::Leaf(Leaf::Text(text)) => Some(*text),
            _ => None,
        }
    }

    /// Returns the text in a struct's first field, where serde puts the variant of an internally
    /// tagged enum.
    pub(super) fn tag(&self) -> Option<&'a str> {
        match self {
            Self::Record(Kind::Struct, fields) => fields.first()?.1.text(),
            _ => None,
        }
    }

    /// Calls `visit` for the tree and all values within it, but not for keys.
    pub(super) fn walk(&self, visit: &mut impl FnMut(&Self)) {
        visit(self);
        match self {
            Self::Leaf(_) | Self::Octets(_) | Self::Variant(_, None) => {}
            Self::Some(value) | Self::Variant(_, Some(value)) => value.walk(visit),
            Self::Seq(elements) => elements.iter().for_each(|one| one.walk(visit)),
            Self::Record(_, entries) => entries.iter().for_each(|(_, one)| one.walk(visit)),
        }
    }

    /// Returns a hash of the content, which does not depend on the order of fields or entries.
    pub(super) fn digest(&self, order: Order) -> u64 {
        let of = |tree: &Self| tree.digest(order);
        match self {
            Self::Leaf(leaf) => hash((0, leaf)),
            Self::Some(value) => hash((1, of(value))),
            Self::Variant(name, value) => hash((2, name, value.as_deref().map(of))),
            Self::Seq(elements) if order == Order::Matters => {
                elements.iter().fold(3, |all, one| hash((all, of(one))))
            }
            Self::Seq(elements) => hash((4, elements.iter().map(of).fold(0, u64::wrapping_add))),
            Self::Record(_, entries) => {
                let each = entries.iter().map(|(key, one)| hash((of(key), of(one))));
                hash((5, each.fold(0, u64::wrapping_add)))
            }
            Self::Octets(octets) => hash((6, octets)),
        }
    }

    /// Returns whether the tree has a field, key or variant that `other` lacks. Names are counted
    /// by their path without positions, because decoding may reorder the elements of a set.
    pub(super) fn exceeds(&self, other: &Self) -> bool {
        let mut surplus = HashMap::new();
        self.count_names(0, 1, &mut surplus);
        other.count_names(0, -1, &mut surplus);
        surplus.values().any(|count| *count > 0)
    }

    fn count_names(&self, path: u64, weight: i64, counts: &mut HashMap<u64, i64>) {
        let count = |counts: &mut HashMap<u64, i64>, name: &Self| {
            let path = hash((path, name.digest(Order::Ignored)));
            *counts.entry(path).or_default() += weight;
            path
        };
        match self {
            Self::Leaf(_) | Self::Octets(_) => {}
            Self::Some(value) => value.count_names(path, weight, counts),
            Self::Seq(elements) => {
                for element in elements {
                    element.count_names(path, weight, counts);
                }
            }
            Self::Variant(name, value) => {
                let path = count(counts, &Self::Leaf(Leaf::Text(name)));
                if let Some(value) = value {
                    value.count_names(path, weight, counts);
                }
            }
            Self::Record(_, entries) => {
                for (at, (key, value)) in entries.iter().enumerate() {
                    let path = count(counts, key);
                    // A tag names a variant. The other tree may have its fields in another order.
                    let is_tag = at == 0 && self.tag().is_some();
                    if value.text().is_some() && (is_tag || weight < 0) {
                        count(counts, value);
                    }
                    value.count_names(path, weight, counts);
                }
            }
        }
    }
}

impl Leaf<'_> {
    fn write(self, out: &mut Named<'_>) -> Result<(), EncodeError> {
        match self {
            Self::Unit => out.serialize_unit(),
            Self::None => out.serialize_none(),
            Self::Bool(value) => out.serialize_bool(value),
            Self::Unsigned(value) => out.serialize_u128(value),
            Self::Signed(value) => out.serialize_i128(value),
            Self::F32(bits) => out.serialize_f32(f32::from_bits(bits)),
            Self::F64(bits) => out.serialize_f64(f64::from_bits(bits)),
            Self::Char(value) => out.serialize_char(value),
            Self::Text(value) => out.serialize_str(value),
            Self::Bytes(value) => out.serialize_bytes(value),
        }
    }
}
