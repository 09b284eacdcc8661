//! Checks a Python object against its hint, and converts it to a dynamic value.

use {
    super::{Codec, Converted, Member, Misfit, Part, compare},
    core::cell::Cell,
    mosaik::dynamic::{Id, Node, Number, Value},
    pyo3::{
        prelude::*,
        types::{
            PyBool, PyByteArray, PyBytes, PyDict, PyFloat, PyInt, PyList, PyMemoryView, PyString,
            PyTuple,
        },
    },
};

/// Below the library's limit, so that the error has a path. It also ends a cycle.
const MAX_DEPTH: u16 = 200;
/// The most text and bytes that any handle accepts in one value.
const MAX_BYTES: usize = 64 << 20;
/// The most memory that a receiver spends on a value's parts.
const MAX_MEMORY: usize = 256 << 20;

type Object<'py> = Bound<'py, PyAny>;

/// Describes an object briefly. Its own `repr` can be endless if its parts are shared.
fn quoted(object: &Object<'_>) -> String {
    let module = object.py().import("mosaik_net._conversions");
    let text = module.and_then(|it| it.call_method1("shown", (object,)));
    text.map_or_else(|_| "an unprintable object".to_owned(), |it| it.to_string())
}

fn expected(part: &Part, found: &Object<'_>) -> Misfit {
    Misfit::new(format_args!(
        "expected {}, found {}",
        part.label,
        quoted(found)
    ))
}

fn deeper(depth: u16) -> Converted<u16> {
    if depth == MAX_DEPTH {
        return Err(Misfit::new(format_args!(
            "the value contains itself, or is nested more than {MAX_DEPTH} deep"
        )));
    }
    Ok(depth + 1)
}

fn bytes(object: &Object<'_>) -> Option<Vec<u8>> {
    if let Ok(bytes) = object.cast::<PyBytes>() {
        return Some(bytes.as_bytes().to_vec());
    }
    let is_buffer =
        object.is_instance_of::<PyByteArray>() || object.is_instance_of::<PyMemoryView>();
    Some(is_buffer.then(|| PyByteArray::from(object))?.ok()?.to_vec())
}

fn is_sequence(object: &Object<'_>) -> bool {
    object.is_instance_of::<PyList>() || object.is_instance_of::<PyTuple>()
}

/// Returns `None` for a number that no float equals, such as a long integer or most decimals.
fn float(object: &Object<'_>) -> Option<f64> {
    let float: f64 = object.extract().ok()?;
    if object.is_instance_of::<PyFloat>() || float.is_nan() {
        return Some(float);
    }
    // NumPy rounds an integer before it compares that with a float.
    let is_equal = object
        .extract::<i128>()
        .map_or_else(|_| object.eq(float), |it| Ok(float as i128 == it));
    is_equal.ok()?.then_some(float)
}

/// Copies a dictionary, because another thread may change it whenever a conversion runs Python code.
fn mapping<'py>(object: &Object<'py>) -> PyResult<Option<Bound<'py, PyDict>>> {
    if let Ok(dict) = object.cast_exact::<PyDict>() {
        return dict.copy().map(Some);
    }
    let copy = object
        .py()
        .import("mosaik_net._conversions")?
        .call_method1("as_dict", (object,))?;
    Ok(copy.cast_into().ok())
}

fn number(kind: Number, object: &Object<'_>) -> Option<Value> {
    macro_rules! integer {
        ($variant:ident, $type:ty) => {
            Value::$variant(object.extract::<$type>().ok()?.into())
        };
    }
    if object.is_instance_of::<PyBool>() {
        return None;
    }
    Some(match kind {
        Number::I8 => integer!(Signed, i8),
        Number::I16 => integer!(Signed, i16),
        Number::I32 => integer!(Signed, i32),
        Number::I64 => integer!(Signed, i64),
        Number::I128 => integer!(Signed, i128),
        Number::U8 => integer!(Unsigned, u8),
        Number::U16 => integer!(Unsigned, u16),
        Number::U32 => integer!(Unsigned, u32),
        Number::U64 => integer!(Unsigned, u64),
        Number::U128 => integer!(Unsigned, u128),
        Number::F32 => {
            let wide = float(object)?;
            Value::F32(Some(wide as f32).filter(|it| it.is_finite() == wide.is_finite())?)
        }
        _ => Value::F64(float(object)?),
    })
}

