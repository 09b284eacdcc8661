//! Checks a value against a shape, and converts it to the form that the shape's Rust type has.
//!
//! The conversions are those of `serde_json`, and those that let one type read another's values.

use {
    super::{MAX_VALUE_BYTES, Value, ValueError, error::quoted, numbers::is_rounded, spelling},
    crate::{
        encoding::MAX_DEPTH,
        shape::{Id, Node, Number, Range, Record, Shape, Shown, Variant},
    },
    core::{borrow::Borrow, fmt::Display},
};

type Result<T> = core::result::Result<T, ValueError>;

/// Maximum number of fields or variants that a message lists.
const LISTED_NAMES: usize = 12;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The result is only looked at, so byte arrays that were given as text stay text.
    Check,
    Encode,
    /// The encoding must equal the Rust type's, so only optional fields may be omitted.
    Key,
    /// The value was encoded by another type, whose additional fields are skipped.
    Read,
}

pub(super) fn fit(shape: &Shape, value: &Value, purpose: Purpose) -> Result<Value> {
    let defaults = match purpose {
        Purpose::Read => shape.defaults(),
        _ => &[],
    };
    let (shape, uuid) = shape.split_uuids();
    let mut fitter = Fitter {
        shape,
        uuid: uuid.filter(|_| purpose != Purpose::Read),
        defaults,
        purpose,
        depth: 0,
        field_bytes: 0,
    };
    fitter.fit(0, value)
}

struct Fitter<'s> {
    shape: &'s Shape,
    /// The node whose values must be UUIDs.
    uuid: Option<Id>,
    /// The optional fields that stay missing, because the reader has another default than `None`.
    defaults: &'s [(Id, usize)],
    purpose: Purpose,
    depth: u16,
    /// The memory of the fields so far. A shape from a peer may add many to a small value.
    field_bytes: usize,
}

