//! [`Schema`]: the types that a collection's values were written with.
//!
//! Value types can evolve: a type may be renamed, moved, or gain fields with defaults. Stored
//! values are never rewritten. Each writer declares its type once in the replicated state, and
//! readers with a different type convert values by field name.

use {
    super::item::{Fingerprint, Raw},
    mosaik_primitives::{
        Datum, Digest,
        shape::{Node, Reading, Shape},
        stable_type_name,
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// The type fingerprint reserved for collections that store only keys, and for undeclared types.
const NO_VALUES: Fingerprint = 0;
/// Maximum number of value types per collection.
const MAX_SCHEMAS: usize = 256;
const NAME_BYTES: usize = 256;

/// Describes a Rust type that a program uses for a collection's values.
#[derive(Clone, Debug)]
pub struct Schema {
    pub fingerprint: Fingerprint,
    pub name: String,
    /// The type's structure, or `None` if it has a custom encoding.
    shape: Option<Arc<Shape>>,
    wire: Vec<u8>,
    /// Whether the program's values are dynamic, so that decoding needs `shape`.
    pub is_dynamic: bool,
    /// The forms of the type with nested unions. See [`Schemas::form_of`].
    nested: Vec<Self>,
}

/// The serialized form of a [`Schema`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declared<'a> {
    pub fingerprint: Fingerprint,
    pub name: &'a str,
    #[serde(borrow)]
    pub shape: Raw<'a>,
}

impl Schema {
    pub fn of<V: Datum>() -> Self {
        Self::new(Shape::of::<V>(), &stable_type_name::<V>())
    }

    /// Returns the schema of a type that is known only by its shape.
    pub fn of_shape(shape: Shape) -> Self {
        let name = shape.to_string();
        Self::new(Some(Arc::new(shape)), &name)
    }

    /// Returns the schema of a program whose dynamic values have the first of these forms of one type.
    pub fn of_values<'s>(forms: impl Iterator<Item = &'s Shape>) -> Option<Self> {
        let mut forms = forms.map(|shape| Self {
            is_dynamic: true,
            ..Self::of_shape(shape.clone())
        });
        let first = forms.next()?;
        Some(Self {
            nested: forms.collect(),
            ..first
        })
    }

    pub const fn has_nested_forms(&self) -> bool {
        !self.nested.is_empty()
    }

    /// Returns this form alone. Values that have been encoded must keep their form if the declared types change.
    pub fn alone(&self) -> Self {
        Self {
            name: self.name.clone(),
            shape: self.shape.clone(),
            wire: self.wire.clone(),
            nested: Vec::new(),
            ..*self
        }
    }

    /// Makes the declaration of this type say that the collection's keys are UUIDs.
    pub fn mark_uuid_keys(&mut self) {
        if let Some(shape) = self.shape.as_deref().filter(|_| !self.is_undeclared()) {
            self.wire = shape.clone().with_uuid_keys().to_marked_wire().into();
        }
    }

    /// Makes `reading` convert dynamic values to this type. A Rust type needs no such help.
    pub fn complete(&self, reading: Reading) -> Reading {
        if self.is_dynamic {
            reading.into_shape(self.shape.clone())
        } else {
            reading
        }
    }

    /// Returns a schema that is never declared. Readers cannot look its shape up, so its values must
    /// be encoded with their field names.
    pub fn undeclared(shape: Arc<Shape>) -> Self {
        Self {
            name: shape.to_string(),
            shape: Some(shape),
            ..Self::none()
        }
    }

    pub const fn is_undeclared(&self) -> bool {
        self.fingerprint == NO_VALUES
    }

    /// Returns whether this is a program's type to which another version can add fields or variants.
    pub fn can_evolve(&self) -> bool {
        let is_open = |node: &Node| matches!(node, Node::Struct(_) | Node::Enum(_) | Node::Any);
        let shape = self.shape.as_ref().filter(|_| !self.is_undeclared());
        shape.is_some_and(|shape| shape.nodes().iter().any(is_open))
    }

    fn new(shape: Option<Arc<Shape>>, name: &str) -> Self {
        let wire = shape
            .as_ref()
            .map_or_else(Vec::new, |shape| shape.to_marked_wire().into());
        // Hash the type's structure, or its name if a custom encoding hides the structure.
        let digest = match &shape {
            Some(shape) => Digest::hash(&shape.to_exact_wire()),
            None => Digest::hash(name.as_bytes()),
        };
        let fingerprint = digest.as_bytes().first_chunk().copied();
        Self {
            fingerprint: u32::from_le_bytes(fingerprint.expect("a digest has 32 bytes")),
            name: name.chars().take(NAME_BYTES / 4).collect(),
            shape,
            wire,
            is_dynamic: false,
            nested: Vec::new(),
        }
    }

    /// Returns the schema of collections whose items have no values.
    pub fn none() -> Self {
        Self {
            fingerprint: NO_VALUES,
            name: String::new(),
            shape: None,
            wire: Vec::new(),
            is_dynamic: false,
            nested: Vec::new(),
        }
    }

    pub const fn shape(&self) -> Option<&Arc<Shape>> {
        self.shape.as_ref()
    }

    pub fn from_declared(declared: &Declared<'_>) -> Self {
        Self {
            fingerprint: declared.fingerprint,
            name: declared.name.to_owned(),
            shape: Shape::from_wire(declared.shape.0).ok().map(Arc::new),
            wire: declared.shape.0.to_owned(),
            is_dynamic: false,
            nested: Vec::new(),
        }
    }

    pub fn declared(&self) -> Declared<'_> {
        Declared {
            fingerprint: self.fingerprint,
            name: &self.name,
            shape: Raw(&self.wire),
        }
    }

    /// Returns the conversion from `other` to this type, or why they are incompatible.
    pub fn reads(&self, other: &Self) -> Result<Reading, String> {
        match (&self.shape, &other.shape) {
            _ if self.fingerprint == other.fingerprint => Ok(Reading::default()),
            (Some(ours), Some(theirs)) => ours.reads(theirs).map_err(|why| why.to_string()),
            _ => Err("types with custom encodings cannot be converted".to_owned()),
        }
    }

    /// Returns whether this is the exact declaration of the type that an earlier release has declared as `other`.
    fn confirms(&self, other: &Self) -> bool {
        let shapes = self.shape.as_ref().zip(other.shape.as_ref());
        shapes.is_some_and(|(ours, theirs)| ours.confirms(theirs))
    }

    /// Returns the conversion with which a program of this type reads the values of `writer` as
    /// dynamic values. It fails for the values that do not fit this type.
    pub fn dynamic_reading(&self, writer: &Self) -> Option<Reading> {
        let reading = self.shape.as_ref()?.lenient_reading(writer.shape.as_ref()?);
        Some(reading.into_shape(self.shape.clone()))
    }

    /// Returns whether `other` reads all values of this type, and differs only by added variants.
    pub fn is_extended_by(&self, other: &Self) -> bool {
        let shapes = self.shape.as_ref().zip(other.shape.as_ref());
        shapes.is_some_and(|(ours, theirs)| ours.lacks_only_variants_of(theirs))
            && other.reads(self).is_ok()
    }
}

