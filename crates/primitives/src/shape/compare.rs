//! Checks whether one type can decode another type's values, and reports the differences if not.

use {
    super::{Field, Id, Node, Number, Record, Shape, Shown, Variant, recovery},
    crate::{datum::Datum, encoding::Unreadable},
    core::fmt,
    std::{collections::HashSet, sync::Arc},
};

const MAX_DIFFERENCES: usize = 8;
const MAX_DIFFERENCE_CHARS: usize = 400;
/// Maximum nesting depth compared. The decoder rejects deeper values.
const MAX_DEPTH: usize = 256;
const MAX_PAIRS: usize = 65_536;

/// The differences that prevent one type from decoding another type's values.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub struct Mismatch(Vec<String>);

impl Mismatch {
    /// Returns descriptions of the first few differences.
    pub fn differences(&self) -> &[String] {
        &self.0
    }
}

/// Decodes a producer's values as the consumer's type. `Reading::default()` assumes that
/// the two types are the same.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The producer's shape, unless it has the consumer's layout.
    writer: Option<Arc<Shape>>,
    /// The consumer's shape, if it is known only at run time.
    reader: Option<Arc<Shape>>,
}

impl Reading {
    /// Decodes values of the shape `writer` by name, even if [`Shape::reads`] rejects that shape.
    /// Only the values that do not fit then fail, such as those with an unknown variant.
    pub const fn by_name(writer: Arc<Shape>) -> Self {
        Self {
            writer: Some(writer),
            reader: None,
        }
    }

    /// Sets the consumer's shape, for a type that gets its shape at run time.
    #[must_use]
    pub fn into_shape(self, reader: Option<Arc<Shape>>) -> Self {
        Self { reader, ..self }
    }

    /// Decodes a value sent by the producer.
    pub fn decode<D: Datum>(&self, bytes: &[u8]) -> Result<D, Unreadable> {
        let writer = self.writer.as_deref();
        match &self.reader {
            None => D::decode_from(writer, bytes),
            Some(reader) => D::decode_as(reader, writer.unwrap_or(reader), bytes),
        }
    }

    /// Returns `true` if both types have the same layout, so that values need no translation.
    pub const fn is_direct(&self) -> bool {
        self.writer.is_none()
    }
}

impl Shape {
    /// Checks that this type can decode values of the shape `writer`, and returns the decoder.
    ///
    /// Self-describing parts always pass, because they can only be checked when a value is decoded.
    pub fn reads(&self, writer: &Arc<Self>) -> Result<Reading, Mismatch> {
        match self.compared_to(writer).differences {
            found if !found.is_empty() => Err(Mismatch(found)),
            _ => Ok(self.lenient_reading(writer)),
        }
    }

    /// Returns the decoder for values of the shape `writer`, even if only some of them fit this type.
    #[doc(hidden)]
    pub fn lenient_reading(&self, writer: &Arc<Self>) -> Reading {
        if self.is_laid_out_as(writer) || self.confirms(writer) {
            return Reading::default();
        }
        Reading::by_name(
            self.corrected(writer)
                .map_or_else(|| Arc::clone(writer), Arc::new),
        )
    }

    /// Returns what this type knows better about the values of an earlier release than their shape `writer`.
    pub(crate) fn corrected(&self, writer: &Self) -> Option<Self> {
        if self.confirms(writer) {
            return self.notes.released.is_some().then(|| self.clone());
        }
        writer.doubtful_variant()?;
        let mut pairs: Vec<_> = Comparison::run(self, writer, true)
            .seen
            .into_iter()
            .collect();
        pairs.sort_unstable();
        Some(recovery::recovered(self, writer, &pairs))
    }

    /// Returns `true` if unknown variants are all that keeps this type from decoding the values of
    /// the shape `writer`.
    pub fn lacks_only_variants_of(&self, writer: &Self) -> bool {
        self.compared_to(writer).conflicts() == 0
    }

    /// Returns `true` if this type has every field and variant of the shape `writer`.
    pub(crate) fn covers(&self, writer: &Self) -> bool {
        let findings = self.compared_to(writer);
        findings.reported == 0 && !findings.may_skip
    }

    fn compared_to(&self, writer: &Self) -> Findings {
        let corrected = self.corrected(writer);
        let exact = Comparison::run(self, corrected.as_ref().unwrap_or(writer), false).findings;
        // A reader of an earlier release has described itself with the faults of the writer's released shape.
        if self.notes.is_unconfirmed && exact.reported > 0 {
            let released = Comparison::run(self, writer.released(), false).findings;
            if released.conflicts() == 0 {
                return released;
            }
        }
        exact
    }

    pub(crate) fn is_laid_out_as(&self, other: &Self) -> bool {
        let same_fields = |a: &Record, b: &Record| {
            let mut pairs = a.fields.iter().zip(&b.fields);
            a.fields.len() == b.fields.len() && pairs.all(|(a, b)| a.name == b.name && a.of == b.of)
        };
        let mut pairs = self.nodes.iter().zip(&other.nodes);
        self.nodes.len() == other.nodes.len()
            && pairs.all(|pair| match pair {
                (Node::Struct(a), Node::Struct(b)) => same_fields(a, b),
                (a, b) => a == b,
            })
    }
}

