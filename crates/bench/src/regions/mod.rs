//! `mosaik-bench regions`: groups, calls and bulk data across a long link.
//!
//! Each node is a process of its own that uses the public API and default settings. This process
//! carries the link's packets, gives the nodes their [`orders`] and prints the figures.

mod arguments;
mod cases;
mod incidents;
mod load;
mod node;
mod orders;
mod world;

use crate::end::job::Result;
pub(crate) use {arguments::Arguments, cases::run, node::run as run_node};
