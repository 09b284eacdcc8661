//! Ticket checks in discovery, streams, groups and collections, on loopback.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod discovery;
mod sources;
#[path = "../support/mod.rs"]
mod support;
mod surfaces;
