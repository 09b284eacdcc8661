//! [`Codec`]: converts between Python objects and dynamic values, by a table that `_shapes.py` derives from a type hint.

mod compare;
mod decode;
mod encode;
mod payload;

pub(crate) use payload::{Blob, Payload, Raw};
use {
    crate::failure::{Failure, Kind, Result},
    mosaik::dynamic::{Field, Id, Node, Record, Shape, Value, Variant},
    pyo3::{
        exceptions::PyException,
        prelude::*,
        types::{PyInt, PyString},
    },
    std::sync::Arc,
};

/// A dynamic value while Python holds it.
#[pyclass(frozen, from_py_object)]
#[derive(Clone)]
pub(crate) struct Data(pub(crate) Value);

#[pymethods]
impl Data {
    fn is_same(&self, other: &Self) -> bool {
        compare::same(&self.0, &other.0).is_ok() && compare::same(&other.0, &self.0).is_ok()
    }
}

/// One type within a hint. `_shapes.Part` documents the fields.
#[derive(FromPyObject)]
struct Part {
    kind: String,
    label: String,
    length: u32,
    members: Vec<Member>,
    cls: Option<Py<PyAny>>,
    is_positional: bool,
    may_change: bool,
    uses_enum_values: bool,
    lower: Option<Py<PyAny>>,
    lift: Option<Py<PyAny>>,
}

/// An element, field or variant. `_shapes.Member` documents the fields.
#[derive(FromPyObject)]
struct Member {
    part: Option<Id>,
    name: String,
    attribute: Py<PyString>,
    is_required: bool,
    overrides_none: bool,
    constant: Py<PyAny>,
    substitute: Option<Py<PyAny>>,
}

impl Part {
    fn node(&self) -> Option<Node> {
        let nth = |at: usize| self.members.get(at)?.part;
        let field = |member: &Member| {
            let mut field = Field::new(&*member.name, member.part?);
            field.is_required = member.is_required;
            Some(field)
        };
        let members = self.members.iter();
        Some(match &*self.kind {
            "optional" => Node::Option(nth(0)?),
            "list" => Node::Seq(nth(0)?),
            "array" => Node::Array(self.length, nth(0)?),
            "map" => Node::Map(nth(0)?, nth(1)?),
            "tuple" => Node::Tuple(members.map(|it| it.part).collect::<Option<_>>()?),
            "struct" => Node::Struct(Record::new(members.map(field).collect::<Option<_>>()?)),
            "enum" => Node::Enum(members.map(|it| Variant::new(&*it.name, it.part)).collect()),
            "raw" => Node::Bytes,
            leaf => leaf.parse::<Shape>().ok()?.nodes()[0].clone(),
        })
    }
}

#[pyclass(frozen)]
pub(crate) struct Codec {
    shape: Arc<Shape>,
    parts: Vec<Part>,
    /// Turns an object without a hint, such as a dataclass, into built-in types.
    simplify: Py<PyAny>,
    /// The codecs that release 0.6 may have for the same hint.
    #[pyo3(get)]
    pub(crate) nested: Vec<Py<Codec>>,
    /// For the hint of a key, the codec that gives equal keys one spelling.
    unifying: Option<Py<Codec>>,
}

impl Codec {
    /// Returns `None` without a hint, and for raw bytes.
    pub(crate) fn shape(&self) -> Option<Arc<Shape>> {
        (self.shape.nodes()[0] != Node::Any && !self.is_raw()).then(|| Arc::clone(&self.shape))
    }

    /// Like [`Codec::shape`], for stored data, where a type without a shape is known by its Rust name.
    pub(crate) fn stored_shape(&self) -> Result<Option<Shape>> {
        if self.is_raw() {
            return Err(Failure::invalid(
                "only streams and functions can carry Raw; use bytes",
            ));
        }
        Ok(self.shape().as_deref().cloned())
    }

    pub(crate) fn is_raw(&self) -> bool {
        self.parts[0].kind == "raw"
    }

    /// Returns whether the hint is `bytes` itself, and not a class such as `UUID` that is sent as bytes.
    pub(crate) fn is_bytes(&self) -> bool {
        self.parts[0].kind == "bytes"
    }

