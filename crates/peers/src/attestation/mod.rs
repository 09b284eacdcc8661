//! The policies of `mosaik-attest` as validators of tickets, and fetching the data that they need.
//!
//! Only the crate that defines `TicketValidator` can implement it for those policies. Producing a
//! node's own evidence is left to `mosaik-tee`, which also exports the public items of this module.

#[doc(hidden)]
pub mod http;
pub mod revocable;
#[cfg(feature = "tdx")]
pub mod tdx;
mod validators;

use {crate::tickets::Denial, mosaik_attest::Refusal};

impl From<Refusal> for Denial {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.label(), refusal.to_string())
    }
}