impl Fitter<'_> {
    fn fit(&mut self, id: Id, value: &Value) -> Result<Value> {
        if self.depth == MAX_DEPTH {
            return Err(too_deep());
        }
        self.depth += 1;
        let fitted = self.convert(id, value);
        self.depth -= 1;
        fitted
    }

    fn convert(&mut self, id: Id, value: &Value) -> Result<Value> {
        let shape = self.shape;
        let is_read = self.purpose == Purpose::Read;
        let misfit = || expected(shape.part(id), value);
        Ok(match (shape.node(id), value) {
            _ if self.uuid == Some(id) => uuid(value).ok_or_else(|| expected("a UUID", value))?,
            (Node::Any, _) if is_deeper(value, MAX_DEPTH - self.depth) => return Err(too_deep()),
            (Node::Any, _) if !is_read && value.find(&is_rounded).is_some() => {
                return Err(ValueError::new("a number has too many digits"));
            }
            (Node::Number(Number::F64), _) if is_rounded(value) => Value::F64(f64::NAN),
            (Node::Any, _)
            | (Node::Bool, Value::Bool(_))
            | (Node::Char, Value::Char(_))
            | (Node::Text, Value::Text(_))
            | (Node::Bytes, Value::Bytes(_)) => value.clone(),
            (Node::Option(_), Value::Unit | Value::None) => Value::None,
            (Node::Option(of), Value::Some(value)) => Value::Some(Box::new(self.fit(*of, value)?)),
            (Node::Option(of), _) => Value::Some(Box::new(self.fit(*of, value)?)),
            (_, Value::Some(value)) => self.fit(id, value)?,
            (Node::Unit, Value::Unit | Value::None) => Value::Unit,
            (Node::Number(kind), _) => number(*kind, value)?,
            (Node::Char, Value::Text(text)) => Value::Char(text.parse().map_err(|_| misfit())?),
            (Node::Text, Value::Char(letter)) => Value::Text(letter.to_string()),
            (Node::Text, Value::Variant(name, None)) => Value::Text(name.clone()),
            (Node::Text, Value::Bytes(bytes)) => {
                Value::Text(String::from_utf8(bytes.clone()).map_err(|_| misfit())?)
            }
            (Node::Bytes, Value::Text(text)) => Value::Bytes(text.clone().into()),
            (Node::Bytes, Value::Seq(elements)) => octets(elements)?,
            (Node::Seq(of), Value::Text(text)) if is_read && shape.is_octet(*of) => {
                Value::Bytes(text.clone().into())
            }
            (Node::Array(..) | Node::Tuple(_), Value::Text(text)) => {
                let fitted = self.spelled(id, text).ok_or_else(misfit)?;
                match self.purpose {
                    Purpose::Check => value.clone(),
                    _ => fitted,
                }
            }
            (Node::Seq(of), Value::Bytes(_)) if shape.is_octet(*of) => value.clone(),
            (Node::Array(len, of), Value::Bytes(bytes)) if shape.is_octet(*of) => {
                check_len(*len as usize, bytes.len())?;
                value.clone()
            }
            (Node::Seq(_) | Node::Array(..) | Node::Tuple(_), Value::Bytes(bytes)) => {
                self.spend(bytes.len().saturating_mul(size_of::<Value>()))?;
                let numbers = bytes.iter().map(|byte| Value::Unsigned((*byte).into()));
                self.elements(id, numbers)?
            }
            (Node::Seq(_) | Node::Array(..) | Node::Tuple(_), Value::Seq(elements)) => {
                self.elements(id, elements.iter())?
            }
            (Node::Array(..) | Node::Tuple(_), Value::Struct(fields)) if is_read => {
                self.elements(id, fields.iter().map(|(_, value)| value))?
            }
            (Node::Map(key, of), Value::Map(entries)) => {
                self.map(*key, *of, entries.iter().map(|(key, value)| (key, value)))?
            }
            (Node::Map(key, of), Value::Struct(fields)) => {
                let fields = fields.iter();
                let entries = fields.map(|(name, value)| (Value::Text(name.clone()), value));
                self.map(*key, *of, entries)?
            }
            (Node::Map(key, of), Value::Seq(pairs)) if *shape.node(*key) != Node::Text => {
                let entries: Option<Vec<_>> = pairs.iter().map(pair).collect();
                self.map(*key, *of, entries.ok_or_else(misfit)?.into_iter())?
            }
            (Node::Struct(record), _) => {
                let given = fields(record, value).ok_or_else(misfit)?;
                // A struct that was decoded without an optional field is encoded without it again.
                let omits = self.purpose == Purpose::Encode && matches!(value, Value::Struct(_));
                self.record(id, record, &given, omits)?
            }
            (Node::Enum(variants), _) => {
                if let Value::Text(text) = value
                    && let Some((name, content)) = spelling::address(text)
                    && let Ok(address) = self.variant(variants, name, Some(&content))
                {
                    return Ok(address);
                }
                let (name, content) = variant(value).ok_or_else(misfit)?;
                self.variant(variants, name, content)?
            }
            _ => return Err(misfit()),
        })
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.field_bytes = self.field_bytes.saturating_add(bytes);
        if self.field_bytes > MAX_VALUE_BYTES {
            return Err(ValueError::new("the value is too large"));
        }
        Ok(())
    }

    /// Converts hex digits or an address to the array or tuple `id`.
    fn spelled(&mut self, id: Id, text: &str) -> Option<Value> {
        let value = match self.shape.node(id) {
            Node::Array(_, of) if self.shape.is_octet(*of) => spelling::hex(text).map(Value::Bytes),
            _ => None,
        };
        let value = value.or_else(|| Some(spelling::address(text)?.1))?;
        self.convert(id, &value).ok()
    }

    /// Converts the elements of the sequence, array or tuple `id`.
    fn elements(
        &mut self,
        id: Id,
        elements: impl ExactSizeIterator<Item = impl Borrow<Value>>,
    ) -> Result<Value> {
        let node = self.shape.node(id);
        if let Some(len) = node.arity() {
            check_len(len, elements.len())?;
        }
        if matches!(node, Node::Seq(of) | Node::Array(_, of) if self.shape.is_octet(*of)) {
            return octets(elements);
        }
        let mut fitted = Vec::with_capacity(elements.len());
        for (at, (element, of)) in elements.zip(node.elements()).enumerate() {
            let element = self.fit(of, element.borrow());
            fitted.push(element.map_err(|error| error.at(at))?);
        }
        Ok(Value::Seq(fitted))
    }

    fn map<'v>(
        &mut self,
        key_id: Id,
        of: Id,
        entries: impl Iterator<Item = (impl Borrow<Value>, &'v Value)>,
    ) -> Result<Value> {
        let mut fitted = Vec::new();
        let mut has_parsed_keys = false;
        for (given, value) in entries {
            let given: &Value = given.borrow();
            let at_key = |error: ValueError| error.at(quoted(given));
            let key = self.key(key_id, given).map_err(at_key)?;
            has_parsed_keys |= matches!(given, Value::Text(_)) && key != *given;
            fitted.push((key, self.fit(of, value).map_err(at_key)?));
        }
        // The names of a JSON object are sorted as text, but a `BTreeMap` sorts by its key type.
        if has_parsed_keys {
            fitted.sort_by_cached_key(|(key, _)| {
                let mut ranks = Vec::new();
                self.rank(key_id, key, &mut ranks);
                ranks
            });
            if let Some(pair) = fitted.windows(2).find(|pair| pair[0].0 == pair[1].0) {
                return Err(ValueError::new("the key occurs twice").at(quoted(&pair[0].0)));
            }
        }
        Ok(Value::Map(fitted))
    }

    /// Converts a key. In a JSON object, a key that is not a string is a string with its JSON.
    fn key(&mut self, id: Id, key: &Value) -> Result<Value> {
        if let Value::Text(text) = key
            && !matches!(self.shape.node(id), Node::Any | Node::Text | Node::Char)
            && let Ok(parsed) = Value::from_json(text)
        {
            let fitted = self.fit(id, &parsed);
            return fitted.or_else(|error| self.fit(id, key).map_err(|_| error));
        }
        self.fit(id, key)
    }

    /// Appends what a fitted value is sorted by if its type derives `Ord`.
    fn rank(&self, id: Id, value: &Value, ranks: &mut Vec<Rank>) {
        match (self.shape.node(id), value) {
            (_, Value::Unit | Value::None) => ranks.push(Rank::End),
            (_, Value::Bool(value)) => ranks.push(Rank::Unsigned((*value).into())),
            (_, Value::Char(value)) => ranks.push(Rank::Unsigned(u32::from(*value).into())),
            (_, Value::Unsigned(value)) => ranks.push(Rank::Unsigned(*value)),
            (_, Value::Signed(value)) => ranks.push(Rank::Signed(*value)),
            (_, Value::Text(text)) => ranks.push(Rank::Bytes(text.clone().into())),
            (_, Value::Bytes(bytes)) => ranks.push(Rank::Bytes(bytes.clone())),
            (Node::Option(of), Value::Some(value)) => {
                ranks.push(Rank::Unsigned(1));
                self.rank(*of, value, ranks);
            }
            (node @ (Node::Seq(_) | Node::Array(..) | Node::Tuple(_)), Value::Seq(elements)) => {
                for (element, of) in elements.iter().zip(node.elements()) {
                    ranks.push(Rank::Unsigned(1));
                    self.rank(of, element, ranks);
                }
                ranks.push(Rank::End);
            }
            (Node::Struct(record), Value::Struct(fields)) => {
                for (name, value) in fields {
                    self.rank(record.field(name).map_or(id, |one| one.of), value, ranks);
                }
            }
            (Node::Enum(variants), Value::Variant(name, content)) => {
                let index = variants
                    .iter()
                    .take_while(|one| *one.name != **name)
                    .count();
                ranks.push(Rank::Unsigned(index as u128));
                if let Some((of, content)) = variants
                    .get(index)
                    .and_then(|one| one.of)
                    .zip(content.as_ref())
                {
                    self.rank(of, content, ranks);
                }
            }
            _ => ranks.push(Rank::Bytes(value.to_json().into())),
        }
    }

    /// Converts a struct. Missing optional fields become `None`, unless `omits` is set or the
    /// reader has a default for them.
    fn record(
        &mut self,
        id: Id,
        record: &Record,
        given: &[(&str, &Value)],
        omits: bool,
    ) -> Result<Value> {
        // A misspelled name would otherwise lose its value without a word.
        if (self.purpose != Purpose::Read || record.is_strict)
            && let Some((name, _)) = given.iter().find(|(name, _)| record.field(name).is_none())
        {
            let known = listed(record.fields.iter().map(|field| &*field.name));
            let error = ValueError::new(format_args!("unknown field, expected {known}"));
            return Err(error.in_field(name));
        }
        let mut fitted = Vec::new();
        for (at, field) in record.fields.iter().enumerate() {
            self.spend(size_of::<(String, Value)>() + field.name.len())?;
            let in_field = |error: ValueError| error.in_field(&field.name);
            let refuse = |why: &dyn Display| Err(in_field(ValueError::new(why)));
            let is_optional = matches!(self.shape.node(field.of), Node::Option(_));
            let mut values = given.iter().filter(|(name, _)| field.is_called(name));
            let value = match (values.next(), values.next()) {
                (_, Some(_)) => return refuse(&"the field occurs twice"),
                (Some((_, value)), _) => self.fit(field.of, value).map_err(in_field)?,
                _ if field.is_required
                    && !(field.may_have_default && self.purpose == Purpose::Read) =>
                {
                    let part = self.shape.part(field.of);
                    return refuse(&format_args!("missing field, expected {part}"));
                }
                _ if is_optional && !omits && !self.defaults.contains(&(id, at)) => Value::None,
                _ if self.purpose == Purpose::Key => {
                    return refuse(&"missing field; only the program knows its default");
                }
                _ => continue,
            };
            fitted.push((field.name.to_string(), value));
        }
        Ok(Value::Struct(fitted))
    }

    fn variant(
        &mut self,
        variants: &[Variant],
        name: &str,
        content: Option<&Value>,
    ) -> Result<Value> {
        let Some(variant) = variants.iter().find(|variant| *variant.name == *name) else {
            let known = listed(variants.iter().map(|variant| &*variant.name));
            return Err(ValueError::new(format_args!(
                "unknown variant \"{}\", expected {known}",
                Shown(name)
            )));
        };
        let content = match (variant.of, content) {
            (None, None | Some(Value::Unit | Value::None)) => Ok(None),
            (None, Some(content)) => Err(expected("nothing", content)),
            (Some(of), Some(content)) => self.fit(of, content).map(Some),
            (Some(of), None) => self.fit(of, &Value::Unit).map(Some).map_err(|_| {
                let part = self.shape.part(of);
                ValueError::new(format_args!("the variant needs a value, expected {part}"))
            }),
        };
        let content = content.map_err(|error| error.in_field(name))?;
        Ok(Value::Variant(name.to_owned(), content.map(Box::new)))
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    End,
    Unsigned(u128),
    Signed(i128),
    Bytes(Vec<u8>),
}

