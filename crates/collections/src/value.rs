//! The [`Value`], [`Key`] and [`OrderedKey`] traits, and their encoding.

use {
    super::error::{WriteRejection, check_size},
    bytes::{Bytes, BytesMut},
    core::hash::Hash,
    mosaik_peers::primitives::{Datum, encoding::DecodeError},
    mosaik_primitives::{EncodeError, datum::Audience},
};

/// Maximum encoded size of a key.
pub const MAX_KEY_BYTES: usize = 64 << 10;
/// Maximum encoded size of a value.
pub const MAX_VALUE_BYTES: usize = 8 << 20;

/// A type that can be stored in a collection.
///
/// Conditional writes compare values by what they serialize, in whatever order a map or a `HashSet`
/// iterates.
pub trait Value: Clone + Datum + Sync {}

impl<T: Clone + Datum + Sync> Value for T {}

/// A type that can be used as a collection key.
///
/// A handle with a replica compares keys by `Eq`, in reads and in writes. Clients, servers and the
/// tool compare their encodings, so normalise keys such as the decimals 1.5 and 1.50 if those write
/// too.
///
/// `Hash`, `Eq` and decoding must not access the collection, because they run while it is locked.
pub trait Key: Value + Hash + Eq {}

impl<T: Value + Hash + Eq> Key for T {}

/// A key with an order.
pub trait OrderedKey: Key + Ord {}

impl<T: Key + Ord> OrderedKey for T {}

mod sealed {
    /// How an integer is encoded.
    pub trait Integer {
        const IS_SIGNED: bool;
        const BITS: u32;
    }
}

/// An integer of up to 64 bits, which [`Map::add`](super::Map::add) can add to.
pub trait Integer: Value + sealed::Integer {}

macro_rules! integers {
    ($($type:ty),*) => { $(
        impl sealed::Integer for $type {
            const IS_SIGNED: bool = <$type>::MIN != 0;
            const BITS: u32 = <$type>::BITS;
        }

        impl Integer for $type {}
    )* };
}

integers!(i8, i16, i32, i64, u8, u16, u32, u64);

#[derive(Debug)]
pub(super) struct Encoded {
    bytes: BytesMut,
    ends: Vec<usize>,
}

impl Default for Encoded {
    fn default() -> Self {
        // Large enough to avoid reallocating for most entries.
        Self {
            bytes: BytesMut::with_capacity(512),
            ends: Vec::new(),
        }
    }
}

impl Encoded {
    fn push<D: Datum>(
        mut self,
        datum: &D,
        audience: Audience,
        max: usize,
    ) -> Result<Self, WriteRejection> {
        let start = self.bytes.len();
        datum
            .encode_for(audience, &mut self.bytes)
            .map_err(|error| {
                warn!(why = %datum.why_refused(), "a value cannot be encoded");
                WriteRejection::Encoding(error)
            })?;
        let written = &self.bytes[start..];
        check_size(written.len(), max)?;
        // Reject a value that cannot be decoded from its own encoding, as no node could read it.
        D::reads_back(written).map_err(|why| {
            warn!(%why, "a value cannot be read back from its own bytes");
            WriteRejection::Encoding(EncodeError::SerdeSerCustom)
        })?;
        self.ends.push(self.bytes.len());
        Ok(self)
    }

    pub(super) fn key<K: Key>(self, key: &K) -> Result<Self, WriteRejection> {
        self.push(key, Audience::Bytewise, MAX_KEY_BYTES)
    }

    /// Appends a key that is already encoded.
    pub(super) fn stored_key(mut self, key: &[u8]) -> Self {
        self.bytes.extend_from_slice(key);
        self.ends.push(self.bytes.len());
        self
    }

    pub(super) fn value<V: Value>(self, value: &V) -> Result<Self, WriteRejection> {
        self.push(value, Audience::Anyone, MAX_VALUE_BYTES)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &[u8]> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts
            .zip(&self.ends)
            .map(|(start, end)| &self.bytes[start..*end])
    }

    /// Returns the content, if that is a single key or value.
    pub(super) fn only(&self) -> Option<&[u8]> {
        (self.ends.len() == 1).then(|| self.last())
    }

    /// Returns the key or value that was appended last.
    pub(super) fn last(&self) -> &[u8] {
        self.nth(self.ends.len() - 1)
    }

    pub(super) fn nth(&self, nth: usize) -> &[u8] {
        let start = nth.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.bytes[start..self.ends[nth]]
    }
}

/// A key that stays encoded.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RawKey(pub(super) Bytes);

impl Datum for RawKey {
    type DecodeError = DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        Ok(self.0.clone())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(Bytes::copy_from_slice(bytes)))
    }
}
