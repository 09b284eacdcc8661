//! Converts a dynamic value, which the library has fitted to the hint's shape, to a Python object.

use {
    super::{Codec, Converted, Misfit, Part},
    mosaik::dynamic::{Id, Node, Value},
    pyo3::{
        IntoPyObjectExt,
        prelude::*,
        types::{PyBytes, PyDict, PyList, PyTuple},
    },
};

impl Codec {
    pub(super) fn lift<'py>(
        &self,
        py: Python<'py>,
        id: Id,
        value: &Value,
    ) -> Converted<Bound<'py, PyAny>> {
        let (node, part) = self.part(id);
        let object = match (node, value) {
            (Node::Option(of), Value::Some(value)) => self.lift(py, *of, value)?,
            (Node::Seq(_) | Node::Array(..) | Node::Tuple(_), Value::Seq(elements)) => {
                let list = PyList::empty(py);
                for (element, of) in elements
                    .iter()
                    .zip(part.members.iter().filter_map(|it| it.part).cycle())
                {
                    list.append(
                        self.lift(py, of, element)
                            .map_err(|why| why.within(format_args!("[{}]", list.len())))?,
                    )?;
                }
                list.into_any()
            }
            (Node::Map(keys, values), Value::Map(entries)) => {
                let dict = PyDict::new(py);
                for (key, value) in entries {
                    let key = if *self.part(*keys).0 == Node::Any {
                        hashable(py, key)?
                    } else {
                        self.lift(py, *keys, key)?
                    };
                    dict.set_item(key, self.lift(py, *values, value)?)?;
                }
                dict.into_any()
            }
            (Node::Struct(_), Value::Struct(fields)) => return self.lift_struct(py, part, fields),
            (Node::Enum(_), Value::Variant(name, content)) => {
                let member = part
                    .members
                    .iter()
                    .find(|it| it.name == *name)
                    .ok_or_else(|| Misfit::new(format_args!("unknown variant {name:?}")))?;
                match member.part.zip(content.as_deref()) {
                    Some((of, content)) => self.lift(py, of, content)?,
                    None => member.constant.bind(py).clone(),
                }
            }
            _ => plain(py, value)?,
        };
        Ok(finish(part, object)?)
    }

    fn lift_struct<'py>(
        &self,
        py: Python<'py>,
        part: &Part,
        fields: &[(String, Value)],
    ) -> Converted<Bound<'py, PyAny>> {
        // The fields are in the order of the members, but those with defaults may be absent.
        let mut members = part.members.iter();
        let mut lifted = Vec::with_capacity(fields.len());
        for (name, value) in fields {
            let member = members
                .find(|it| it.name == *name)
                .and_then(|it| Some((&it.attribute, it.part?)));
            let (attribute, of) =
                member.ok_or_else(|| Misfit::new(format_args!("unexpected field {name:?}")))?;
            lifted.push((
                attribute,
                self.lift(py, of, value)
                    .map_err(|why| why.within(format_args!(".{attribute}")))?,
            ));
        }
        if let Some(class) = part
            .cls
            .as_ref()
            .filter(|_| part.is_positional && lifted.len() == part.members.len())
        {
            return Ok(class
                .bind(py)
                .call1(PyTuple::new(py, lifted.into_iter().map(|it| it.1))?)?);
        }
        let dict = PyDict::new(py);
        for (attribute, object) in lifted {
            dict.set_item(attribute, object)?;
        }
        Ok(finish(part, dict.into_any())?)
    }
}

fn finish<'py>(part: &Part, object: Bound<'py, PyAny>) -> PyResult<Bound<'py, PyAny>> {
    match &part.lift {
        Some(lift) => lift.bind(object.py()).call1((object,)),
        None => Ok(object),
    }
}

/// Converts a value without a hint. Structs and variants take the form that they have in JSON.
fn plain<'py>(py: Python<'py>, value: &Value) -> PyResult<Bound<'py, PyAny>> {
    let dict = |entries: &mut dyn Iterator<Item = (PyResult<Bound<'py, PyAny>>, &Value)>| {
        let dict = PyDict::new(py);
        for (key, value) in entries {
            dict.set_item(key?, plain(py, value)?)?;
        }
        Ok(dict.into_any())
    };
    match value {
        Value::Unit | Value::None => Ok(py.None().into_bound(py)),
        Value::Bool(it) => it.into_bound_py_any(py),
        // The stable ABI assembles a 128-bit integer from several objects.
        Value::Unsigned(it) => u64::try_from(*it)
            .map_or_else(|_| it.into_bound_py_any(py), |it| it.into_bound_py_any(py)),
        Value::Signed(it) => i64::try_from(*it)
            .map_or_else(|_| it.into_bound_py_any(py), |it| it.into_bound_py_any(py)),
        Value::F32(it) => it.into_bound_py_any(py),
        Value::F64(it) => it.into_bound_py_any(py),
        Value::Char(it) => it.into_bound_py_any(py),
        Value::Text(it) | Value::Variant(it, None) => it.into_bound_py_any(py),
        Value::Bytes(it) => Ok(PyBytes::new(py, it).into_any()),
        Value::Some(it) => plain(py, it),
        Value::Seq(all) => all
            .iter()
            .map(|it| plain(py, it))
            .collect::<PyResult<Vec<_>>>()?
            .into_bound_py_any(py),
        Value::Map(all) => dict(&mut all.iter().map(|(key, it)| (hashable(py, key), it))),
        Value::Struct(all) => dict(
            &mut all
                .iter()
                .map(|(name, it)| (name.into_bound_py_any(py), it)),
        ),
        Value::Variant(name, Some(it)) => {
            dict(&mut [(name.into_bound_py_any(py), &**it)].into_iter())
        }
        other => other.to_json().into_bound_py_any(py),
    }
}

/// Converts the key of a dictionary, to a form that the library fits to the key's type again.
fn hashable<'py>(py: Python<'py>, key: &Value) -> PyResult<Bound<'py, PyAny>> {
    let parts: PyResult<Vec<_>> = match key {
        Value::Some(key) => return hashable(py, key),
        Value::Seq(all) => all.iter().map(|it| hashable(py, it)).collect(),
        Value::Struct(all) => all.iter().map(|it| hashable(py, &it.1)).collect(),
        Value::Map(_) | Value::Variant(_, Some(_)) => return key.to_json().into_bound_py_any(py),
        _ => return plain(py, key),
    };
    Ok(PyTuple::new(py, parts?)?.into_any())
}
