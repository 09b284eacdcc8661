//! Encodes values compactly where possible, and with field and variant names otherwise.
//!
//! The compact encoding is postcard's: values in the order in which their types declare them,
//! without names. It cannot represent types that need self-describing data, or values that leave
//! out fields. Such values are written with names, after a [`MARKER`] that tells the decoder which
//! encoding follows. A compact encoding that happens to begin with the marker is replaced by one
//! with names.
//!
//! A [shape](crate::shape) only covers what a type's `Deserialize` implementation asks for. What its `Serialize`
//! implementation writes can only be seen in actual values, so [`choice`] decides for each value.

mod byte;
mod choice;
mod compact;
pub(crate) mod dynamic;
mod named;
mod place;
mod reader;
#[cfg(test)]
mod tests;
mod tree;
mod unknown;

use {
    crate::{
        codec::{self, DecodeError},
        shape::Shape,
    },
    reader::{Form, Input, Value},
    serde::de::DeserializeOwned,
};
pub use {
    choice::{Audience, has_one_encoding, may_be_same},
    reader::Unreadable,
    unknown::{Stored, WouldErase},
};
pub(crate) use {
    choice::{encode_into, is_same, positional_shape, shape, why_refused},
    named::pruned,
    reader::MAX_DEPTH,
};

/// The prefix that marks a value as encoded with its field names. Part of the on-disk format.
pub(crate) const MARKER: [u8; 8] = [0xd3, 0x9a, 0x5e, 0xc7, 0x1b, 0xf4, 0x82, 0x6d];

/// Returns whether an encoded value contains its names.
pub fn has_names(bytes: &[u8]) -> bool {
    bytes.starts_with(&MARKER)
}

#[inline(never)]
fn read<T: DeserializeOwned>(form: Form<'_>, bytes: &[u8]) -> Result<T, Unreadable> {
    let mut input = Input::new(bytes);
    let value = T::deserialize(Value::read(&mut input, form)?)?;
    input.end().map(|()| value)
}

/// Decodes a value from either encoding.
pub(crate) fn decode<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.strip_prefix(&MARKER) {
        Some(named) => read(Form::Named, named).map_err(|_| DecodeError::SerdeDeCustom),
        None => compact::read(bytes),
    }
}

/// Checks that `T` can decode `bytes`, which [`encode_into`] has just produced.
pub(crate) fn reads_back<T: DeserializeOwned>(bytes: &[u8]) -> Result<(), Unreadable> {
    if bytes.starts_with(&MARKER) {
        // Values encoded with field names were already test-decoded by `encode_into`.
        return Ok(());
    }
    codec::deserialize::<T>(bytes)
        .map(drop)
        .map_err(Unreadable::new)
}

/// Returns `true` if `bytes` use the compact encoding but `T` needs self-describing data.
pub(crate) fn lacks_names<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    !bytes.starts_with(&MARKER)
        && codec::deserialize::<T>(bytes).is_err_and(|error| error == DecodeError::WontImplement)
}

/// Decodes bytes that another type may have encoded. `writer` describes the structure of that type,
/// or is `None` if the bytes were encoded from a `T`.
pub(crate) fn decode_from<T: DeserializeOwned + 'static>(
    writer: Option<&Shape>,
    bytes: &[u8],
) -> Result<T, Unreadable> {
    match (bytes.strip_prefix(&MARKER), writer) {
        (Some(named), _) => read(Form::Named, named),
        (None, Some(shape)) => read(Form::Shaped(shape, 0), bytes),
        (None, None) => compact::read(bytes).map_err(Unreadable::new),
    }
}
