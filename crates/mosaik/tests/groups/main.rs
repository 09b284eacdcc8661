//! Groups, tested through the public API on loopback.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod apart;
mod bonds;
mod endings;
mod hostile;
mod machines;
mod meeting;
#[path = "../support/mod.rs"]
mod support;
mod sync;
mod together;
mod traffic;
mod types;
mod writers;
