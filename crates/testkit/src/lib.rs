//! Shared support for the tests of this workspace. Failures panic, which fails the calling test.
//!
//! This crate depends on no other crate of the workspace, so any of them can use it. Helpers that
//! start a `Network` are in `crates/mosaik/tests/support`.

#[cfg(target_os = "linux")]
pub mod bad_disk;
mod child;
mod directory;
mod environment;
#[cfg(feature = "tokio")]
pub mod future;
pub mod guest;
#[cfg(target_os = "linux")]
mod long_link;
mod namespace;
mod process;
pub mod programs;
pub mod router;
pub mod small_disk;
mod usage;
pub mod vectors;
mod wait;
pub mod web;

#[cfg(target_os = "linux")]
pub use long_link::{Bandwidth, LinkSettings, LongLink};
pub use {
    child::{
        ChildGuard, EMULATOR, for_each_line, own_program, piped, test_command, without_proxies,
    },
    directory::TempDir,
    environment::{
        ALL_VARIATIONS, NO_SKIP, all_variations, load, log_filter, or_skip, released, seconds,
    },
    namespace::{NETWORK_KEY, Namespace, without_key},
    process::Process,
    usage::children_time,
    wait::{poll, until, until_some},
};
