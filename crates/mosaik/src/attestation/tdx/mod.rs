//! The validator of Intel TDX, and the `supply` of its collateral.
//!
//! The validator does no I/O. It finds a running node through `host`, and a task of that node fetches
//! the collateral from a `service`.

pub(crate) mod collateral;
pub(crate) mod host;
pub(crate) mod service;
pub(crate) mod supply;
mod validator;
