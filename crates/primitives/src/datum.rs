//! [`Datum`]: any value that can be sent through a stream, in a call or in a group's log.

#[doc(hidden)]
pub use crate::encoding::{Audience, has_names, has_one_encoding, may_be_same};
use {
    crate::{
        codec::{DecodeError, EncodeError},
        digest::Digest,
        dynamic::ValueError,
        encoding::{self, Unreadable},
        shape::Shape,
        stable_type_name,
    },
    bytes::{Bytes, BytesMut},
    core::{
        any::Any,
        error::Error,
        ops::{Deref, DerefMut},
    },
    serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned, ser},
    std::sync::Arc,
};

/// A value that can be sent to other nodes. Implemented for all owned serde types.
///
/// Values are encoded with postcard, without names, if that is enough. Otherwise the encoding
/// contains the names of fields and variants. This applies to types that need self-describing data
/// (`serde_json::Value`, untagged and internally tagged enums, flattened fields), and to values
/// that leave out fields (`skip_serializing_if`), or that a reader could otherwise mistake for others.
/// If a type cannot decode its own encoding, such as
/// an untagged enum with a `u128`, encoding the value fails.
///
/// A type without serde support can implement [`encode`](Self::encode) and [`decode`](Self::decode)
/// itself. Selection cannot look inside such values: criteria that test a field, including negated
/// ones, select none of them. All other criteria work.
pub trait Datum: Sized + Send + 'static {
    /// Why a value could not be encoded.
    type EncodeError: Error + Send + Sync + 'static;
    /// Why bytes could not be decoded.
    type DecodeError: Error + Send + Sync + 'static;

    /// Returns the default id for streams of this type: the hash of the type's path.
    ///
    /// The path changes when the type is moved or renamed. To keep the id, give the stream an
    /// explicit one.
    fn derived_stream_id() -> Digest {
        Digest::hash(stable_type_name::<Self>().as_bytes())
    }

    /// Encodes the value.
    fn encode(&self) -> Result<Bytes, Self::EncodeError>;

    /// Decodes a value.
    fn decode(bytes: &[u8]) -> Result<Self, Self::DecodeError>;

    /// Appends the encoded value to `buffer`, which is unchanged on error. The implementation for
    /// Serde types overrides this to write into `buffer` directly.
    #[doc(hidden)]
    fn encode_into(&self, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        let bytes = self.encode().map_err(|error| {
            // `EncodeError` cannot wrap another error type. Return the error as it is if it already
            // is an `EncodeError`, and `SerdeSerCustom` otherwise.
            let error: &dyn Any = &error;
            let same: Option<&EncodeError> = error.downcast_ref();
            same.cloned().unwrap_or(EncodeError::SerdeSerCustom)
        })?;
        buffer.extend_from_slice(&bytes);
        Ok(())
    }

    /// Like `encode_into`, for readers that may not go by the type's shape.
    #[doc(hidden)]
    fn encode_for(&self, audience: Audience, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        let _ = audience;
        self.encode_into(buffer)
    }

    /// Like `encode`, for readers that may not go by the type's shape.
    #[doc(hidden)]
    fn encoded_for(&self, audience: Audience) -> Result<Bytes, Self::EncodeError> {
        let _ = audience;
        self.encode()
    }

    /// Returns whether two values are equal, in whatever order their maps and hash sets iterate.
    #[doc(hidden)]
    fn is_same_datum(&self, other: &Self) -> bool {
        matches!((self.encode(), other.encode()), (Ok(one), Ok(other)) if one == other)
    }

    /// Returns the type's shape, or `None` if it is unknown. See [`Shape::of`].
    #[doc(hidden)]
    fn shape() -> Option<Arc<Shape>> {
        None
    }

    /// Returns the shape with which versions of a group's commands are compared.
    #[doc(hidden)]
    fn positional_shape() -> Option<Arc<Shape>> {
        Self::shape()
    }

    /// Decodes a value that was encoded by a possibly different type, whose shape is `writer`.
    #[doc(hidden)]
    fn decode_from(writer: Option<&Shape>, bytes: &[u8]) -> Result<Self, Unreadable> {
        let _ = writer;
        Self::decode(bytes).map_err(Unreadable::new)
    }

    /// Encodes the value for a shape that was chosen at run time. Only dynamic values use it.
    #[doc(hidden)]
    fn encode_as(&self, shape: &Shape) -> Result<Bytes, ValueError> {
        let _ = shape;
        self.encode().map_err(ValueError::new)
    }

    /// Encodes the value with names, but without the fields that `shape` lacks. Fails for types
    /// without serde support.
    #[doc(hidden)]
    fn encode_pruned(&self, shape: &Shape) -> Result<Bytes, EncodeError> {
        let _ = shape;
        Err(EncodeError::WontImplement)
    }

    /// Like `decode_from`, into the shape `reader` that was chosen at run time.
    #[doc(hidden)]
    fn decode_as(reader: &Shape, writer: &Shape, bytes: &[u8]) -> Result<Self, Unreadable> {
        let _ = reader;
        Self::decode_from(Some(writer), bytes)
    }

    /// Checks that this type can decode `bytes`, which it has just encoded.
    #[doc(hidden)]
    fn reads_back(bytes: &[u8]) -> Result<(), Unreadable> {
        Self::decode(bytes).map(drop).map_err(Unreadable::new)
    }

    /// Returns `true` if `bytes` use the compact encoding (without field names), but this type
    /// needs field names to decode. Earlier mosaik versions wrote such values.
    #[doc(hidden)]
    fn lacks_names(bytes: &[u8]) -> bool {
        let _ = bytes;
        false
    }

    /// Returns a human-readable reason why the value cannot be encoded.
    #[doc(hidden)]
    fn why_refused(&self) -> String {
        match self.encode() {
            Ok(_) => "the value is too large".to_owned(),
            Err(error) => error.to_string(),
        }
    }

    /// Passes the value to a serde serializer, so that selection criteria can inspect its fields
    /// without a schema. Fails for types without serde support.
    #[doc(hidden)]
    fn inspect<S: Serializer>(&self, _serializer: S) -> Result<S::Ok, S::Error> {
        Err(ser::Error::custom("the datum is opaque"))
    }
}

