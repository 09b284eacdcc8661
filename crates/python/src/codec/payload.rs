//! [`Payload`]: the Rust types as which streams and functions carry a value.

use {
    super::Codec,
    bytes::{Bytes, BytesMut},
    core::{cell::RefCell, convert::Infallible, fmt},
    mosaik::{Datum, dynamic::Value},
    pyo3::{prelude::*, types::PyBytes},
    serde::{
        Deserialize, Deserializer, Serialize,
        de::{SeqAccess, Visitor, value::SeqAccessDeserializer},
    },
};

pub(crate) trait Payload: Datum + Sync {
    fn from_value(value: Value) -> Self;
    fn into_value(self) -> Value;

    fn from_object(codec: &Codec, object: &Bound<'_, PyAny>) -> PyResult<Self> {
        codec.value(object).map(Self::from_value)
    }

    fn into_object<'py>(self, py: Python<'py>, codec: &Codec) -> PyResult<Bound<'py, PyAny>> {
        codec.object(py, &self.into_value())
    }
}

impl Payload for Value {
    fn from_value(value: Value) -> Self {
        value
    }

    fn into_value(self) -> Value {
        self
    }
}

/// Has the shape and the encoding of a dynamic byte string. Small ones share an allocation, because a tokio thread
/// allocates each received item and a Python thread frees it, which makes both wait for the allocator's lock.
#[derive(Serialize)]
#[serde(transparent)]
pub(crate) struct Blob(Bytes);

impl Blob {
    /// Also the most memory that one small item can keep in use.
    const SHARED_BYTES: usize = 32 << 10;

    fn copy(bytes: &[u8]) -> Self {
        thread_local!(static SHARED: RefCell<BytesMut> = RefCell::default());
        if bytes.len() > Self::SHARED_BYTES / 8 {
            return Self(Bytes::copy_from_slice(bytes));
        }
        SHARED.with_borrow_mut(|shared| {
            if shared.capacity() < bytes.len() {
                shared.reserve(Self::SHARED_BYTES);
            }
            shared.extend_from_slice(bytes);
            Self(shared.split().freeze())
        })
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Copying;

        impl<'de> Visitor<'de> for Copying {
            type Value = Blob;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("bytes")
            }

            fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Blob, E> {
                Ok(Blob::copy(bytes))
            }

            fn visit_seq<A: SeqAccess<'de>>(self, numbers: A) -> Result<Blob, A::Error> {
                Bytes::deserialize(SeqAccessDeserializer::new(numbers)).map(Blob)
            }
        }

        deserializer.deserialize_bytes(Copying)
    }
}

impl Payload for Blob {
    fn from_value(value: Value) -> Self {
        match value {
            Value::Bytes(bytes) => Self(bytes.into()),
            _ => unreachable!("the codec is one of bytes"),
        }
    }

    fn into_value(self) -> Value {
        Value::Bytes(self.0.into())
    }

    fn from_object(codec: &Codec, object: &Bound<'_, PyAny>) -> PyResult<Self> {
        match object.cast::<PyBytes>() {
            Ok(bytes) => Ok(Self::copy(bytes.as_bytes())),
            Err(_) => codec.value(object).map(Self::from_value),
        }
    }

    fn into_object<'py>(self, py: Python<'py>, _: &Codec) -> PyResult<Bound<'py, PyAny>> {
        Ok(PyBytes::new(py, &self.0).into_any())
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
        Self(Blob::from_value(value).0)
    }

    fn into_value(self) -> Value {
        Blob(self.0).into_value()
    }
}
