//! [`Raw`]: bytes that pass through a typed handle unchanged.

use {bytes::Bytes, core::convert::Infallible, mosaik_primitives::Datum};

/// An encoded entry or output. It has no shape, so handles compare none.
#[derive(Clone, Debug)]
pub(super) struct Raw(pub(super) Bytes);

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
