//! Streams, tested through the public API on loopback.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod closing;
mod consumer;
mod delivery;
mod endings;
mod flow;
mod pace;
mod places;
mod rtt;
#[path = "../support/mod.rs"]
mod support;
mod tickets;
