//! Converts between standard input or output and stream items, and formats values for display.

pub(crate) mod confirm;
pub(crate) mod input;
pub(crate) mod item;
pub(crate) mod json;
pub(crate) mod opaque;
pub(crate) mod output;
pub(crate) mod shown;
pub(crate) mod stderr;
pub(crate) mod units;
pub(crate) mod uuids;

pub(crate) use mosaik::primitives::numbers;