/// A collection's value types, in declaration order.
#[derive(Clone, Debug, Default)]
pub struct Schemas(Vec<Arc<Schema>>);

impl Schemas {
    pub fn get(&self, fingerprint: Fingerprint) -> Option<&Arc<Schema>> {
        self.0.iter().find(|one| one.fingerprint == fingerprint)
    }

    /// Returns whether `schema` is already declared or needs no declaration.
    pub fn has(&self, schema: &Schema) -> bool {
        self.knows(schema.fingerprint)
    }

    pub fn knows(&self, fingerprint: Fingerprint) -> bool {
        fingerprint == NO_VALUES || self.get(fingerprint).is_some()
    }

    /// Returns a number that changes with the list of types.
    pub fn stamp(&self) -> u64 {
        self.0.iter().fold(0, |stamp: u64, one| {
            (stamp ^ u64::from(one.fingerprint)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
        })
    }

    /// Registers a value type, and returns whether it was added. If the description of its
    /// structure cannot be decoded, the type is registered without one.
    pub fn declare(&mut self, declared: &Declared<'_>) -> bool {
        let is_known = self.get(declared.fingerprint).is_some();
        if is_known || self.0.len() == MAX_SCHEMAS || declared.name.len() > NAME_BYTES {
            return false;
        }
        self.0.push(Arc::new(Schema::from_declared(declared)));
        true
    }

    pub fn iter(&self) -> core::slice::Iter<'_, Arc<Schema>> {
        self.0.iter()
    }

