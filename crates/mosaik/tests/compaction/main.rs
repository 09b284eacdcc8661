//! Log compaction loses no commands, in memory or on disk.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod durable;
mod hand_over;
mod kill;
mod ledger;
mod memory;
mod released;
mod replayed;
#[path = "../support/mod.rs"]
mod support;
