//! A simulated processor vendor, for tests and examples on machines without TDX.
//!
//! A [`Vendor`] has its own root certificate, publishes [`Collateral`](crate::tdx::Collateral) and
//! creates [`Device`]s that sign arbitrary measurements. This provides no security. Only policies
//! that explicitly trust the vendor's root ([`TrustAnchor::Test`](crate::tdx::TrustAnchor::Test))
//! accept the evidence. A [`CollateralServer`] serves collateral as Intel's service does. The
//! modules [`snp`] and [`cca`] simulate AMD's and Arm's processors.

pub mod cca;
mod der;
mod device;
mod server;
pub mod snp;
mod vendor;

pub use {
    device::Device,
    server::{CollateralServer, Dialect, Fault},
    vendor::{Publication, Vendor},
};
