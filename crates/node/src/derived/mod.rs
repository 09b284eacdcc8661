//! Derived networks: private networks whose members find each other through a parent network.
//!
//! A derived network is an ordinary [`Network`](super::Network) with its own key, socket and
//! catalog. `builder` starts it, `introduction` exchanges addresses through a function on the
//! parent, and `secret` holds the proofs and tickets that keep others out.

mod builder;
mod credentials;
mod introduction;
mod secret;

pub(super) use builder::Inherited;
pub(super) use secret::MIN_SECRET_CHARACTERS;
pub use {
    builder::{DeriveError, DerivedBuilder},
    secret::Secret,
};
