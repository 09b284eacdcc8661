//! One node among others: who is let in, what it bounds, how it starts and ends.

#![allow(unreachable_pub, reason = "modules of one test binary")]

mod admission;
mod damage;
mod declare;
mod ending;
mod hostile;
mod hostile_limits;
mod lifecycle;
#[cfg(target_os = "linux")]
mod offline;
mod substreams;
#[path = "../support/mod.rs"]
mod support;
mod tokens;
