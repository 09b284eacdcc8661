//! A node's admission checks, resource limits, startup and shutdown.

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
