//! The library's integration tests, in one binary so that they are compiled and linked once.

#![allow(unreachable_pub, reason = "modules of one test binary")]
#![cfg_attr(
    not(unix),
    allow(unused, reason = "the tests that need Unix sockets are left out")
)]

#[cfg(all(feature = "tdx", feature = "tee-testing"))]
mod attestation;
#[cfg(feature = "tee-testing")]
mod cca;
#[cfg(all(feature = "tdx", feature = "tee-testing"))]
mod challenges;
mod channels;
#[cfg(all(feature = "tdx", feature = "tee-testing"))]
mod collateral;
mod collections;
mod compaction;
mod contract;
mod deployments;
#[cfg(unix)]
mod deploys;
mod dht;
mod encoding;
mod functions;
mod groups;
mod has_run;
mod inspection;
mod keepers;
mod locations;
mod machines;
mod networks;
mod node;
#[cfg(target_os = "linux")]
mod processes;
#[cfg(feature = "tee-testing")]
mod snp;
mod streams;
mod support;
mod tickets;
mod type_names;
#[cfg(all(feature = "zones", feature = "tee-testing"))]
mod zones;
