//! The API's JSON. It is that of `serde_json`, except for integers which JavaScript would round. Such an integer is a string
//! where the type has an integer. Elsewhere, a string would come back as text, so the digits are wrapped in an object.

use {
    crate::problem::{Kind, Problem},
    core::fmt::Display,
    mosaik::{
        dynamic::{Id, Node, Number, Shape, Value},
        primitives::numbers,
    },
    std::sync::Arc,
};

/// `Number.MAX_SAFE_INTEGER`.
pub(crate) const MAX_SAFE: u64 = (1 << 53) - 1;
const WRAPPER: &str = "$integer";
/// Beyond the depth of any value. It ends the walk through a type that is an option of itself.
const MAX_DEPTH: usize = 512;

pub(crate) fn text(text: impl Display) -> Value {
    Value::Text(text.to_string())
}

pub(crate) fn number(number: impl Into<u128>) -> Value {
    Value::Unsigned(number.into())
}

pub(crate) fn object<'n>(members: impl IntoIterator<Item = (&'n str, Value)>) -> Value {
    let members = members.into_iter();
    Value::Struct(members.map(|(name, it)| (name.to_owned(), it)).collect())
}

fn large_digits(value: &Value) -> Option<Value> {
    match value {
        Value::Unsigned(it) if *it > MAX_SAFE.into() => Some(text(it)),
        Value::Signed(it) if it.unsigned_abs() > MAX_SAFE.into() => Some(text(it)),
        _ => None,
    }
}

/// Replaces the outermost parts for which `new` has a value.
fn replace(value: &mut Value, new: fn(&Value) -> Option<Value>) {
    match (new(value), value) {
        (Some(new), value) => *value = new,
        (_, Value::Some(part) | Value::Variant(_, Some(part))) => replace(part, new),
        (_, Value::Seq(all)) => all.iter_mut().for_each(|it| replace(it, new)),
        (_, Value::Map(all)) => all.iter_mut().for_each(|it| replace(&mut it.1, new)),
        (_, Value::Struct(all)) => all.iter_mut().for_each(|it| replace(&mut it.1, new)),
        _ => {}
    }
}

pub(crate) fn write(mut value: Value) -> String {
    replace(&mut value, |it| {
        Some(object([(WRAPPER, large_digits(it)?)]))
    });
    value.to_json()
}

fn unwrapped(value: &Value) -> Value {
    let mut value = value.clone();
    replace(&mut value, |it| match it {
        Value::Map(members) => match &members[..] {
            [(Value::Text(name), Value::Text(digits))] if name == WRAPPER => integer(digits),
            _ => None,
        },
        _ => None,
    });
    value
}

/// Visits the parts of a value with their nodes, as far as the value has the shape's structure.
fn walk(
    shape: &Shape,
    id: Id,
    value: &mut Value,
    depth: usize,
    visit: &mut dyn FnMut(Id, &mut Value),
) {
    if depth == MAX_DEPTH {
        return;
    }
    visit(id, value);
    let mut into = |id: Option<Id>, part: &mut Value| {
        if let Some(id) = id {
            walk(shape, id, part, depth + 1, visit);
        }
    };
    let node = &shape.nodes()[usize::from(id)];
    let named = |name: &str| match node {
        Node::Struct(record) => record.field(name).map(|it| it.of),
        Node::Enum(variants) => variants.iter().find(|it| *it.name == *name)?.of,
        Node::Map(_, of) => Some(*of),
        _ => None,
    };
    match (node, value) {
        (Node::Option(_), Value::Unit | Value::None) => {}
        (Node::Option(of), Value::Some(part)) => into(Some(*of), part),
        (Node::Option(of), whole) => into(Some(*of), whole),
        (Node::Seq(of) | Node::Array(_, of), Value::Seq(all)) => {
            for part in all {
                into(Some(*of), part);
            }
        }
        (Node::Tuple(of), Value::Seq(all)) => {
            of.iter()
                .zip(all)
                .for_each(|(of, part)| into(Some(*of), part));
        }
        (_, Value::Variant(name, Some(part))) => into(named(name), part),
        (_, Value::Struct(all)) => all
            .iter_mut()
            .for_each(|(name, part)| into(named(name), part)),
        (_, Value::Map(all)) => {
            for (key, part) in all {
                into(
                    named(if let Value::Text(name) = key {
                        name
                    } else {
                        ""
                    }),
                    part,
                );
            }
        }
        _ => {}
    }
}

