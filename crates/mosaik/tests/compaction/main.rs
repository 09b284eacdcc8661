//! What groups are promised whose logs are cut: nothing is lost by it, in memory and on disk.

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
