//! Code that the programs `mosaik`, `zipnet` and `near-intents` share. Its API may change in any
//! version.

pub mod files;
pub mod logging;
pub mod loopback;
pub mod network;
pub mod process;
