//! Encodes values with postcard, and decodes them with bounded memory.
//!
//! postcard tells serde the length of a sequence only if the remaining input could hold that many
//! elements. Decoding therefore allocates no more than the length of the input times the size of an
//! element. Byte strings and text are borrowed from the input. Decoding never panics.
//!
//! postcard is not self-describing. A value can only be decoded as the type it was encoded as, and
//! adding a field to a type changes the format. Formats that outlive a process therefore start with
//! a version (see [`Versioned`]).

use {
    bytes::{BufMut, Bytes, BytesMut},
    serde::{Serialize, de::DeserializeOwned},
    std::io::Write,
};

/// Why a value could not be encoded.
pub type EncodeError = postcard::Error;
/// Why bytes could not be decoded.
pub type DecodeError = postcard::Error;

/// Encodes `value` into a new buffer.
pub fn try_serialize<T: Serialize>(value: &T) -> Result<Bytes, EncodeError> {
    postcard::to_stdvec(value).map(Bytes::from)
}

/// Encodes `value` into a writer.
///
/// If the writer fails, the error is [`postcard::Error::SerializeBufferFull`], without the cause.
pub fn try_serialize_to_writer<T: Serialize>(
    value: &T,
    writer: &mut impl Write,
) -> Result<(), EncodeError> {
    postcard::to_io(value, writer).map(|_| ())
}

/// Appends the encoding of `value` to `buffer`. On error, `buffer` is unchanged.
pub fn serialize_into<T: Serialize>(value: &T, buffer: &mut BytesMut) -> Result<(), EncodeError> {
    struct Append<'b>(&'b mut BytesMut);
    impl postcard::ser_flavors::Flavor for Append<'_> {
        type Output = ();

        fn try_push(&mut self, byte: u8) -> postcard::Result<()> {
            self.0.put_u8(byte);
            Ok(())
        }

        fn try_extend(&mut self, bytes: &[u8]) -> postcard::Result<()> {
            self.0.extend_from_slice(bytes);
            Ok(())
        }

        fn finalize(self) -> postcard::Result<()> {
            Ok(())
        }
    }
    let before = buffer.len();
    postcard::serialize_with_flavor(value, Append(buffer)).inspect_err(|_| buffer.truncate(before))
}

/// Decodes a value from the start of `bytes` and ignores what follows it.
pub fn deserialize<T: DeserializeOwned>(bytes: impl AsRef<[u8]>) -> Result<T, DecodeError> {
    postcard::from_bytes(bytes.as_ref())
}

/// Why bytes from a peer or a file were rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BoundedDecodeError {
    /// The input is longer than the caller allows. Nothing was decoded.
    #[error("{len} bytes exceed the limit of {max}")]
    TooLarge {
        /// Length of the input in bytes.
        len: usize,
        /// The caller's limit in bytes.
        max: usize,
    },
    /// There are bytes left after the value.
    #[error("{0} bytes follow the value")]
    TrailingBytes(usize),
    /// The program does not support this format version.
    #[error("format version {0} is not supported")]
    UnknownVersion(u16),
    /// The bytes are not an encoding of the type.
    #[error("malformed value: {0}")]
    Malformed(#[from] DecodeError),
}

/// Decodes a value that must take up all of `bytes`, which must be at most `max` bytes long.
pub fn decode_bounded<T: DeserializeOwned>(
    bytes: &[u8],
    max: usize,
) -> Result<T, BoundedDecodeError> {
    if bytes.len() > max {
        return Err(BoundedDecodeError::TooLarge {
            len: bytes.len(),
            max,
        });
    }
    match postcard::take_from_bytes(bytes)? {
        (value, []) => Ok(value),
        (_, rest) => Err(BoundedDecodeError::TrailingBytes(rest.len())),
    }
}

/// A format that may change over time. The encoding starts with a version, a little-endian `u16`.
pub trait Versioned: Serialize + DeserializeOwned {
    /// The version that is written, and the only one that is read.
    const VERSION: u16;

    /// Encodes the version, followed by the value.
    fn to_versioned(&self) -> Result<Bytes, EncodeError> {
        let mut buffer = BytesMut::new();
        buffer.put_u16_le(Self::VERSION);
        serialize_into(self, &mut buffer)?;
        Ok(buffer.freeze())
    }

    /// Decodes the output of [`Versioned::to_versioned`], which must be at most `max` bytes long in
    /// total.
    fn from_versioned(bytes: &[u8], max: usize) -> Result<Self, BoundedDecodeError> {
        if bytes.len() > max {
            return Err(BoundedDecodeError::TooLarge {
                len: bytes.len(),
                max,
            });
        }
        let Some((version, body)) = bytes.split_first_chunk::<2>() else {
            return Err(DecodeError::DeserializeUnexpectedEnd.into());
        };
        match u16::from_le_bytes(*version) {
            version if version == Self::VERSION => decode_bounded(body, max),
            other => Err(BoundedDecodeError::UnknownVersion(other)),
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    #[test]
    fn a_huge_announced_length_allocates_nothing() {
        // Ten bytes that claim a sequence of 2^63 elements.
        let bytes = [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f, 0x00];
        assert!(decode_bounded::<Vec<u64>>(&bytes, 64).is_err());
        assert!(decode_bounded::<Vec<u8>>(&bytes, 64).is_err());
        assert!(decode_bounded::<String>(&bytes, 64).is_err());
    }

    #[test]
    fn trailing_and_oversized_input_is_refused() {
        let bytes = try_serialize(&7u32).unwrap();
        let longer = [bytes.as_ref(), &[0]].concat();
        assert_eq!(
            decode_bounded::<u32>(&longer, 64),
            Err(BoundedDecodeError::TrailingBytes(1))
        );
        assert_eq!(
            decode_bounded::<u32>(&longer, 1),
            Err(BoundedDecodeError::TooLarge { len: 2, max: 1 })
        );
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..256)) {
            let _ = decode_bounded::<Vec<(String, Option<Vec<u64>>)>>(&bytes, 256);
            let _ = decode_bounded::<std::collections::BTreeMap<u32, [u8; 32]>>(&bytes, 256);
        }

        #[test]
        fn values_round_trip(value in any::<(u64, String, Vec<Option<i32>>)>()) {
            let bytes = try_serialize(&value).unwrap();
            prop_assert_eq!(&decode_bounded::<(u64, String, Vec<Option<i32>>)>(&bytes, bytes.len()).unwrap(), &value);
            let mut appended = BytesMut::from(&b"x"[..]);
            serialize_into(&value, &mut appended).unwrap();
            prop_assert_eq!(&appended[1..], &bytes[..]);
        }
    }
}
