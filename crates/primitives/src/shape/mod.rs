//! [`Shape`]: the structure of a type's values. It lets two programs find out whether their
//! types match before any value is sent.
//!
//! A shape is derived only from the type's `Deserialize` implementation, see `probe`. It
//! contains the names of fields and variants, but not the name of the type itself. If a
//! type needs self-describing data (`serde_json::Value`, untagged and internally tagged
//! enums, flattened fields), its shape leaves that part unspecified, and its values are
//! encoded with field and variant names.

mod compare;
mod nested;
mod node;
mod positions;
mod probe;
mod recovery;
mod released;
#[cfg(test)]
mod tests;
mod text;
mod uuids;

pub use {
    crate::encoding::{Stored, WouldErase},
    compare::{Mismatch, Reading},
    node::{Field, Id, Node, Number, Record, Variant},
};
use {
    crate::{
        codec::{BoundedDecodeError, DecodeError, Versioned},
        datum::Datum,
    },
    bytes::Bytes,
    core::{
        fmt,
        hash::{Hash, Hasher},
    },
    serde::{Deserialize, Serialize, Serializer, ser::SerializeStruct},
    std::{
        collections::HashSet,
        sync::{Arc, OnceLock},
    },
};
pub(crate) use {
    compare::Range,
    probe::{Probed, probe},
};

/// Maximum size of an encoded shape in bytes. [`Shape::of`] returns `None` for larger shapes.
pub const MAX_WIRE_BYTES: usize = 32 << 10;
/// An enum that gives this as its name lists only its first variants, and its shape has only those.
#[doc(hidden)]
pub const FIRST_VARIANTS: &str = "$mosaik::FirstVariants";
pub(crate) const MAX_NODES: usize = 4_096;

/// Why a shape could not be parsed or built.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ShapeError(String);

/// The structure of a type's values.
///
/// Get one from a Rust type with [`Shape::of`], from text with `str::parse` (see
/// [`Shape::to_text`]), or from its parts with [`Shape::from_nodes`]. [`Shape::reads`] tells whether two types are
/// compatible.
///
/// Releases up to 0.7 described some types wrongly, and ids contain those descriptions. `==`, serde,
/// [`Shape::to_wire`] and [`Shape::outline`] therefore keep using them.
#[derive(Clone, Deserialize)]
pub struct Shape {
    nodes: Vec<Node>,
    #[serde(skip)]
    notes: Notes,
}

/// What is known about a type besides its nodes.
#[derive(Clone, Default)]
struct Notes {
    /// The shape that releases up to 0.7 give the type, if it has other nodes.
    released: Option<Arc<Shape>>,
    /// Whether the nodes may be those of such a release.
    is_unconfirmed: bool,
    /// See [`Shape::agreed_nodes`].
    agreed: OnceLock<Arc<[Node]>>,
    uuids: Option<Arc<uuids::Marks>>,
    /// Whether the collection that holds values of this type has UUIDs as keys.
    has_uuid_keys: bool,
    /// The type's other forms, in which unions are nested.
    nested: Vec<Arc<Shape>>,
    /// If this shape is such a form, the shape that its values have in the program.
    flat: Option<Arc<Shape>>,
    /// See [`Shape::with_defaults`].
    defaults: Vec<(Id, usize)>,
}

impl Shape {
    /// Marks the optional fields whose default is not `None`, each by its struct and its position.
    /// If a value lacks such a field, reading leaves the field out, for the program to fill in.
    #[doc(hidden)]
    #[must_use]
    pub fn with_defaults(mut self, fields: Vec<(Id, usize)>) -> Self {
        self.notes.defaults = fields;
        self
    }

    pub(crate) fn defaults(&self) -> &[(Id, usize)] {
        &self.notes.defaults
    }
}

impl PartialEq for Shape {
    fn eq(&self, other: &Self) -> bool {
        self.released().nodes == other.released().nodes
    }
}

impl Eq for Shape {}

impl Hash for Shape {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.released().nodes.hash(state);
    }
}

impl Serialize for Shape {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut shape = serializer.serialize_struct("Shape", 1)?;
        shape.serialize_field("nodes", &self.released().nodes)?;
        shape.end()
    }
}