struct Comparison<'s> {
    reader: &'s Shape,
    writer: &'s Shape,
    /// The (reader, writer) node pairs visited so far, to stop at recursive types.
    seen: HashSet<(Id, Id)>,
    path: Vec<String>,
    depth: usize,
    skips_hidden_variants: bool,
    findings: Findings,
}

#[derive(Default)]
struct Findings {
    /// Descriptions of the first few differences.
    differences: Vec<String>,
    /// The number of all differences, and of those that are variants unknown to the reader.
    reported: usize,
    unknown_variants: usize,
    /// Whether the reader may skip parts of the writer's values.
    may_skip: bool,
}

impl Findings {
    const fn conflicts(&self) -> usize {
        self.reported - self.unknown_variants
    }
}

impl<'s> Comparison<'s> {
    fn run(reader: &'s Shape, writer: &'s Shape, skips_hidden_variants: bool) -> Self {
        let mut comparison = Self {
            reader,
            writer,
            seen: HashSet::new(),
            path: Vec::new(),
            depth: 0,
            skips_hidden_variants,
            findings: Findings::default(),
        };
        comparison.compare(0, 0);
        comparison
    }

    fn differ(&mut self, what: fmt::Arguments<'_>) {
        let text = match &*self.path {
            [] => what.to_string(),
            path => format!("field \"{}\": {what}", path.join(".")),
        };
        self.report(&text);
    }

    fn differ_at(&mut self, field: &str, what: &str) {
        self.path.push(Shown(field).to_string());
        let text = format!("field \"{}\" {what}", self.path.join("."));
        self.path.pop();
        self.report(&text);
    }

    fn report(&mut self, text: &str) {
        self.findings.reported += 1;
        if self.findings.differences.len() < MAX_DIFFERENCES {
            let text = text.chars().take(MAX_DIFFERENCE_CHARS).collect();
            self.findings.differences.push(text);
        }
    }

    fn within(&mut self, name: &str, reader: Id, writer: Id) {
        self.path.push(Shown(name).to_string());
        self.compare(reader, writer);
        self.path.pop();
    }

    fn compare(&mut self, reader: Id, writer: Id) {
        let is_enough = self.depth >= MAX_DEPTH || self.seen.len() >= MAX_PAIRS;
        self.findings.may_skip |= is_enough;
        if is_enough || !self.seen.insert((reader, writer)) {
            return;
        }
        self.depth += 1;
        self.compare_parts(reader, writer);
        self.depth -= 1;
    }

    fn compare_parts(&mut self, reader: Id, writer: Id) {
        let (r, w) = (self.reader.node(reader), self.writer.node(writer));
        match (r, w) {
            (Node::Any, _) | (_, Node::Any) => self.findings.may_skip = true,
            (Node::Option(_), Node::Unit) | (Node::Text, Node::Char) => {}
            (Node::Option(r), Node::Option(w)) => self.compare(*r, *w),
            (Node::Option(r), _) => self.compare(*r, writer),
            (Node::Number(r), Node::Number(w)) if w.fits(*r) => {}
            (Node::Text | Node::Bytes, _) if self.writer.is_octets(w) => {}
            (Node::Seq(of), Node::Text | Node::Bytes) if self.reader.is_octet(*of) => {}
            (Node::Seq(r), Node::Seq(w) | Node::Array(_, w)) => self.within("[]", *r, *w),
            (Node::Array(r_len, r), Node::Array(w_len, w)) if r_len == w_len => {
                self.within("[]", *r, *w);
            }
            (Node::Seq(r), Node::Tuple(w)) => {
                for (at, w) in w.iter().enumerate() {
                    self.within(&at.to_string(), *r, *w);
                }
            }
            (Node::Map(r_key, r), Node::Map(w_key, w)) => {
                self.within("key", *r_key, *w_key);
                self.within("[]", *r, *w);
            }
            (Node::Map(key, r), Node::Struct(w)) if self.reader.takes_names(*key) => {
                for field in &w.fields {
                    self.within(&field.name, *r, field.of);
                }
            }
            (Node::Struct(r), Node::Map(key, w)) if self.writer.takes_names(*key) => {
                self.findings.may_skip = true;
                for field in &r.fields {
                    self.within(&field.name, field.of, *w);
                }
            }
            (Node::Struct(r), Node::Struct(w)) => self.compare_fields(r, w),
            (Node::Enum(r), Node::Enum(w)) => self.compare_variants(r, w),
            (r, w) if core::mem::discriminant(r) == core::mem::discriminant(w) && is_plain(r) => {}
            (r, w) if r.arity().is_some() && r.arity() == w.arity() => {
                for (at, (r, w)) in elements(r).zip(elements(w)).enumerate() {
                    self.within(&at.to_string(), r, w);
                }
            }
            _ => self.differ_whole(reader, writer),
        }
    }

