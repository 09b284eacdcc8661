//! Runs deployments on real networks: in this process, and as processes of the tool.

mod broadcast;
mod cluster;
mod crashes;
mod gating;
mod succession;
mod tool;
mod usage;
