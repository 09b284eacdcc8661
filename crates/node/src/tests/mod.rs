//! Tests of the lower layers that need a whole node, and that reach into those layers.

mod discovery;
mod nearness;