fn elements(
    object: &Object<'_>,
    convert: impl Fn(usize, &Object<'_>) -> Converted<Value>,
) -> Converted<Value> {
    let all = object.try_iter()?.enumerate().map(|(at, element)| {
        convert(at, &element?).map_err(|why| why.within(format_args!("[{at}]")))
    });
    all.collect::<Converted<_>>().map(Value::Seq)
}

fn entries(
    dict: &Bound<'_, PyDict>,
    convert: impl Fn(&Object<'_>, &Object<'_>) -> Converted<(Value, Value)>,
) -> Converted<Value> {
    let all = dict.iter().map(|(key, value)| {
        convert(&key, &value).map_err(|why| why.within(format_args!("[{}]", quoted(&key))))
    });
    all.collect::<Converted<_>>().map(Value::Map)
}

/// Converts an object. If the program's own code takes part in receiving it, also checks that it would arrive unchanged.
pub(super) fn checked(codec: &Codec, object: &Object<'_>) -> Converted<Value> {
    let encoder = Encoder::new(codec, false);
    let value = encoder.lower(0, object, 0)?;
    if encoder.may_change.get() {
        let received = codec.lift(object.py(), 0, &value);
        let received = received.and_then(|it| Encoder::new(codec, true).lower(0, &it, 0));
        compare::same(
            &value,
            &received.map_err(|why| compare::unreadable(object.py(), why))?,
        )?;
    }
    Ok(value)
}

/// The conversion of one value.
struct Encoder<'c> {
    codec: &'c Codec,
    omits_excluded: bool,
    /// The size so far. Shared references let a small object stand for a huge value.
    bytes: Cell<usize>,
    memory: Cell<usize>,
    may_change: Cell<bool>,
    /// Whether the innermost class holds the values of enums instead of their members.
    uses_enum_values: Cell<bool>,
}

impl<'c> Encoder<'c> {
    const fn new(codec: &'c Codec, omits_excluded: bool) -> Self {
        Self {
            codec,
            omits_excluded,
            bytes: Cell::new(0),
            memory: Cell::new(0),
            may_change: Cell::new(false),
            uses_enum_values: Cell::new(false),
        }
    }

    const fn is_too_large(&self) -> bool {
        self.bytes.get() > MAX_BYTES || self.memory.get() > MAX_MEMORY
    }

    /// Adds the size of `value`, without that of its parts.
    fn counted(&self, value: Value) -> Converted<Value> {
        const PART: usize = size_of::<Value>();
        let (bytes, names) = match &value {
            Value::Text(text) => (text.len(), 0),
            Value::Bytes(bytes) => (bytes.len(), 0),
            Value::Variant(name, _) => (0, PART + name.len()),
            Value::Struct(fields) => (0, fields.iter().map(|it| PART + it.0.len()).sum()),
            _ => (0, 0),
        };
        self.bytes.set(self.bytes.get() + bytes);
        self.memory.set(self.memory.get() + PART + names);
        if self.is_too_large() {
            return Err(Misfit::new(
                "the value exceeds the limit of 64 MiB or 8 million parts; a shared object counts each time it occurs",
            ));
        }
        Ok(value)
    }

