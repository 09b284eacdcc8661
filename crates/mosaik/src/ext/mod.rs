//! Features of lower layers that need a [`Network`](crate::Network) or a collection.
//!
//! The module that a feature extends re-exports its public items.

#[cfg(feature = "bench")]
pub(crate) mod bench;
pub(crate) mod functions;
pub(crate) mod renewal;
pub(crate) mod revocations;
pub(crate) mod shared_keys;
pub(crate) mod streams;
