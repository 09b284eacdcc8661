//! JSON input for the typed streams and functions of programs.

use {
    super::{numbers, uuids},
    crate::session::say,
    clap::Args,
    mosaik::dynamic::{Node, Shape, ShapeError, Value, ValueError},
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

/// Parses JSON and fits it to `shape`. Unless `is_strict` is set, a string may lack its quotes, as
/// the name of a variant or an id usually does in a shell.
pub(crate) fn parse(input: &str, shape: &Shape, is_strict: bool) -> Result<Value, String> {
    warn_if_fenced(input);
    uuids::warn_if_unmarked(input, |probe| shape.fit(probe).is_ok());
    let value = fit(input, shape, is_strict).map_err(|why| why.to_string())?;
    if shape.nodes().contains(&Node::Any) && !matches!(value, Value::Text(_)) {
        numbers::check(input, |probe| shape.fit(probe).is_ok())?;
    }
    Ok(value)
}

/// Warns if `input` starts a Markdown code block of JSON, as copied from a page or a chat.
pub(crate) fn warn_if_fenced(input: &str) {
    let input = mosaik::primitives::text::strip_bom(input).trim_start();
    let inside = input.trim_start_matches(['`', '~']).trim_start();
    let is_labelled = inside
        .get(..4)
        .is_some_and(|it| it.eq_ignore_ascii_case("json"));
    if (input.starts_with("```") || input.starts_with("~~~"))
        && (is_labelled || inside.starts_with(['{', '[', '"']))
    {
        say!("warning: JSON in a Markdown fence is not read as JSON; remove the fence");
    }
}

fn fit(input: &str, shape: &Shape, is_strict: bool) -> Result<Value, ValueError> {
    let fitted = Value::from_json(input).and_then(|value| shape.fit(&value));
    let word = input.trim();
    if is_strict || word.starts_with(['{', '[', '"']) {
        return fitted;
    }
    fitted.or_else(|error| {
        let as_text = shape.fit(&Value::Text(word.to_owned()));
        // For an enum, the list of variants helps more than a syntax error.
        match shape.nodes()[0] {
            Node::Enum(_) => as_text,
            _ => as_text.map_err(|_| error),
        }
    })
}
