//! Runs deployments on real networks: in this process, and as processes of the tool.

mod admission;
mod broadcast;
mod cluster;
mod crashes;
mod file;
mod gating;
mod released;
mod resends;
mod succession;
mod tool;
mod usage;
