//! [`settings!`]: reads a method's keyword arguments, which Python passes on as a dictionary.

use {crate::failure::Failure, pyo3::prelude::*};

/// Declares a struct with one field for each argument. Unlike a derived `FromPyObject`, its errors name the
/// argument and the reason.
macro_rules! settings {
    ($(#[$meta:meta])* $vis:vis struct $name:ident { $($shown:vis $field:ident: $type:ty,)* }) => {
        $(#[$meta])*
        $vis struct $name { $($shown $field: $type,)* }

        impl pyo3::FromPyObject<'_, '_> for $name {
            type Error = pyo3::PyErr;

            fn extract(all: pyo3::Borrowed<'_, '_, pyo3::PyAny>) -> pyo3::PyResult<Self> {
                Ok(Self { $($field: $crate::settings::argument(&all, stringify!($field))?,)* })
            }
        }
    };
}
pub(crate) use settings;

pub(crate) fn argument<'py, T: FromPyObjectOwned<'py>>(
    all: &Bound<'py, PyAny>,
    field: &str,
) -> PyResult<T> {
    let name = field.trim_start_matches("r#");
    all.get_item(name)?.extract::<T>().map_err(|why| {
        let why: PyErr = why.into();
        Failure::invalid(format_args!("invalid {name}: {}", why.value(all.py()))).into()
    })
}
