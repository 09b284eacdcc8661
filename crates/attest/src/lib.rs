//! Remote attestation: verifies hardware-signed evidence of the software that a peer runs.
//!
//! A peer inside a confidential virtual machine asks the processor for *evidence*: its
//! measurements, signed with a key that chains to the vendor's root. The peer publishes the
//! evidence in a [`Ticket`], together with a [`Statement`] of its key, its network and a validity
//! period. The evidence covers the statement, so no other peer can use it.
//!
//! Verifying a ticket takes the data that the vendor publishes about its processors (the
//! *collateral*), a trust anchor, the current time and a policy. The caller supplies all of them:
//! this crate opens no connection and reads no clock. Each reason for rejection has its own
//! [`Refusal`] variant.
//!
//! | module | for |
//! |---|---|
//! | [`tdx`] | Intel Trust Domain Extensions |
//! | [`snp`] | AMD Secure Encrypted Virtualization with Secure Nested Paging |
//! | [`cca`] | Arm Confidential Compute Architecture |
//! | [`tsm`] | requesting evidence through the kernel; the only I/O in this crate |
//! | `testing` | a simulated vendor, its devices and its server on loopback; requires the `testing` feature |
//!
//! Evidence does not prove that the peer's key has never left the machine. For that, the attested
//! program must generate the key itself, which policies demand by default; see [`KeyOrigin`].

pub mod cca;
mod chain;
mod channel;
mod policy;
mod refusal;
pub mod snp;
mod statement;
pub mod tdx;
#[cfg(feature = "testing")]
pub mod testing;
mod ticket;
pub mod tsm;
mod validity;

pub use {
    channel::{Channel, ChannelTree},
    refusal::Refusal,
    statement::{KeyOrigin, Statement},
    ticket::{MAX_EVIDENCE, Platform, Ticket},
    validity::MAX_LIFETIME,
};
