//! End-to-end tests of the command-line tool, using real processes on loopback.
#![cfg(unix)]

#[cfg(feature = "attest")]
mod collateral;
#[cfg(feature = "relay")]
mod company;
mod demo;
mod deployments;
mod failures;
mod finding;
mod functions;
mod groups;
mod lan;
mod lifecycles;
mod map;
mod pipes;
mod programs;
#[cfg(feature = "relay")]
mod proxy;
#[cfg(feature = "relay")]
mod relay;
mod suspended;
mod tickets;
mod tool;
#[cfg(feature = "attest")]
mod zones;
