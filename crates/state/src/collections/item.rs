//! [`Item`]: one entry of a collection, as the bytes that were committed.

use {
    serde::{Deserialize, Deserializer, Serialize, Serializer},
    std::{cell::RefCell, sync::Arc},
};

/// A byte slice with zero-copy deserialization.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Raw<'a>(pub &'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Raw<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&'a [u8]>::deserialize(deserializer).map(Self)
    }
}

/// Identifies the [`Schema`](super::Schema) that a value was written with.
pub type Fingerprint = u32;

/// Header size: the key's length and the value's fingerprint.
const HEADER_BYTES: usize = 8;

/// Maximum retained size of the thread-local scratch buffer.
const SCRATCH_BYTES: usize = 4 << 10;

thread_local! {
    /// Items are assembled here, so that each needs only one allocation.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// An encoded key and value. The key is empty in collections without keys. Storing the committed
/// bytes keeps all members identical, however their programs decode them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Item(Arc<[u8]>);

impl Serialize for Item {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Item {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Raw(bytes) = Raw::deserialize(deserializer)?;
        Self::from_bytes(bytes).ok_or_else(|| serde::de::Error::custom("malformed collection item"))
    }
}

impl Item {
    pub fn new(schema: Fingerprint, key: &[u8], value: &[u8]) -> Self {
        Self::of_parts(schema, key, &[value])
    }

    /// Creates an item whose value is the concatenation of the given parts.
    pub fn of_parts(schema: Fingerprint, key: &[u8], value: &[&[u8]]) -> Self {
        SCRATCH.with_borrow_mut(|data| {
            data.clear();
            data.extend_from_slice(&(key.len() as u32).to_le_bytes());
            data.extend_from_slice(&schema.to_le_bytes());
            data.extend_from_slice(key);
            for part in value {
                data.extend_from_slice(part);
            }
            let item = Self(data.as_slice().into());
            data.clear();
            data.shrink_to(SCRATCH_BYTES);
            item
        })
    }

    /// Parses the output of [`Item::bytes`], or returns `None` if it is malformed.
    pub fn from_bytes(data: &[u8]) -> Option<Self> {
        let head = data.first_chunk::<4>()?;
        let key = u32::from_le_bytes(*head) as usize;
        (data.len().checked_sub(HEADER_BYTES)? >= key).then(|| Self(data.into()))
    }

    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Returns the whole encoding, including the header.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    #[inline]
    fn number(&self, at: usize) -> u32 {
        let bytes = self.0[at..at + 4].try_into();
        u32::from_le_bytes(bytes.expect("the slice has four bytes"))
    }

    #[inline]
    pub fn schema(&self) -> Fingerprint {
        self.number(4)
    }

    #[inline]
    pub fn key(&self) -> &[u8] {
        &self.0[HEADER_BYTES..HEADER_BYTES + self.number(0) as usize]
    }

    #[inline]
    pub fn value(&self) -> &[u8] {
        &self.0[HEADER_BYTES + self.number(0) as usize..]
    }
}
