//! Identifiers, data and their display.

use std::sync::Arc;

pub use {
    bytes::{self, Bytes, BytesMut},
    mosaik_primitives::{
        Abbreviated, Datum, Digest, Encoded, FmtIter, Limits, LimitsError, Pretty, PrettyFmtExt,
        Redacted, RedactedFmtExt, Short, ShortFmtExt, Tag, UniqueId, datum,
        iter::{self, IntoIterOrSingle, Variant},
    },
};

#[doc(hidden)]
pub use mosaik_primitives::{
    Unreadable, datum::Audience, dynamic::numbers, shape, stable_type_name, text,
};

/// Serialization, with size limits on decoding.
pub mod encoding {
    pub use mosaik_primitives::codec::{
        DecodeError, EncodeError, deserialize, try_serialize, try_serialize_to_writer,
    };
}

/// Creates a fresh backoff policy for each use.
pub type BackoffFactory = Arc<
    dyn Fn() -> Box<dyn crate::util::backoff::Backoff + Send + Sync + 'static>
        + Send
        + Sync
        + 'static,
>;
