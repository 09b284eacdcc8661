//! Tests of a node that need a collection, and that reach into the node.

mod readiness;
mod series;
