//! Extensions to lower-level modules that depend on a [`Network`](crate::Network) or a collection.
//!
//! Each extension's public items are re-exported from the module that it extends.

#[cfg(feature = "bench")]
pub(crate) mod bench;
pub(crate) mod functions;
pub(crate) mod revocations;
pub(crate) mod streams;
