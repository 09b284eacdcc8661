//! Functions, tested through the public API on loopback.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod answers;
mod calls;
mod choosing;
mod errors;
mod hostile;
mod lost;
#[path = "../support/mod.rs"]
mod support;
mod tickets;
