//! [`Node`]: one type within a shape.

use {
    core::iter,
    serde::{Deserialize, Serialize},
};

/// The index of a node in [`Shape::nodes`](super::Shape::nodes). The root is 0.
pub type Id = u16;

/// One type within a shape. It refers to its parts by index, so a type can contain itself.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Node {
    /// A self-describing or unknown type.
    Any,
    /// `()` or a unit struct.
    Unit,
    /// A boolean.
    Bool,
    /// An integer or a float.
    Number(Number),
    /// A character.
    Char,
    /// A string.
    Text,
    /// A byte string, such as `Bytes`. A `Vec<u8>` is a sequence.
    Bytes,
    /// An `Option`.
    Option(Id),
    /// A sequence or set.
    Seq(Id),
    /// A fixed-size array, or a tuple whose elements have one type: its length and element type.
    Array(u32, Id),
    /// A tuple or tuple struct.
    Tuple(Vec<Id>),
    /// A map: its key type and its value type.
    Map(Id, Id),
    /// A struct with named fields.
    Struct(Record),
    /// An enum, with its variants in the order of their declaration.
    Enum(Vec<Variant>),
}

/// One of Rust's number types. `usize` and `isize` count as 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each variant is named after its type")]
pub enum Number {
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    F32,
    F64,
}

/// The fields of a struct.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    /// The fields, in the order of their declaration.
    pub fields: Vec<Field>,
    /// Whether unknown fields are rejected.
    pub is_strict: bool,
}

/// A field of a struct.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Field {
    /// The name under which the field is written.
    pub name: Box<str>,
    /// Other names under which the field is read.
    pub aliases: Vec<Box<str>>,
    /// The field's type.
    pub of: Id,
    /// Whether decoding fails if the field is missing.
    pub is_required: bool,
    /// Whether the field is only assumed to be required, because an earlier field rejects all placeholders.
    #[serde(skip)]
    pub(crate) may_have_default: bool,
}

/// A variant of an enum.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Variant {
    /// The variant's name.
    pub name: Box<str>,
    /// The type of the variant's content, or `None` for a unit variant.
    pub of: Option<Id>,
}