    /// Returns the form of `ours` with which to read and write: the flat one, unless the declared types nest unions.
    pub fn form_of<'s>(&self, ours: &'s Schema) -> &'s Schema {
        let Some(first) = self.0.first().filter(|_| ours.has_nested_forms()) else {
            return ours;
        };
        let forms = || core::iter::once(ours).chain(&ours.nested);
        let declared = self
            .0
            .iter()
            .find_map(|theirs| forms().find(|it| it.fingerprint == theirs.fingerprint));
        declared
            .or_else(|| forms().find(|it| it.reads(first).is_ok() || it.is_extended_by(first)))
            .unwrap_or(ours)
    }

    /// Returns the first type that was declared before `ours` and is incompatible with `ours`,
    /// together with the reason. A type with more variants is compatible, so that the previous
    /// version of a program can write to a collection that the next version has created.
    pub fn mismatch(&self, ours: &Schema) -> Option<(&Schema, String)> {
        let ours = self.form_of(ours);
        // A type keeps the place at which an earlier release has declared it.
        let before = |one: &&Arc<Schema>| {
            let exact = self.exact(one);
            ![one.fingerprint, exact.fingerprint].contains(&ours.fingerprint)
                && !ours.confirms(exact)
        };
        let mut earlier = self.0.iter().take_while(before);
        earlier.find_map(|theirs| {
            let exact = self.exact(theirs);
            let why = ours.reads(exact).err()?;
            (!ours.is_extended_by(exact)).then_some((&**theirs, why))
        })
    }

    /// Returns the conversion from `written_as` to `ours`, or `None` if `written_as` is undeclared.
    /// If `ours` cannot read all values of that type, the conversion fails only for those it cannot.
    pub fn reading(
        &self,
        written_as: Fingerprint,
        ours: &Schema,
    ) -> Option<Result<Reading, String>> {
        let theirs = self.exact(self.get(written_as)?);
        Some(match (&ours.shape, &theirs.shape) {
            (Some(ours), Some(theirs)) => Ok(ours.lenient_reading(theirs)),
            _ => ours.reads(theirs),
        })
    }

    /// Returns the declaration that has the exact shape of a type which a release up to 0.7 has declared, or else `declared`.
    pub fn exact<'s>(&'s self, declared: &'s Schema) -> &'s Schema {
        self.0
            .iter()
            .find(|other| other.confirms(declared))
            .map_or(declared, |exact| exact)
    }

    /// Returns the types as which a handle without a type may write, the latest first.
    pub fn latest_first(&self) -> impl Iterator<Item = &Arc<Schema>> {
        let all = self.0.iter().rev();
        all.filter(|schema| self.exact(schema).fingerprint == schema.fingerprint)
    }
}

#[test]
fn a_later_declaration_corrects_that_of_an_earlier_release() {
    use mosaik_primitives::dynamic::Value;

    #[derive(Serialize, Deserialize)]
    enum Metric<N> {
        Counter { value: u64 },
        Gauge { value: N },
    }

    let (exact, mut schemas) = (Schema::of::<Metric<i64>>(), Schemas::default());
    let released = Schema::of_shape(Shape::from_wire(&exact.shape().unwrap().to_wire()).unwrap());
    let tool = Schema::undeclared(Shape::of::<Value>().unwrap());
    for schema in [&released, &exact] {
        assert!(schemas.declare(&schema.declared()));
        assert!(
            [&released, &exact]
                .iter()
                .all(|program| schemas.mismatch(program).is_none())
        );
    }
    let reading = schemas
        .reading(released.fingerprint, &tool)
        .unwrap()
        .unwrap();
    assert_eq!(
        reading.decode::<Value>(&[1, 9]).unwrap().to_json(),
        r#"{"Gauge":{"value":-5}}"#
    );
    assert!(schemas.mismatch(&Schema::of::<Metric<u64>>()).is_some());
    assert!(
        schemas
            .latest_first()
            .map(|schema| schema.fingerprint)
            .eq([exact.fingerprint])
    );

    let mut rolled_back = Schemas::default();
    for schema in [&released, &Schema::of::<String>()] {
        rolled_back.declare(&schema.declared());
    }
    assert!(rolled_back.mismatch(&exact).is_none());
}