fn expected(what: impl Display, found: &Value) -> ValueError {
    ValueError::new(format_args!("expected {what}, found {}", quoted(found)))
}

fn too_deep() -> ValueError {
    ValueError::new(format_args!(
        "the value is nested more than {MAX_DEPTH} deep"
    ))
}

fn check_len(wanted: usize, found: usize) -> Result<()> {
    if wanted == found {
        return Ok(());
    }
    Err(ValueError::new(format_args!(
        "expected {wanted} elements, found {found}"
    )))
}

fn listed<'n>(names: impl ExactSizeIterator<Item = &'n str>) -> String {
    let more = if names.len() > LISTED_NAMES {
        ", ..."
    } else {
        ""
    };
    let names = names.take(LISTED_NAMES).map(|name| Shown(name).to_string());
    match &names.collect::<Vec<_>>()[..] {
        [] => "none".to_owned(),
        [name] => name.clone(),
        names => format!("one of {}{more}", names.join(", ")),
    }
}

/// Returns `true` if `value` has parts more than `levels` below itself.
fn is_deeper(value: &Value, levels: u16) -> bool {
    let is_deep = |part: &Value| levels == 0 || is_deeper(part, levels - 1);
    match value {
        Value::Some(part) | Value::Variant(_, Some(part)) => is_deep(part),
        Value::Seq(all) => all.iter().any(is_deep),
        Value::Map(all) => all.iter().any(|(key, one)| is_deep(key) || is_deep(one)),
        Value::Struct(all) => all.iter().any(|(_, one)| is_deep(one)),
        _ => false,
    }
}

