//! Tests of a node that need a collection, and that reach into the node.

mod readiness;
#[cfg(feature = "prometheus")]
mod series;
