//! The protocols of mosaik as pure state machines.
//!
//! Each is driven by `handle(now, input, out)`: time and randomness are passed in, and effects are
//! returned as values. To stay deterministic, this crate uses no async code, sockets, clocks,
//! threads, entropy or collections with an unpredictable iteration order.

pub mod catalog;
pub mod consensus;
pub mod founding;
pub mod store;
pub mod subscription;