fn pair(value: &Value) -> Option<(&Value, &Value)> {
    match value {
        Value::Seq(parts) if parts.len() == 2 => Some((&parts[0], &parts[1])),
        _ => None,
    }
}

/// Returns the names and values that `value` gives for a struct, if it can stand for one.
fn fields<'v>(record: &'v Record, value: &'v Value) -> Option<Vec<(&'v str, &'v Value)>> {
    match value {
        Value::Struct(all) => Some(all.iter().map(|(name, one)| (&**name, one)).collect()),
        Value::Map(all) => {
            let named = all.iter().map(|(key, one)| Some((key.as_name()?, one)));
            named.collect()
        }
        Value::Seq(all) if all.len() == record.fields.len() => {
            let names = record.fields.iter().map(|field| &*field.name);
            Some(names.zip(all).collect())
        }
        _ => None,
    }
}

/// Returns the name and content of `value`, if it can stand for a variant.
fn variant(value: &Value) -> Option<(&str, Option<&Value>)> {
    match value {
        Value::Text(name) => Some((name, None)),
        Value::Variant(name, content) => Some((name, content.as_deref())),
        Value::Map(all) if all.len() == 1 => Some((all[0].0.as_name()?, Some(&all[0].1))),
        Value::Struct(all) if all.len() == 1 => Some((&all[0].0, Some(&all[0].1))),
        _ => None,
    }
}

