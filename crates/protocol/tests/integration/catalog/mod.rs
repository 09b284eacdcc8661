//! The discovery catalog, alone and in simulated networks.

mod crowd;
mod hostile;
mod idle;
mod inputs;
mod pace;
mod pulls;
mod simulated;
mod suspicion;
mod wire;
#[allow(dead_code, reason = "the examples use the rest")]
mod world;
