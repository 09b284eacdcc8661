//! Code that the programs `mosaik`, `mosaik-bft`, `zipnet` and `near-intents` share. Its API may
//! change in any version.

pub mod files;
pub mod logging;
pub mod loopback;
pub mod network;
pub mod problems;
pub mod process;
pub mod program;
pub mod text;