fn uuid(value: &Value) -> Option<Value> {
    let bytes = match value {
        Value::Some(value) => return uuid(value),
        Value::Seq(elements) => return uuid(&octets(elements).ok()?),
        Value::Text(text) => spelling::uuid(text)?,
        Value::Bytes(bytes) => bytes.clone(),
        _ => return None,
    };
    (bytes.len() == 16).then_some(Value::Bytes(bytes))
}

fn octets(elements: impl IntoIterator<Item = impl Borrow<Value>>) -> Result<Value> {
    let mut bytes = Vec::new();
    for (at, element) in elements.into_iter().enumerate() {
        let octet = number(Number::U8, element.borrow()).map_err(|error| error.at(at))?;
        if let Value::Unsigned(octet) = octet {
            bytes.push(octet as u8);
        }
    }
    Ok(Value::Bytes(bytes))
}

fn number(kind: Number, value: &Value) -> Result<Value> {
    let out_of_range =
        || ValueError::new(format_args!("{} is out of range for {kind}", quoted(value)));
    let (unsigned, signed) = match (kind, value) {
        (Number::F32, Value::F32(_)) | (Number::F64, Value::F64(_)) => return Ok(value.clone()),
        (Number::F32, Value::Unsigned(integer)) => return Ok(Value::F32(*integer as f32)),
        (Number::F32, Value::Signed(integer)) => return Ok(Value::F32(*integer as f32)),
        (Number::F32, Value::F64(wide)) => {
            // Rounding the decimal digits gives the result of parsing the JSON as an `f32`. A cast
            // would round a second time.
            let narrow: f32 = format!("{wide:e}").parse().map_err(|_| out_of_range())?;
            let is_in_range = narrow.is_finite() == wide.is_finite();
            return is_in_range
                .then_some(Value::F32(narrow))
                .ok_or_else(out_of_range);
        }
        (Number::F64, Value::Unsigned(integer)) => return Ok(Value::F64(*integer as f64)),
        (Number::F64, Value::Signed(integer)) => return Ok(Value::F64(*integer as f64)),
        (Number::F64, Value::F32(narrow)) => return Ok(Value::F64((*narrow).into())),
        (_, Value::Unsigned(integer)) => (Some(*integer), i128::try_from(*integer).ok()),
        (_, Value::Signed(integer)) => (u128::try_from(*integer).ok(), Some(*integer)),
        _ => return Err(expected(kind, value)),
    };
    let unsigned = |bits: u8| unsigned.filter(|one| *one <= u128::MAX >> (128 - bits));
    let signed = |bits: u8| signed.filter(|one| matches!(*one >> (bits - 1), 0 | -1));
    let fitted = match kind.range() {
        Range::Unsigned(bits) => unsigned(bits).map(Value::Unsigned),
        Range::Signed(bits) => signed(bits).map(Value::Signed),
        Range::Float(_) => None,
    };
    fitted.ok_or_else(out_of_range)
}
