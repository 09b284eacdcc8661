//! Streams. An item that needs no waiting passes without an `Operation`, which would cost more than the item.

mod consumer;
mod producer;

pub(crate) use {consumer::Consumer, producer::Producer};
