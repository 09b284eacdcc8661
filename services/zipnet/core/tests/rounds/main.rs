//! Runs all roles against each other in memory.

mod faults;
mod golden;
mod refusals;
mod shape;
mod stage;
