//! Reads input as JSON or as text.
//!
//! A flag or the value's type decides. Without either, input is JSON if it would be printed as it
//! was typed, apart from the layout of arrays, objects and strings. Other input is text.

use {
    super::{numbers, shown::escape_controls, uuids},
    clap::Args,
    mosaik::{
        dynamic::{Node, Shape, ShapeError, Value},
        primitives::text::strip_bom,
    },
    std::sync::Arc,
};

#[derive(Debug, Args)]
pub(crate) struct TypeArgs {
    /// Treat the input as JSON, even if the other side takes text or any value.
    #[arg(long)]
    pub(crate) json: bool,
    /// The input's type, such as '{ site: text, celsius: f64, note: optional text }'. With `text`,
    /// the input is sent as it is [default: the other side's type]
    #[arg(long = "type", value_name = "TYPE", value_parser = parse_shape)]
    pub(crate) shape: Option<Arc<Shape>>,
}

fn parse_shape(text: &str) -> Result<Arc<Shape>, ShapeError> {
    text.parse().map(Arc::new)
}

/// Returns the shape of a string.
pub(crate) fn text() -> Arc<Shape> {
    Shape::of::<String>().expect("strings have a shape")
}

pub(crate) fn is_text(shape: &Shape) -> bool {
    shape.nodes()[0] == Node::Text
}

/// Returns `true` if a type of this shape can read a string.
pub(crate) fn takes_text(shape: &Shape) -> bool {
    shape.reads(&text()).is_ok() && !shape.has_uuids()
}

/// What the flags say that the input is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Json,
    Text,
    Either,
}

/// How a value is printed when it is read back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Printer {
    Json,
    /// As programs write a `serde_json::Value`, which differs in the exponents of numbers.
    SerdeJson,
    /// As JSON, but text without quotes. A number and its digits as text then look the same.
    Plain,
}

impl Printer {
    pub(crate) fn print(self, value: &Value) -> String {
        match (self, value) {
            (Self::Plain, Value::Text(text)) => text.clone(),
            (Self::SerdeJson, _) => serde_json::to_string(value)
                .map_or_else(|_| value.to_json(), |json| escape_controls(&json)),
            _ => value.to_json(),
        }
    }

    /// Returns whether `value`, which was parsed from `input`, says what was typed.
    fn reproduces(self, input: &str, value: &Value) -> bool {
        match value {
            Value::Seq(_) | Value::Map(_) => self.respelled(input).is_none(),
            Value::Text(_) => self != Self::Plain,
            _ => self.print(value) == strip_bom(input),
        }
    }

    /// Returns the first number in valid JSON that would be printed in another way.
    pub(crate) fn respelled(self, json: &str) -> Option<&str> {
        numbers::respelled(json, |number| self.print(number))
    }
}

/// Returns whether a person would take `input` for a number, even if JSON does not, as with `01234`.
pub(crate) fn is_like_number(input: &str) -> bool {
    input.trim().parse::<f64>().is_ok() && input.contains(|letter: char| letter.is_ascii_digit())
}

/// Refuses input with too many elements to be encoded in `max_bytes`. Parsing would take up to a
/// hundred times its length in memory.
pub(crate) fn check_size(input: &str, max_bytes: usize) -> Result<(), String> {
    // Each further element takes at least a byte, and so does each of these signs within text.
    let count = |signs: &[u8]| input.bytes().filter(|byte| signs.contains(byte)).count();
    if input.len() > max_bytes && count(b",").max(count(b"[{")) > max_bytes {
        return Err(format!(
            "it has too many elements for the limit of {max_bytes} bytes"
        ));
    }
    Ok(())
}

/// Reads `input` as JSON or as text. `fit` checks a value against the type, and its result is returned with the value.
pub(crate) fn read<T>(
    input: &str,
    format: Format,
    printer: Printer,
    fit: impl Fn(&Value) -> Result<T, String>,
) -> Result<(Value, T), String> {
    let fits = |value: &Value| fit(value).is_ok();
    let fitted = |value: Value| fit(&value).map(|result| (value, result));
    let as_text = || fitted(Value::Text(input.to_owned()));
    if format == Format::Text {
        return as_text();
    }
    uuids::warn_if_unmarked(input, fits);
    let json = match Value::from_json(input) {
        Ok(json) => json,
        Err(syntax) if format == Format::Json => return Err(syntax.to_string()),
        Err(syntax) => {
            let text = as_text().map_err(|misfit| format!("{syntax}; as text: {misfit}"))?;
            return unless_like_number(input, printer, fits).map(|()| text);
        }
    };
    let is_structured = matches!(json, Value::Seq(_) | Value::Map(_));
    let json = match fitted(json) {
        Ok(json) => json,
        // A type such as bytes takes both arrays and text, and an invalid array is not text.
        Err(misfit) if format == Format::Json || is_structured && fits(&Value::Seq(Vec::new())) => {
            return Err(misfit);
        }
        Err(misfit) => {
            let text = as_text().map_err(|_| misfit)?;
            return unless_like_number(input, printer, fits).map(|()| text);
        }
    };
    let is_decided = format == Format::Json || printer.reproduces(input, &json.0);
    let text = if is_decided { None } else { as_text().ok() };
    let Some(text) = text else {
        return numbers::check(input, fits).map(|()| json);
    };
    if is_structured || printer != Printer::Plain {
        numbers::check(input, fits)?;
        printer
            .respelled(input)
            .map_or(Ok(()), |number| Err(would_change(number)))?;
    }
    unless_like_number(input, printer, fits).map(|()| text)
}

/// Refuses to take `01234` for text where `1234` would be a number.
fn unless_like_number(
    input: &str,
    printer: Printer,
    fits: impl Fn(&Value) -> bool,
) -> Result<(), String> {
    if printer != Printer::Plain && is_like_number(input) && fits(&Value::Unsigned(1)) {
        return Err(would_change(input));
    }
    Ok(())
}

pub(crate) fn would_change(number: &str) -> String {
    let number = number.escape_debug().take(100).collect::<String>();
    format!(
        "`{number}` would not stay as it is written if it became a number. For text, put it in double quotes, \
         or pass --text where the command has it; for a JSON number, pass --json"
    )
}

/// Reads a value of the type `shape`. Unless `is_strict` is set, a string may lack its quotes, as
/// the name of a variant or an id usually does in a shell.
pub(crate) fn parse(input: &str, shape: &Shape, is_strict: bool) -> Result<Value, String> {
    let format = if is_strict {
        Format::Json
    } else {
        Format::Either
    };
    // Spaces belong to a string, but not to a variant's name or an id.
    let is_padded = input.trim().len() < input.len();
    let input = if is_padded && !takes_text(shape) {
        input.trim()
    } else {
        input
    };
    let fit = |value: &Value| shape.fit(value).map_err(|why| why.to_string());
    read(input, format, Printer::Json, fit).map(|(_, fitted)| fitted)
}