#[expect(clippy::missing_fields_in_debug, reason = "the notes are private")]
impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shape").field("nodes", &self.nodes).finish()
    }
}

impl Versioned for Shape {
    const VERSION: u16 = 1;
}

impl Shape {
    /// The shape of a type, determined at the first call. `None` if the type has its own encoding,
    /// or if its shape is too large.
    pub fn of<D: Datum>() -> Option<Arc<Self>> {
        D::shape()
    }

    /// Builds a shape whose root is the first node.
    ///
    /// Fails if a node refers to a missing one, if a struct or enum repeats a name, or if there are
    /// more than 4,096 nodes or [`MAX_WIRE_BYTES`].
    pub fn from_nodes(nodes: Vec<Node>) -> Result<Self, ShapeError> {
        let shape = Self::unchecked(nodes);
        if shape.nodes.len() > MAX_NODES || shape.to_wire().len() > MAX_WIRE_BYTES {
            return Err(ShapeError("the type is too large".to_owned()));
        }
        if !shape.is_whole() {
            return Err(ShapeError("a node of the type is missing".to_owned()));
        }
        for node in &shape.nodes {
            let names: Vec<&str> = match node {
                Node::Struct(record) => (record.fields.iter())
                    .flat_map(|field| field.aliases.iter().chain([&field.name]))
                    .map(|name| &**name)
                    .collect(),
                Node::Enum(variants) => variants.iter().map(|variant| &*variant.name).collect(),
                _ => continue,
            };
            let mut seen = HashSet::new();
            if let Some(name) = names.into_iter().find(|name| !seen.insert(*name)) {
                return Err(ShapeError(format!(
                    "the name \"{}\" occurs twice",
                    Shown(name)
                )));
            }
        }
        Ok(shape)
    }

    fn unchecked(nodes: Vec<Node>) -> Self {
        Self {
            nodes,
            notes: Notes::default(),
        }
    }

    /// Returns the types within the shape, indexed by [`Id`]. The first is the root.
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    fn is_whole(&self) -> bool {
        let mut parts = self.nodes.iter().flat_map(Node::parts);
        (1..=MAX_NODES).contains(&self.nodes.len())
            && parts.all(|id| usize::from(id) < self.nodes.len())
    }

    /// Encodes the shape, to send it to other nodes.
    pub fn to_wire(&self) -> Bytes {
        self.to_versioned().unwrap_or_default()
    }

    /// Decodes the output of [`Shape::to_wire`].
    pub fn from_wire(bytes: &[u8]) -> Result<Self, BoundedDecodeError> {
        let shape = Self::from_versioned(bytes, MAX_WIRE_BYTES)?;
        if shape.is_whole() {
            Ok(shape.read_marks().read_exact())
        } else {
            Err(DecodeError::DeserializeBadEncoding.into())
        }
    }

    /// Returns `true` if any part of the type needs the self-describing encoding.
    pub fn needs_names(&self) -> bool {
        self.released().nodes.contains(&Node::Any)
    }

    /// Returns a short description of the type, such as `optional [struct]`. Fields and variants
    /// are omitted.
    pub fn outline(&self) -> String {
        self.released().outline_of(0, 0)
    }

    fn outline_of(&self, id: Id, depth: usize) -> String {
        if depth > SHOWN_DEPTH {
            return "...".to_owned();
        }
        let part = |id: Id| self.outline_of(id, depth + 1);
        match self.node(id) {
            Node::Struct(_) => "struct".to_owned(),
            Node::Enum(_) => "enum".to_owned(),
            Node::Option(of) => format!("optional {}", part(*of)),
            Node::Seq(of) => format!("[{}]", part(*of)),
            Node::Array(len, of) => format!("[{}; {len}]", part(*of)),
            Node::Tuple(of) => {
                let parts: Vec<_> = of.iter().map(|id| part(*id)).collect();
                format!("({})", parts.join(", "))
            }
            Node::Map(key, value) => format!("map from {} to {}", part(*key), part(*value)),
            _ => self.part(id).to_string(),
        }
    }

