//! Compares a value that is about to be sent with the one that a receiver would get.

use {
    super::{Converted, Misfit},
    mosaik::dynamic::Value,
    pyo3::prelude::*,
};

/// Fails at the first part that differs. Fields that `received` lacks are excluded ones, and may differ.
///
/// The message has neither value, because a converted field is often a password.
pub(super) fn same(sent: &Value, received: &Value) -> Converted<()> {
    match (sent, received) {
        (Value::Some(sent), Value::Some(received)) => same(sent, received),
        (Value::Variant(one, Some(sent)), Value::Variant(other, Some(received)))
            if one == other =>
        {
            same(sent, received)
        }
        (Value::Seq(sent), Value::Seq(received)) if sent.len() == received.len() => (0..sent.len())
            .try_for_each(|at| {
                same(&sent[at], &received[at]).map_err(|why| why.within(format_args!("[{at}]")))
            }),
        (Value::Map(sent), Value::Map(received)) if sent.len() == received.len() => {
            sent.iter().zip(received).try_for_each(|(sent, received)| {
                same(&sent.0, &received.0)?;
                same(&sent.1, &received.1)
                    .map_err(|why| why.within(format_args!("[{}]", sent.0.to_json())))
            })
        }
        (Value::Struct(sent), Value::Struct(received)) => {
            let mut sent = sent.iter();
            received.iter().try_for_each(|(name, received)| {
                let sent = sent
                    .find(|it| it.0 == *name)
                    .map_or(&Value::None, |it| &it.1);
                same(sent, received).map_err(|why| why.within(format_args!(".{name}")))
            })
        }
        (Value::Bytes(bytes), list @ Value::Seq(_))
        | (list @ Value::Seq(_), Value::Bytes(bytes)) => same(
            &Value::Seq(
                bytes
                    .iter()
                    .map(|it| Value::Unsigned((*it).into()))
                    .collect(),
            ),
            list,
        ),
        (Value::F32(sent), Value::F32(received)) if sent.is_nan() && received.is_nan() => Ok(()),
        (Value::F64(sent), Value::F64(received)) if sent.is_nan() && received.is_nan() => Ok(()),
        _ if sent == received => Ok(()),
        _ => Err(Misfit::new(
            "a receiver would get another value, because it constructs the class again. Make the validator or \
             __post_init__ leave a converted value unchanged, or convert before constructing the class",
        )),
    }
}

/// Explains that a value cannot be rebuilt, and adds the field that Pydantic's error names to the path.
pub(super) fn unreadable(py: Python<'_>, mut why: Misfit) -> Misfit {
    let details = |cause: &PyErr| -> PyResult<(String, Option<String>)> {
        let first = cause.value(py).call_method0("errors")?.get_item(0)?;
        let field = first
            .get_item("loc")?
            .get_item(0)
            .and_then(|it| it.extract());
        Ok((first.get_item("msg")?.extract()?, field.ok()))
    };
    // The error's own text would quote the input.
    if let Some(Ok((message, field))) = why.1.as_ref().map(details) {
        why.0.message = message;
        why.0.path.extend(field.map(|it| format!(".{it}")));
    }
    why.0
        .message
        .insert_str(0, "a receiver could not construct the value again: ");
    why
}