    fn lower(&self, id: Id, given: &Object<'_>, depth: u16) -> Converted<Value> {
        let (py, (node, part), depth) = (given.py(), self.codec.part(id), deeper(depth)?);
        let misfit = || expected(part, given);
        if let Some(class) = &part.cls
            && !given.is_exact_instance(class.bind(py))
        {
            if !given.is_instance(class.bind(py))? {
                return Err(misfit());
            }
            if matches!(node, Node::Struct(_)) {
                py.import("mosaik_net._classes")?
                    .call_method1("check_subclass", (class, given))?;
            }
        }
        if part.may_change {
            self.may_change.set(true);
        }
        let lowered = part
            .lower
            .as_ref()
            .map(|it| it.bind(py).call1((given,)))
            .transpose()?;
        let object = lowered.as_ref().unwrap_or(given);
        self.counted(match node {
            Node::Any => return self.lower_any(object, depth),
            Node::Unit if object.is_none() => Value::Unit,
            Node::Bool => Value::Bool(object.extract().map_err(|_| misfit())?),
            Node::Number(kind) => number(*kind, object).ok_or_else(misfit)?,
            Node::Char => Value::Char(object.extract().map_err(|_| misfit())?),
            Node::Text if object.is_instance_of::<PyString>() => Value::Text(object.extract()?),
            Node::Bytes => Value::Bytes(bytes(object).ok_or_else(misfit)?),
            Node::Option(_) if object.is_none() => Value::None,
            Node::Option(of) => Value::Some(Box::new(self.lower(*of, object, depth)?)),
            Node::Array(..) | Node::Tuple(_) if object.len().ok() != Some(part.length as usize) => {
                return Err(misfit());
            }
            Node::Seq(of) | Node::Array(_, of) if is_sequence(object) => {
                elements(object, |_, it| self.lower(*of, it, depth))?
            }
            Node::Seq(of) | Node::Array(_, of)
                if *self.codec.part(*of).0 == Node::Number(Number::U8) =>
            {
                Value::Bytes(bytes(object).ok_or_else(misfit)?)
            }
            // An array of NumPy or of the standard library.
            Node::Seq(_) | Node::Array(..) if object.hasattr("tolist")? => {
                return self.lower(id, &self.codec.simplify.bind(py).call1((object,))?, depth);
            }
            Node::Tuple(of) if is_sequence(object) => elements(object, |at, it| {
                self.lower(*of.get(at).ok_or_else(misfit)?, it, depth)
            })?,
            Node::Map(keys, values) => {
                entries(&mapping(object)?.ok_or_else(misfit)?, |key, value| {
                    Ok((
                        self.lower(*keys, key, depth)?,
                        self.lower(*values, value, depth)?,
                    ))
                })?
            }
            Node::Struct(_) if part.cls.is_none() => self.lower_struct(part, object, depth)?,
            Node::Struct(_) => {
                let outer = self.uses_enum_values.replace(part.uses_enum_values);
                let lowered = self.lower_struct(part, object, depth);
                self.uses_enum_values.set(outer);
                lowered?
            }
            Node::Enum(_) => self.lower_variant(part, object, depth)?,
            _ => return Err(misfit()),
        })
    }

