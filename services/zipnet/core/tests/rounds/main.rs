//! Runs all roles against each other in memory.

mod decoders;
mod faults;
#[path = "../../../../../fuzz/src/zipnet.rs"]
pub mod fuzz;
mod golden;
mod guards;
mod refusals;
mod resends;
mod shape;
mod stage;
