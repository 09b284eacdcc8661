//! Types shared by all mosaik crates: identifiers, value encoding, resource limits and time.
//!
//! This crate uses no async runtime, sockets or clock, and no entropy unless the `random` feature
//! is enabled. State machines that depend on it therefore stay deterministic.

pub mod backoff;
pub mod codec;
pub mod datum;
mod digest;
pub mod dynamic;
mod encoding;
mod fmt;
pub mod iter;
pub mod lag;
pub mod limits;
mod names;
pub mod prng;
pub mod relay;
pub mod shape;
#[doc(hidden)]
pub mod sharing;
pub mod text;
pub mod time;
mod type_name;
pub mod varint;

pub use {
    codec::{DecodeError, EncodeError},
    datum::{Datum, Encoded},
    digest::{Digest, Tag, UniqueId},
    encoding::Unreadable,
    fmt::{
        Abbreviated, FmtIter, Pretty, PrettyFmtExt, Redacted, RedactedFmtExt, Short, ShortFmtExt,
        ShowShort,
    },
    iter::Variant,
    limits::{Limits, LimitsError},
    type_name::stable_type_name,
};
