//! The validator of Intel TDX, and the `supply` of its collateral.
//!
//! The validator does no I/O. It finds a running node through `host`, and a task of that node fetches
//! the collateral from a `service`.

pub mod collateral;
pub mod host;
pub mod service;
pub mod supply;
mod validator;
