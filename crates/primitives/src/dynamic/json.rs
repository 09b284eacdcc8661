//! Converts values from and to JSON (RFC 8259).
//!
//! `serde_json` is not used, because without a target type it rounds 128-bit integers to floats.

use {
    super::{
        Value, ValueError,
        numbers::rounded_number,
        scanner::{self, Scanner, put_string},
        spelling,
    },
    core::{cell::Cell, fmt::Debug},
};

/// The nesting limit, which is also that of `serde_json`.
const MAX_DEPTH: usize = 128;

type ReadNumber<'r> = &'r dyn Fn(&str) -> Option<Value>;

impl Value {
    /// Parses JSON, with integers exact up to 128 bits.
    ///
    /// An object becomes a [`Value::Map`] that is sorted by name, as in `serde_json::Value`. An
    /// object that repeats a name is refused.
    pub fn from_json(json: &str) -> Result<Self, ValueError> {
        Self::from_json_marking(json, &|_| false)
    }

    /// Parses JSON, with [`rounded_number`] in place of the numbers whose ordinal `is_marked`.
    pub(super) fn from_json_marking(
        json: &str,
        is_marked: &dyn Fn(usize) -> bool,
    ) -> Result<Self, ValueError> {
        let (mut scanner, count) = (Scanner::new(json), Cell::new(0));
        let read = |word: &str| {
            let is_marked = is_marked(count.replace(count.get() + 1));
            is_marked.then(rounded_number).or_else(|| number(word))
        };
        let parsed = parse(&mut scanner, 0, &read).and_then(|value| scanner.end().map(|()| value));
        parsed.map_err(|why| ValueError::new(format_args!("invalid JSON: {why}")))
    }

    /// Returns the value as one line of JSON, with all control characters escaped.
    ///
    /// A map key that is not a string is written as a string that contains its JSON. Floats that
    /// are not finite become `null`.
    pub fn to_json(&self) -> String {
        let mut json = String::new();
        write(&mut json, self, false);
        json
    }
}

fn parse(
    scanner: &mut Scanner<'_>,
    depth: usize,
    number: ReadNumber<'_>,
) -> scanner::Result<Value> {
    if depth == MAX_DEPTH {
        return Err(scanner.error(format_args!("nested more than {MAX_DEPTH} deep")));
    }
    if scanner.eat('[') {
        return list(scanner, ']', |scanner| parse(scanner, depth + 1, number)).map(Value::Seq);
    }
    if scanner.eat('{') {
        return object(scanner, depth + 1, number);
    }
    if scanner.peek() == Some('"') {
        return scanner.string().map(Value::Text);
    }
    let value = match scanner.peek_word() {
        "null" => Value::Unit,
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        word => number(word).ok_or_else(|| scanner.expected("a value"))?,
    };
    scanner.word();
    Ok(value)
}

fn object(
    scanner: &mut Scanner<'_>,
    depth: usize,
    number: ReadNumber<'_>,
) -> scanner::Result<Value> {
    let mut members = list(scanner, '}', |scanner| {
        let name = Value::Text(scanner.string()?);
        scanner.expect(':')?;
        Ok((name, parse(scanner, depth, number)?))
    })?;
    members.sort_by(|a, b| a.0.as_name().cmp(&b.0.as_name()));
    if let Some(pair) = members.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        let name = super::error::quoted(&pair[0].0);
        return Err(scanner.error(format_args!("{name} occurs twice in the object that ends")));
    }
    Ok(Value::Map(members))
}

/// Parses elements that are separated by commas, up to and including `close`.
fn list<T>(
    scanner: &mut Scanner<'_>,
    close: char,
    element: impl Fn(&mut Scanner<'_>) -> scanner::Result<T>,
) -> scanner::Result<Vec<T>> {
    let mut elements = Vec::new();
    while !scanner.eat(close) {
        if !elements.is_empty() && !scanner.eat(',') {
            return Err(scanner.expected(format_args!("`,` or `{close}`")));
        }
        elements.push(element(scanner)?);
    }
    // A vector starts with room for four elements, which would multiply the memory of short lists.
    elements.shrink_to_fit();
    Ok(elements)
}

fn number(word: &str) -> Option<Value> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|one| one.is_ascii_digit());
    let magnitude = word.strip_prefix('-').unwrap_or(word);
    let mantissa = magnitude.split(['e', 'E']).next()?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, "0"));
    if !is_digits(whole) || !is_digits(fraction) || (whole.len() > 1 && whole.starts_with('0')) {
        return None;
    }
    match (word.parse(), word.parse()) {
        (Ok(unsigned), _) => Some(Value::Unsigned(unsigned)),
        // `-0` is a float.
        (_, Ok(signed @ ..0)) => Some(Value::Signed(signed)),
        _ => {
            let float: f64 = word.parse().ok()?;
            float.is_finite().then_some(Value::F64(float))
        }
    }
}

fn write(out: &mut String, value: &Value, is_in_key: bool) {
    let plain = |out: &mut String, value: &dyn Debug| {
        let text = format!("{value:?}");
        out.push_str(&text);
    };
    let member = |out: &mut String, name: &str, value: &Value| {
        put_string(out, name);
        out.push(':');
        write(out, value, is_in_key);
    };
    match value {
        Value::Bool(value) => plain(out, value),
        Value::Unsigned(value) => plain(out, value),
        Value::Signed(value) => plain(out, value),
        Value::F32(value) if value.is_finite() => plain(out, value),
        Value::F64(value) if value.is_finite() => plain(out, value),
        Value::Unit | Value::None | Value::F32(_) | Value::F64(_) => out.push_str("null"),
        Value::Char(letter) => put_string(out, letter.encode_utf8(&mut [0; 4])),
        Value::Text(text) | Value::Variant(text, None) => put_string(out, text),
        Value::Bytes(bytes) => enclose(out, "[]", bytes, |out, byte| plain(out, byte)),
        Value::Some(value) => write(out, value, is_in_key),
        Value::Seq(all) => enclose(out, "[]", all, |out, one| write(out, one, is_in_key)),
        // Each key within a key would double the backslashes, so such maps are lists of pairs.
        Value::Map(all) if is_in_key && all.iter().any(|(key, _)| key.as_name().is_none()) => {
            enclose(out, "[]", all, |out, (key, value)| {
                enclose(out, "[]", [key, value], |out, one| write(out, one, true));
            });
        }
        Value::Map(all) => enclose(out, "{}", all, |out, (key, value)| {
            member(out, &key_text(key), value);
        }),
        Value::Struct(all) => enclose(out, "{}", all, |out, (name, value)| {
            member(out, name, value);
        }),
        Value::Variant(name, Some(value)) => match spelling::of_address(name, value) {
            Some(address) => put_string(out, &address),
            None => enclose(out, "{}", [value], |out, value| member(out, name, value)),
        },
    }
}

fn enclose<T>(
    out: &mut String,
    brackets: &str,
    elements: impl IntoIterator<Item = T>,
    put: impl Fn(&mut String, T),
) {
    out.push_str(&brackets[..1]);
    for (at, element) in elements.into_iter().enumerate() {
        if at > 0 {
            out.push(',');
        }
        put(out, element);
    }
    out.push_str(&brackets[1..]);
}

/// Returns the name that stands for a map's key in a JSON object.
pub(super) fn key_text(key: &Value) -> String {
    if let Some(name) = key.as_name() {
        return name.to_owned();
    }
    let mut json = String::new();
    write(&mut json, key, true);
    if json.starts_with('"')
        && let Ok(text) = Scanner::new(&json).string()
    {
        return text;
    }
    json
}
