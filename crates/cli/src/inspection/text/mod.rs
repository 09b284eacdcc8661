//! An [`Overview`](super::Overview) as styled lines, which `mosaik inspect` prints and `mosaik top`
//! draws.

pub(crate) mod plans;
pub(crate) mod problems;
#[cfg(test)]
pub(crate) mod sample;
pub(crate) mod sections;
pub(crate) mod summary;
mod table;

pub(crate) use {
    sections::Section,
    table::{Row, Table},
};
