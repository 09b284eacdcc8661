//! Groups, tested through the public API on loopback.

mod apart;
mod bonds;
pub mod commands;
mod endings;
mod hostile;
mod machines;
mod meeting;
mod problems;
mod results;
mod stuck;
mod sync;
mod together;
mod traffic;
mod types;
mod writers;
