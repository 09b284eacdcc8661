//! A simulated vendor of SEV-SNP processors.
//!
//! This provides no security: all vendors sign with the same published keys. Only policies with a
//! vendor's [`authorities`](Vendor::authorities) accept the reports of its [`Device`]s.

mod certificate;
mod device;
mod vendor;

pub use {device::Device, vendor::Vendor};

const WORKS: &str = "the keys are valid and the operating system provides entropy";
