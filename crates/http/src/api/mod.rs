//! The handlers of the routes, by the kind of object.

pub(crate) mod functions;
pub(crate) mod leases;
pub(crate) mod locks;
pub(crate) mod machines;
pub(crate) mod maps;
pub(crate) mod queues;
pub(crate) mod topics;

const DEFAULT_PAGE: u64 = 100;