/// Prepares a stored value for [`write`], by spelling out the UUIDs and large integers of the first shape.
pub(crate) fn shown(mut value: Value, shapes: &[Arc<Shape>]) -> Value {
    if let Some((shape, uuid)) = shapes.first().map(|it| it.split_uuids()) {
        walk(shape, 0, &mut value, 0, &mut |id, part| {
            if matches!(shape.nodes()[usize::from(id)], Node::Number(_))
                && let Some(digits) = large_digits(part)
            {
                *part = digits;
            } else if let Value::Bytes(bytes) = part
                && Some(id) == uuid
                && bytes.len() == 16
            {
                let hex = data_encoding::HEXLOWER.encode(bytes);
                let groups = [
                    &hex[..8],
                    &hex[8..12],
                    &hex[12..16],
                    &hex[16..20],
                    &hex[20..],
                ];
                *part = Value::Text(groups.join("-"));
            }
        });
    }
    value
}

pub(crate) fn misfit(field: &str, detail: impl Display) -> Problem {
    Kind::Misfit.because(detail).with("field", text(field))
}

fn integer(digits: &str) -> Option<Value> {
    let parsed = Value::from_json(digits)
        .ok()
        .filter(|_| digits.trim() == digits);
    parsed.filter(|it| matches!(it, Value::Unsigned(_) | Value::Signed(_)))
}

fn convert(value: &Value, shape: &Shape) -> Result<Value, Problem> {
    let (mut value, (split, uuid)) = (unwrapped(value), shape.split_uuids());
    walk(split, 0, &mut value, 0, &mut |id, part| {
        let converted = match (&split.nodes()[usize::from(id)], &*part) {
            (Node::Number(Number::F32 | Number::F64), _) => None,
            (
                Node::Number(Number::U64 | Number::I64 | Number::U128 | Number::I128),
                Value::Text(digits),
            ) => integer(digits),
            // JSON Schema counts `1.0` as an integer.
            (Node::Number(_), Value::F64(it))
                if it.fract() == 0.0 && it.abs() <= MAX_SAFE as f64 =>
            {
                Some(Value::Signed(*it as i128))
            }
            // The library would take these forms, which the OpenAPI document rules out. As text, they fail with their field.
            (Node::Struct(_) | Node::Map(..), Value::Seq(_)) => Some(text("an array")),
            (Node::Bytes, Value::Text(_)) if Some(id) != uuid => {
                Some(object([("text", part.clone())]))
            }
            _ => None,
        };
        if let Some(converted) = converted {
            *part = converted;
        }
    });
    match shape.fit(&value) {
        Ok(_) => Ok(value),
        Err(why) => Err(misfit(why.path(), &why)),
    }
}

/// JSON from a request. Only its text shows whether parsing has rounded a number.
pub(crate) struct Parsed {
    pub(crate) value: Value,
    text: String,
}

impl Parsed {
    pub(crate) fn new(text: String) -> Result<Self, mosaik::dynamic::ValueError> {
        Value::from_json(&text).map(|value| Self { value, text })
    }
}

impl From<Value> for Parsed {
    fn from(value: Value) -> Self {
        Self {
            value,
            text: String::new(),
        }
    }
}

/// Converts a request's JSON for the first of `shapes` that it fits. Without any, the value stays as it is.
pub(crate) fn fitted(
    Parsed { value, text }: &Parsed,
    shapes: &[Arc<Shape>],
) -> Result<Value, Problem> {
    let rounded = |why| misfit("", why);
    let mut first = None;
    for shape in shapes {
        match convert(value, shape) {
            Ok(value) => {
                numbers::check(text, |probe| convert(probe, shape).is_ok()).map_err(rounded)?;
                return Ok(value);
            }
            Err(problem) => first = first.or(Some(problem)),
        }
    }
    first.map_or_else(|| numbers::check_untyped(text).map_err(rounded), Err)?;
    Ok(unwrapped(value))
}

/// Converts a key from a URL. Text has no quotes there, and other keys are JSON.
pub(crate) fn key(given: &str, shapes: &[Arc<Shape>]) -> Result<Value, Problem> {
    let is_text = |it: &Arc<Shape>| {
        matches!(it.nodes()[0], Node::Text | Node::Char) || it.has_uuids() && it.nodes().len() == 1
    };
    let parsed = Parsed::new(given.to_owned())
        .ok()
        .filter(|_| !shapes.iter().any(is_text));
    fitted(&parsed.unwrap_or_else(|| text(given).into()), shapes).map_err(|mut problem| {
        problem.detail.insert_str(0, "the key does not fit: ");
        problem
    })
}

/// The inverse of [`key`], for a value that has been through [`shown`].
pub(crate) fn key_text(key: Value) -> String {
    match key {
        Value::Text(text) => text,
        Value::Char(letter) => letter.to_string(),
        other => other.to_json(),
    }
}
