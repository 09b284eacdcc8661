//! Log compaction loses no commands, in memory or on disk.

mod durable;
mod hand_over;
mod kill;
mod ledger;
mod memory;
mod released;
mod replayed;

use crate::support;
