//! Lanes: one-way streams that carry the traffic of all groups that two nodes share.
//!
//! The writer opens the lane, so two sides that start simultaneously neither race nor wait for each
//! other. Each direction has a main lane. A bulk lane is opened on demand for catch-up traffic,
//! which would otherwise delay commits.
//!
//! The driver interprets the frames and admits peers.

mod frame;
mod reader;
mod serve;
mod writer;

#[cfg(fuzzing)]
pub(super) use reader::reparse;
pub(super) use {
    frame::{ConfigDigests, Frame, Hello, Probe},
    reader::{DELAY_INTERVAL, Read, Reader, ReaderError},
    serve::{Greeting, LaneKind, open, serve},
    writer::{Flushes, LaneSender},
};
