//! Identifiers, data and their display.

pub use mosaik_peers::primitives::{
    Abbreviated, BackoffFactory, Bytes, BytesMut, Datum, Digest, Encoded, FmtIter,
    IntoIterOrSingle, Limits, LimitsError, Pretty, PrettyFmtExt, Redacted, RedactedFmtExt, Short,
    ShortFmtExt, Tag, UniqueId, Variant, bytes, datum, iter,
};
#[doc(hidden)]
pub use mosaik_peers::primitives::{Audience, Unreadable, numbers, shape, stable_type_name, text};

pub mod encoding {
    //! Serialization, with size limits on decoding.

    pub use mosaik_peers::primitives::encoding::{
        DecodeError, EncodeError, deserialize, try_serialize, try_serialize_to_writer,
    };
}
