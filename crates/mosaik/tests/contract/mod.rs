//! Pins the signatures and trait bounds of the public API: this code must keep compiling.

/// Asserts at compile time that a type satisfies the bounds.
macro_rules! implements {
    ($type:ty: $($bound:tt)+) => {{
        fn check<T: $($bound)+>() {}
        check::<$type>();
    }};
}

mod collections;
mod datum;
mod declared;
mod defaults;
mod discovery;
mod discovery_entries;
mod documented;
mod errors;
mod functions;
mod futures;
mod groups_handles;
mod groups_machines;
mod groups_values;
mod jwt;
mod network;
mod primitives;
mod streams;
mod streams_builders;
mod tickets;