    fn part(&self, id: Id) -> (&Node, &Part) {
        (
            &self.shape.nodes()[usize::from(id)],
            &self.parts[usize::from(id)],
        )
    }

    pub(crate) fn value(&self, object: &Bound<'_, PyAny>) -> PyResult<Value> {
        encode::checked(self, object).map_err(|why| why.raise(object.py(), Kind::InvalidValue))
    }

    pub(crate) fn object<'py>(
        &self,
        py: Python<'py>,
        value: &Value,
    ) -> PyResult<Bound<'py, PyAny>> {
        self.lift(py, 0, value)
            .map_err(|why| why.raise(py, Kind::Unreadable))
    }
}

#[pymethods]
impl Codec {
    #[new]
    fn new(
        parts: Vec<Part>,
        simplify: Py<PyAny>,
        nested: Vec<Py<Self>>,
        unifying: Option<Py<Self>>,
    ) -> Result<Self> {
        let nodes = parts
            .iter()
            .map(Part::node)
            .collect::<Option<_>>()
            .ok_or_else(|| {
                Failure::invalid("a type hint was translated wrongly; this is a bug in mosaik_net")
            })?;
        let shape = Shape::from_nodes(nodes).map_err(Failure::invalid)?;
        let uuids = (0..).zip(&parts).filter(|(_, part)| part.kind == "uuid");
        let shape = shape.with_uuids(&uuids.map(|(id, _)| id).collect::<Vec<_>>());
        let defaults = (0..).zip(&parts).flat_map(|(id, part)| {
            let members = part.members.iter().enumerate();
            members.filter_map(move |(at, member)| member.overrides_none.then_some((id, at)))
        });
        let shape = shape.with_defaults(defaults.collect());
        let forms = nested.iter().map(|form| Shape::clone(&form.get().shape));
        Ok(Self {
            shape: Arc::new(shape.with_nested(forms.collect())),
            parts,
            simplify,
            nested,
            unifying,
        })
    }

    fn encode(&self, value: &Bound<'_, PyAny>) -> PyResult<Data> {
        self.value(value).map(Data)
    }

    /// Returns a key in the spelling that all equal keys share, and as it was given if that differs.
    fn encode_key(&self, key: &Bound<'_, PyAny>) -> PyResult<(Data, Option<Data>)> {
        let given = self.value(key)?;
        let has_one_spelling = key.is_instance_of::<PyString>() || key.is_instance_of::<PyInt>();
        let Some(unifying) = self.unifying.as_ref().filter(|_| !has_one_spelling) else {
            return Ok((Data(given), None));
        };
        let unified = unifying.get().value(key)?;
        // As values, `-0.0` and `0.0` are equal.
        let differs = given.to_json() != unified.to_json();
        Ok((Data(unified), differs.then_some(Data(given))))
    }

    fn decode<'py>(&self, py: Python<'py>, data: &Data) -> PyResult<Bound<'py, PyAny>> {
        self.object(py, &data.0)
    }

    fn text(&self) -> String {
        self.shape.to_text()
    }
}

/// Why a conversion has failed, and the exception in the program's code that caused it.
struct Misfit(Box<Failure>, Option<PyErr>);

type Converted<T> = core::result::Result<T, Misfit>;

impl Misfit {
    fn new(why: impl core::fmt::Display) -> Self {
        Self(Box::new(Failure::invalid(why)), None)
    }

    fn within(self, step: impl core::fmt::Display) -> Self {
        Self(Box::new(self.0.within(step)), self.1)
    }

    /// Returns whether the cause is an exception such as `KeyboardInterrupt`, which must not be wrapped.
    fn is_interrupt(&self, py: Python<'_>) -> bool {
        self.1
            .as_ref()
            .is_some_and(|it| !it.is_instance_of::<PyException>(py))
    }

    fn raise(mut self, py: Python<'_>, kind: Kind) -> PyErr {
        if self.is_interrupt(py)
            && let Some(interrupt) = self.1
        {
            return interrupt;
        }
        self.0.kind = kind;
        let error = PyErr::from(*self.0);
        error.set_cause(py, self.1);
        error
    }
}

impl From<PyErr> for Misfit {
    fn from(cause: PyErr) -> Self {
        Self(Self::new(&cause).0, Some(cause))
    }
}
