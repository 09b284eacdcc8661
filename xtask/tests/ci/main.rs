//! Tests the scripts in `.ci`.

#![cfg(unix)]

#[cfg(target_os = "linux")]
mod cache;
mod lints;
