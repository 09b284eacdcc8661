//! [`Payload`]: the Rust types as which streams and functions carry a value.

use {
    bytes::Bytes,
    core::convert::Infallible,
    mosaik::{Datum, dynamic::Value},
};

pub(crate) trait Payload: Datum + Sync {
    fn from_value(value: Value) -> Self;
    fn into_value(self) -> Value;
}

impl Payload for Value {
    fn from_value(value: Value) -> Self {
        value
    }

    fn into_value(self) -> Value {
        self
    }
}

/// Has the encoding of a dynamic byte string, and saves two copies of it.
impl Payload for Bytes {
    fn from_value(value: Value) -> Self {
        match value {
            Value::Bytes(bytes) => bytes.into(),
            _ => unreachable!("the codec is one of bytes"),
        }
    }

    fn into_value(self) -> Value {
        Value::Bytes(self.into())
    }
}

/// The encoding of a type that has no shape.
pub(crate) struct Raw(Bytes);

impl Datum for Raw {
    type DecodeError = Infallible;
    type EncodeError = Infallible;

    fn encode(&self) -> Result<Bytes, Infallible> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}

impl Payload for Raw {
    fn from_value(value: Value) -> Self {
        Self(Bytes::from_value(value))
    }

    fn into_value(self) -> Value {
        self.0.into_value()
    }
}