impl<T: Serialize + DeserializeOwned + Send + 'static> Datum for T {
    type DecodeError = DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        self.encoded_for(Audience::Anyone)
    }

    fn encoded_for(&self, audience: Audience) -> Result<Bytes, EncodeError> {
        let mut buffer = BytesMut::new();
        encoding::encode_into(self, audience, &mut buffer)?;
        Ok(buffer.freeze())
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode(bytes)
    }

    fn encode_into(&self, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        encoding::encode_into(self, Audience::Anyone, buffer)
    }

    fn encode_for(&self, audience: Audience, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        encoding::encode_into(self, audience, buffer)
    }

    fn is_same_datum(&self, other: &Self) -> bool {
        encoding::is_same(self, other)
    }

    fn shape() -> Option<Arc<Shape>> {
        encoding::shape::<Self>()
    }

    fn positional_shape() -> Option<Arc<Shape>> {
        encoding::positional_shape::<Self>()
    }

    fn decode_from(writer: Option<&Shape>, bytes: &[u8]) -> Result<Self, Unreadable> {
        encoding::decode_from(writer, bytes)
    }

    fn encode_pruned(&self, shape: &Shape) -> Result<Bytes, EncodeError> {
        encoding::pruned(self, shape)
    }

    fn reads_back(bytes: &[u8]) -> Result<(), Unreadable> {
        encoding::reads_back::<Self>(bytes)
    }

    fn lacks_names(bytes: &[u8]) -> bool {
        encoding::lacks_names::<Self>(bytes)
    }

    fn why_refused(&self) -> String {
        encoding::why_refused(self)
    }

    fn inspect<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.serialize(serializer)
    }
}

