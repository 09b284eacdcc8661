//! [`Priority`]: orders a queue whose Rust types are unknown, for servers and dynamic handles.

use {
    super::collection_type::CollectionType,
    crate::state::{KeyHasher, Queue},
    bytes::Bytes,
    mosaik_peers::primitives::{
        Datum,
        encoding::{DecodeError, EncodeError},
    },
};

/// A priority of any integer type. Only a queue's state knows the type, and so the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Priority(pub(crate) Option<i128>);

impl Priority {
    fn read<T: Datum + Into<i128>, const SIGN: i128>(bytes: &[u8]) -> Option<Self> {
        T::decode(bytes)
            .ok()
            .map(|number| Self(Some(SIGN * number.into())))
    }

    /// Returns an empty queue of the type `of`, or `None` if its priorities are not integers. A
    /// `SIGN` of -1 reverses their order.
    pub(crate) fn queue<const SIGN: i128>(
        of: &CollectionType,
        hasher: KeyHasher,
    ) -> Option<Queue<Self>> {
        let outlines = of.outlines();
        let read = match outlines.priority {
            "u8" => Self::read::<u8, SIGN>,
            "u16" | "u32" | "u64" => Self::read::<u64, SIGN>,
            "i8" => Self::read::<i8, SIGN>,
            "i16" | "i32" | "i64" => Self::read::<i64, SIGN>,
            _ => return None,
        };
        Some(Queue::new(hasher, outlines.capacity.unwrap_or(u64::MAX)).with_reader(read))
    }
}

impl Datum for Priority {
    type DecodeError = DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        Err(EncodeError::WontImplement)
    }

    fn decode(_: &[u8]) -> Result<Self, DecodeError> {
        Ok(Self(None))
    }
}