    /// Returns `true` if [`Shape::outline`] describes the type completely.
    pub fn is_outlined(&self) -> bool {
        let is_plain = |node: &Node| !matches!(node, Node::Struct(_) | Node::Enum(_) | Node::Any);
        self.released().nodes.iter().all(is_plain) && !self.outline().contains("...")
    }

    #[inline]
    pub(crate) fn node(&self, id: Id) -> &Node {
        &self.nodes[usize::from(id)]
    }

    /// Returns the fields of all structs in the type.
    pub(crate) fn fields(&self) -> impl Iterator<Item = &Field> {
        self.nodes.iter().flat_map(|node| match node {
            Node::Struct(record) => &*record.fields,
            _ => &[],
        })
    }
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::I8 => "i8",
            Self::I16 => "i16",
            Self::I32 => "i32",
            Self::I64 => "i64",
            Self::I128 => "i128",
            Self::U8 => "u8",
            Self::U16 => "u16",
            Self::U32 => "u32",
            Self::U64 => "u64",
            Self::U128 => "u128",
            Self::F32 => "f32",
            Self::F64 => "f64",
        })
    }
}

const SHOWN_DEPTH: usize = 3;
/// Maximum number of fields, elements or variants displayed per type.
const SHOWN_PARTS: usize = 12;
const SHOWN_NAME: usize = 64;

/// Displays a name truncated and escaped, because it may come from a peer.
pub(crate) struct Shown<'s>(pub(crate) &'s str);

impl fmt::Display for Shown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown: String = self.0.chars().take(SHOWN_NAME).collect();
        write!(f, "{}", shown.escape_debug())
    }
}

pub(crate) struct Part<'s> {
    shape: &'s Shape,
    id: Id,
    depth: usize,
}

impl Shape {
    pub(crate) fn part(&self, id: Id) -> Part<'_> {
        Part {
            shape: self,
            id,
            depth: 0,
        }
    }
}

impl fmt::Display for Part<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |id: Id| Part {
            shape: self.shape,
            id,
            depth: self.depth + 1,
        };
        if self.depth > SHOWN_DEPTH {
            return f.write_str("...");
        }
        match self.shape.node(self.id) {
            Node::Any => f.write_str("anything"),
            Node::Unit => f.write_str("nothing"),
            Node::Bool => f.write_str("bool"),
            Node::Number(number) => number.fmt(f),
            Node::Char => f.write_str("char"),
            Node::Text => f.write_str("text"),
            Node::Bytes => f.write_str("bytes"),
            Node::Option(of) => write!(f, "optional {}", part(*of)),
            Node::Seq(of) => write!(f, "[{}]", part(*of)),
            Node::Array(len, of) => write!(f, "[{}; {len}]", part(*of)),
            Node::Tuple(of) => {
                f.write_str("(")?;
                for (at, id) in of.iter().enumerate().take(SHOWN_PARTS) {
                    write!(f, "{}{}", if at == 0 { "" } else { ", " }, part(*id))?;
                }
                f.write_str(if of.len() > SHOWN_PARTS {
                    ", ...)"
                } else {
                    ")"
                })
            }
            Node::Map(key, value) => write!(f, "map from {} to {}", part(*key), part(*value)),
            Node::Struct(record) => {
                f.write_str("{")?;
                for (at, field) in record.fields.iter().enumerate().take(SHOWN_PARTS) {
                    let before = if at == 0 { " " } else { ", " };
                    write!(f, "{before}{}: {}", Shown(&field.name), part(field.of))?;
                }
                let is_cut = record.fields.len() > SHOWN_PARTS;
                f.write_str(if is_cut { ", ... }" } else { " }" })
            }
            Node::Enum(variants) => {
                f.write_str("one of")?;
                for (at, variant) in variants.iter().enumerate().take(SHOWN_PARTS) {
                    write!(
                        f,
                        "{} {}",
                        if at == 0 { "" } else { "," },
                        Shown(&variant.name)
                    )?;
                }
                f.write_str(if variants.len() > SHOWN_PARTS {
                    ", ..."
                } else {
                    ""
                })
            }
        }
    }
}

/// Writes a human-readable description, abbreviated for large types.
impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.part(0).fmt(f)
    }
}
