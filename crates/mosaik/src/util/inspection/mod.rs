//! The parts of inspection that every layer uses: the [`report`] types, and the [`Probes`] through
//! which the subsystems fill them in. `network::inspect` assembles and serves the report.

pub(crate) mod plan;
mod probes;
#[doc(hidden)]
pub mod problem_kind;
pub(crate) mod report;
mod timeline;
mod writes;

pub(crate) use {
    probes::{Cause, Lasting, Probe, Probes, millis, node},
    timeline::Timeline,
    writes::FailedWrites,
};
