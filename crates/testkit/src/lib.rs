//! Shared support for the tests of this workspace. Failures panic, which fails the calling test.
//!
//! This crate depends on no other crate of the workspace, so any of them can use it. Helpers that
//! start a `Network` are in `crates/mosaik/tests/support`.

pub mod guest;
pub mod vectors;