/// Wraps a datum so that serde sees its encoding as an opaque byte string. Containers can then
/// carry the value without knowing its type.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Encoded<T>(pub T);

impl<T> From<T> for Encoded<T> {
    fn from(value: T) -> Self {
        Self(value)
    }
}

impl<T> Deref for Encoded<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Encoded<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: Datum> Serialize for Encoded<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        // The container may be a key. A command with text forms has no such encoding, but state sync must send it.
        let bytes = self
            .0
            .encoded_for(Audience::Bytewise)
            .or_else(|_| self.0.encoded_for(Audience::SameType))
            .map_err(ser::Error::custom)?;
        bytes.serialize(serializer)
    }
}

impl<'de, T: Datum> Deserialize<'de> for Encoded<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = Bytes::deserialize(deserializer)?;
        T::decode(&bytes)
            .map(Self)
            .map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::codec};

    /// A datum without serde support. Encoding fails for the empty string.
    #[derive(Clone, Debug, PartialEq)]
    struct Opaque(&'static str);

    #[derive(Debug, thiserror::Error)]
    #[error("empty")]
    struct Empty;

    impl Datum for Opaque {
        type DecodeError = DecodeError;
        type EncodeError = Empty;

        fn encode(&self) -> Result<Bytes, Empty> {
            match self.0 {
                "" => Err(Empty),
                text => Ok(Bytes::from_static(text.as_bytes())),
            }
        }

        fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
            match bytes {
                b"known" => Ok(Self("known")),
                _ => Err(DecodeError::DeserializeBadEncoding),
            }
        }
    }

    /// A datum without serde support whose encoding always fails with an `EncodeError`.
    struct Full;

    impl Datum for Full {
        type DecodeError = DecodeError;
        type EncodeError = EncodeError;

        fn encode(&self) -> Result<Bytes, EncodeError> {
            Err(EncodeError::SerializeBufferFull)
        }

        fn decode(_: &[u8]) -> Result<Self, DecodeError> {
            Ok(Self)
        }
    }

    #[test]
    fn encode_into_appends_a_custom_encoding() {
        let mut buffer = BytesMut::from(&b"before "[..]);
        Opaque("known").encode_into(&mut buffer).unwrap();
        assert_eq!(buffer, "before known");
        let custom = Opaque("").encode_into(&mut buffer).unwrap_err();
        assert_eq!(custom, EncodeError::SerdeSerCustom);
        let kept = Full.encode_into(&mut buffer).unwrap_err();
        assert_eq!(kept, EncodeError::SerializeBufferFull);
        assert_eq!(buffer, "before known", "an error appends nothing");
    }

    #[test]
    fn non_serde_values_are_opaque() {
        let mut seen = Vec::new();
        let mut json = serde_json::Serializer::new(&mut seen);
        let error = Opaque("known").inspect(&mut json).unwrap_err();
        assert_eq!(error.to_string(), "the datum is opaque");
        "known".to_owned().inspect(&mut json).unwrap();
        assert_eq!(seen, b"\"known\"");
    }

    #[test]
    fn encoded_wraps_a_custom_encoding() {
        let carried = Encoded(Opaque("known"));
        let bytes = codec::try_serialize(&carried).unwrap();
        let opaque: Bytes = codec::deserialize(&bytes).unwrap();
        assert_eq!(opaque, "known");
        let back: Encoded<Opaque> = codec::deserialize(&bytes).unwrap();
        assert_eq!(back, carried);
        assert!(codec::try_serialize(&Encoded(Opaque(""))).is_err());
    }

    #[test]
    fn encoded_serializes_as_opaque_bytes() {
        let carried = Encoded((7u32, "seven".to_owned()));
        let bytes = codec::try_serialize(&carried).unwrap();
        let opaque: Bytes = codec::deserialize(&bytes).unwrap();
        assert_eq!(opaque, carried.0.encode().unwrap());
        let back: Encoded<(u32, String)> = codec::deserialize(&bytes).unwrap();
        assert_eq!(back, carried);
    }
}
