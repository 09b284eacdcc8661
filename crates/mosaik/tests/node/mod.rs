//! A node's admission checks, resource limits, startup and shutdown.

mod admission;
mod damage;
mod declare;
mod derived;
mod ending;
mod hostile;
mod hostile_limits;
mod keys;
mod lifecycle;
#[cfg(target_os = "linux")]
mod offline;
mod quiet;
mod releases;
mod substreams;
mod tokens;
#[cfg(unix)]
mod users;

use crate::support;