impl Node {
    /// Returns the types that this type refers to directly.
    pub fn parts(&self) -> Box<dyn Iterator<Item = Id> + '_> {
        match self {
            Self::Any
            | Self::Unit
            | Self::Bool
            | Self::Number(_)
            | Self::Char
            | Self::Text
            | Self::Bytes => Box::new(iter::empty()),
            Self::Option(of) | Self::Seq(of) | Self::Array(_, of) => Box::new(iter::once(*of)),
            Self::Tuple(of) => Box::new(of.iter().copied()),
            Self::Map(key, value) => Box::new([*key, *value].into_iter()),
            Self::Struct(record) => Box::new(record.fields.iter().map(|field| field.of)),
            Self::Enum(variants) => Box::new(variants.iter().filter_map(|variant| variant.of)),
        }
    }

    /// Like [`Node::parts`], in the same order.
    pub(super) fn parts_mut(&mut self) -> Vec<&mut Id> {
        match self {
            Self::Option(of) | Self::Seq(of) | Self::Array(_, of) => vec![of],
            Self::Tuple(of) => of.iter_mut().collect(),
            Self::Map(key, value) => vec![key, value],
            Self::Struct(record) => record.fields.iter_mut().map(|it| &mut it.of).collect(),
            Self::Enum(variants) => variants
                .iter_mut()
                .filter_map(|it| it.of.as_mut())
                .collect(),
            _ => Vec::new(),
        }
    }

    /// Returns whether two nodes are equal apart from their parts' types, and from aliases and flags.
    #[doc(hidden)]
    pub fn is_like(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Struct(ours), Self::Struct(theirs)) => {
                let names = ours.fields.iter().map(|field| &field.name);
                names.eq(theirs.fields.iter().map(|field| &field.name))
            }
            (Self::Enum(ours), Self::Enum(theirs)) => {
                let heads = ours
                    .iter()
                    .map(|variant| (&variant.name, variant.of.is_some()));
                heads.eq(theirs
                    .iter()
                    .map(|variant| (&variant.name, variant.of.is_some())))
            }
            (Self::Tuple(ours), Self::Tuple(theirs)) => ours.len() == theirs.len(),
            (Self::Array(ours, _), Self::Array(theirs, _)) => ours == theirs,
            (Self::Option(_), Self::Option(_))
            | (Self::Seq(_), Self::Seq(_))
            | (Self::Map(..), Self::Map(..)) => true,
            _ => self == other,
        }
    }

    /// Returns the number of parts of a struct, tuple or array.
    pub(crate) const fn arity(&self) -> Option<usize> {
        match self {
            Self::Struct(record) => Some(record.fields.len()),
            Self::Tuple(of) => Some(of.len()),
            Self::Array(len, _) => Some(*len as usize),
            _ => None,
        }
    }

    /// Returns a measure of the work to copy or compare the node.
    pub(super) fn weight(&self) -> usize {
        let weigh = |name: &str| 1 + name.len() / 16;
        1 + match self {
            Self::Enum(variants) => variants.iter().map(|variant| weigh(&variant.name)).sum(),
            Self::Struct(record) => (record.fields.iter())
                .flat_map(|field| field.aliases.iter().chain([&field.name]))
                .map(|name| weigh(name))
                .sum(),
            other => other.parts().count(),
        }
    }

    /// Returns a copy with other indices for its parts.
    pub(super) fn renumbered(&self, mut new: impl FnMut(Id) -> Id) -> Self {
        let mut node = self.clone();
        for part in node.parts_mut() {
            *part = new(*part);
        }
        node
    }

    /// Returns the type of each element. The iterator is endless for a sequence or an array.
    pub(crate) fn elements(&self) -> Box<dyn Iterator<Item = Id> + '_> {
        match self {
            Self::Seq(of) | Self::Array(_, of) => Box::new(iter::repeat(*of)),
            _ => self.parts(),
        }
    }

    /// Returns the type of the element at position `at` of a sequence, array or tuple.
    pub(crate) fn element(&self, at: usize) -> Option<Id> {
        match self {
            Self::Seq(of) | Self::Array(_, of) => Some(*of),
            Self::Tuple(of) => of.get(at).copied(),
            _ => None,
        }
    }

    /// Returns the field of a struct that has this name or alias.
    pub(crate) fn field(&self, name: &str) -> Option<&Field> {
        match self {
            Self::Struct(record) => record.field(name),
            _ => None,
        }
    }

    /// Returns the type of the content of an enum's variant.
    pub(crate) fn content(&self, variant: &str) -> Option<Id> {
        match self {
            Self::Enum(all) => all.iter().find(|one| *one.name == *variant)?.of,
            _ => None,
        }
    }
}

impl Number {
    /// Returns whether a number that both types can hold has the same compact encoding in both.
    pub(super) fn is_encoded_as(self, other: Self) -> bool {
        let widest = |number| match number {
            Self::I16 | Self::I32 | Self::I64 => Self::I128,
            Self::U16 | Self::U32 | Self::U64 => Self::U128,
            number => number,
        };
        widest(self) == widest(other)
    }
}

impl Record {
    /// Creates a struct that ignores unknown fields.
    pub const fn new(fields: Vec<Field>) -> Self {
        Self {
            fields,
            is_strict: false,
        }
    }

    /// Returns the field that has this name or alias.
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.is_called(name))
    }
}

impl Field {
    /// Creates a required field without aliases.
    pub fn new(name: impl Into<Box<str>>, of: Id) -> Self {
        Self {
            name: name.into(),
            aliases: Vec::new(),
            of,
            is_required: true,
            may_have_default: false,
        }
    }
}

impl Variant {
    /// Creates a variant.
    pub fn new(name: impl Into<Box<str>>, of: Option<Id>) -> Self {
        Self {
            name: name.into(),
            of,
        }
    }
}