    fn differ_whole(&mut self, reader: Id, writer: Id) {
        let (reader, writer) = (self.reader.part(reader), self.writer.part(writer));
        self.differ(format_args!(
            "the producer sends {writer}, the consumer reads {reader}"
        ));
    }

    fn compare_fields(&mut self, reader: &'s Record, writer: &'s Record) {
        for field in &reader.fields {
            match writer
                .fields
                .iter()
                .find(|sent| field.is_called(&sent.name))
            {
                Some(sent) => self.within(&field.name, field.of, sent.of),
                None if field.is_required && !field.may_have_default => {
                    self.differ_at(&field.name, "is missing: the producer does not send it");
                }
                None => {}
            }
        }
        for sent in &writer.fields {
            if reader.field(&sent.name).is_none() {
                self.findings.may_skip = true;
                if reader.is_strict {
                    self.differ_at(&sent.name, "is refused by the consumer");
                }
            }
        }
    }

    fn compare_variants(&mut self, reader: &'s [Variant], writer: &'s [Variant]) {
        let skipped = self.writer.hidden_among(if self.skips_hidden_variants {
            writer
        } else {
            &[]
        });
        for (at, sent) in writer.iter().enumerate() {
            if skipped
                .binary_search_by_key(&at, |(hidden, _)| *hidden)
                .is_ok()
            {
                continue;
            }
            let name = Shown(&sent.name);
            let Some(known) = reader.iter().find(|known| known.name == sent.name) else {
                self.findings.unknown_variants += 1;
                self.differ(format_args!(
                    "the producer sends the variant \"{name}\", the consumer does not know it"
                ));
                continue;
            };
            match (known.of, sent.of) {
                (None, None) => {}
                (Some(known), Some(sent_of)) => self.within(&sent.name, known, sent_of),
                (Some(of), None)
                    if matches!(self.reader.node(of), Node::Unit | Node::Option(_)) => {}
                (None, Some(of)) if matches!(self.writer.node(of), Node::Unit) => {}
                (known, sent) => {
                    let [sent, known] = [sent, known].map(|of| of.map_or("nothing", |_| "a value"));
                    self.differ(format_args!(
                        "the variant \"{name}\" holds {sent} at the producer, and {known} at the consumer"
                    ));
                }
            }
        }
    }
}

impl Field {
    pub(crate) fn is_called(&self, name: &str) -> bool {
        *self.name == *name || self.aliases.iter().any(|alias| **alias == *name)
    }
}

impl Shape {
    pub(crate) fn is_octet(&self, id: Id) -> bool {
        matches!(self.node(id), Node::Number(Number::U8))
    }

    pub(super) fn is_octets(&self, node: &Node) -> bool {
        match node {
            Node::Text | Node::Bytes => true,
            Node::Seq(of) | Node::Array(_, of) => self.is_octet(*of),
            _ => false,
        }
    }

    /// Returns `true` if the map key type `key` can represent field names.
    fn takes_names(&self, key: Id) -> bool {
        matches!(self.node(key), Node::Any | Node::Text | Node::Enum(_))
    }
}

/// Returns `true` if `node` has no parameters, so that comparing discriminants is enough.
const fn is_plain(node: &Node) -> bool {
    matches!(
        node,
        Node::Unit | Node::Bool | Node::Char | Node::Text | Node::Bytes
    )
}

/// Iterates over the element types of an array, tuple or struct, which are compared by position.
/// For an array, repeats the element type `MAX_NODES` times instead of once per element, so that a
/// huge declared length cannot slow the comparison.
fn elements(node: &Node) -> impl Iterator<Item = Id> {
    node.elements().take(match node {
        Node::Array(..) => super::MAX_NODES,
        _ => usize::MAX,
    })
}

impl Number {
    /// Returns `true` if `other` can represent every value of this type exactly.
    const fn fits(self, other: Self) -> bool {
        let (from, to) = (self.range(), other.range());
        match (from, to) {
            (Range::Unsigned(from), Range::Unsigned(to))
            | (Range::Signed(from), Range::Signed(to))
            | (Range::Signed(from) | Range::Float(from), Range::Float(to)) => from <= to,
            (Range::Unsigned(from), Range::Signed(to) | Range::Float(to)) => from < to,
            (_, Range::Unsigned(_)) | (Range::Float(_), _) => false,
        }
    }

    pub(crate) const fn range(self) -> Range {
        match self {
            Self::I8 => Range::Signed(8),
            Self::I16 => Range::Signed(16),
            Self::I32 => Range::Signed(32),
            Self::I64 => Range::Signed(64),
            Self::I128 => Range::Signed(128),
            Self::U8 => Range::Unsigned(8),
            Self::U16 => Range::Unsigned(16),
            Self::U32 => Range::Unsigned(32),
            Self::U64 => Range::Unsigned(64),
            Self::U128 => Range::Unsigned(128),
            Self::F32 => Range::Float(24),
            Self::F64 => Range::Float(53),
        }
    }
}

/// The bit width of an integer type, or the significand width of a float type.
#[derive(Clone, Copy)]
pub(crate) enum Range {
    Unsigned(u8),
    Signed(u8),
    Float(u8),
}
