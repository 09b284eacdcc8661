//! Streams across NAT, relays, lossy links and address changes.
//!
//! Each machine is a network namespace that no traffic leaves. Tests skip if namespaces or `nft`
//! are unavailable.

mod address;
#[cfg(target_os = "linux")]
mod long_link;
mod nat;
mod process;
mod program;
mod relays;
mod tokens;
mod world;