    fn lower_struct(&self, part: &Part, object: &Object<'_>, depth: u16) -> Converted<Value> {
        let dict = match part.cls {
            None => Some(mapping(object)?.ok_or_else(|| expected(part, object))?),
            Some(_) => None,
        };
        let mut fields = Vec::with_capacity(part.members.len());
        for member in &part.members {
            let mut convert = || {
                let given = match &dict {
                    Some(dict) => dict.get_item(&member.attribute)?,
                    None if self.omits_excluded && member.substitute.is_some() => return Ok(()),
                    None => Some(object.getattr(&member.attribute)?),
                };
                match given.zip(member.part) {
                    Some((given, of)) => {
                        let value = match &member.substitute {
                            None => self.lower(of, &given, depth),
                            Some(substitute) => self.lower_excluded(
                                of,
                                &substitute.bind(object.py()).call1((given,))?,
                                depth,
                            ),
                        };
                        fields.push((member.name.clone(), value?));
                    }
                    None if member.is_required => return Err(Misfit::new("missing field")),
                    None => {}
                }
                Ok(())
            };
            convert().map_err(|why| why.within(format_args!(".{}", member.attribute)))?;
        }
        if let Some(dict) = dict.filter(|it| it.len() > fields.len()) {
            let is_known = |key: &Object<'_>| {
                part.members
                    .iter()
                    .any(|it| key.eq(&it.attribute).unwrap_or(false))
            };
            let unknown = dict.keys().into_iter().find(|key| !is_known(key));
            return Err(Misfit::new(format_args!(
                "{} has no field {}",
                part.label,
                quoted(unknown.as_ref().unwrap_or(object))
            )));
        }
        Ok(Value::Struct(fields))
    }

    fn lower_excluded(&self, id: Id, default: &Object<'_>, depth: u16) -> Converted<Value> {
        self.lower(id, default, depth).map_err(|mut why| {
            why.0
                .message
                .push_str("; an excluded field is sent as its default");
            why
        })
    }

    /// Prefers the variant of exactly the object's class, so that a subclass keeps its fields and an `int` its digits.
    fn lower_variant(&self, part: &Part, object: &Object<'_>, depth: u16) -> Converted<Value> {
        let (py, class) = (object.py(), object.get_type());
        for member in part.members.iter().filter(|it| it.part.is_none()) {
            let constant = member.constant.bind(py);
            if constant.get_type().is(&class) && constant.eq(object)? {
                return Ok(Value::Variant(member.name.clone(), None));
            }
        }
        let is_exact = |member: &Member| member.constant.is(&class);
        let has_exact = part.members.iter().any(is_exact);
        let (mut refusal, bytes) = (None, self.bytes.get());
        for member in part.members.iter().filter(|it| !has_exact || is_exact(it)) {
            match member.part.map(|of| self.lower(of, object, depth)) {
                Some(Ok(content)) => {
                    return Ok(Value::Variant(member.name.clone(), Some(Box::new(content))));
                }
                Some(Err(why)) if why.is_interrupt(py) || self.is_too_large() => return Err(why),
                Some(Err(why)) => refusal = refusal.or(Some(why)),
                None => {}
            }
            // The parts of a failed attempt stay counted, which bounds the time for all attempts.
            self.bytes.set(bytes);
        }
        for member in part
            .members
            .iter()
            .filter(|it| it.part.is_none() && self.uses_enum_values.get())
        {
            if let Some(value) = member.constant.bind(py).getattr_opt("value")?
                && value.get_type().is(&class)
                && value.eq(object)?
            {
                return Ok(Value::Variant(member.name.clone(), None));
            }
        }
        Err(refusal
            .filter(|_| has_exact)
            .unwrap_or_else(|| expected(part, object)))
    }

    fn lower_any(&self, object: &Object<'_>, depth: u16) -> Converted<Value> {
        let depth = deeper(depth)?;
        self.counted(if object.is_none() {
            Value::Unit
        } else if object.is_instance_of::<PyString>() {
            Value::Text(object.extract()?)
        } else if object.is_instance_of::<PyBool>() {
            Value::Bool(object.is_truthy()?)
        } else if object.is_instance_of::<PyInt>() {
            let integer = [Number::U64, Number::U128, Number::I128]
                .into_iter()
                .find_map(|kind| number(kind, object));
            integer.ok_or_else(|| Misfit::new("the integer has more than 128 bits"))?
        } else if object.is_instance_of::<PyFloat>() {
            Value::F64(object.extract()?)
        } else if object.is_instance_of::<PyDict>()
            && let Some(dict) = mapping(object)?
        {
            entries(&dict, |key, value| {
                Ok((self.lower_any(key, depth)?, self.lower_any(value, depth)?))
            })?
        } else if is_sequence(object) {
            elements(object, |_, it| self.lower_any(it, depth))?
        } else if let Some(bytes) = bytes(object) {
            Value::Bytes(bytes)
        } else {
            return self.lower_any(
                &self.codec.simplify.bind(object.py()).call1((object,))?,
                depth,
            );
        })
    }
}
