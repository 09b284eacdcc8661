//! The parts of inspection that every layer uses: the [`report`] types, and the [`Probes`] through
//! which the subsystems fill them in. `mosaik_node::inspect` assembles and serves the report.

pub mod plan;
#[doc(hidden)]
mod probes;
#[doc(hidden)]
pub mod problem_kind;
pub mod report;
#[doc(hidden)]
mod timeline;
#[doc(hidden)]
mod writes;

pub use {
    probes::{Cause, Lasting, Probe, Probes, millis, node, unix_millis},
    timeline::Timeline,
    writes::FailedWrites,
};
