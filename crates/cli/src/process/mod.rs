//! Runs the commands of `serve`, `lock` and `queue work`, and ends them with their descendants.

#[cfg(target_os = "linux")]
pub(crate) mod init;
pub(crate) mod job;
pub(crate) mod program;
#[cfg(unix)]
mod tree;
mod watchdog;
