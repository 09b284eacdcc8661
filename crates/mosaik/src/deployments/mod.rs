//! Deployments: whole services that other programs use by their configuration.
//!
//! Servers and users compute the same [`DeploymentId`] from the same [`Configuration`], so they
//! find each other without a registry. Nodes whose configurations differ never share a function,
//! stream or collection, and [`Deployment::bind`] names the fields that differ. An operator
//! replaces a deployment by signing a [`Successor`].
//!
//! ```no_run
//! use mosaik::{
//!     Network,
//!     deployments::{Configuration, Deployment, Instance},
//! };
//!
//! #[derive(Configuration)]
//! struct Config {
//!     #[intent]
//!     instance: Instance,
//!     #[content(1)]
//!     factor: u64,
//! }
//!
//! mosaik::declare::deployment! {
//!     Multiplier for Config, "multiplier", schema: 1;
//!     function multiply = u64 -> u64;
//! }
//!
//! const DOUBLE: Config = Config { instance: Instance::new("double"), factor: 2 };
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::new("arithmetic").await?;
//! let server = Multiplier::serve(&network, &DOUBLE)?;
//! let _handler = server
//!     .multiply()
//!     .serve(|number, _| async move { number.checked_mul(DOUBLE.factor).ok_or(()) })?;
//!
//! // In another process:
//! let network = Network::new("arithmetic").await?;
//! let handles = Multiplier::bind(&network, &DOUBLE).await?;
//! assert_eq!(handles.multiply().call(21).await?, 42);
//! # Ok(())
//! # }
//! ```
//!
//! # How it is built
//!
//! `canonical`, `configuration` and `fingerprint` compute ids, without I/O. A `server` publishes an
//! `advert` and `successor` records as tickets in its discovery entry, so there is no further
//! protocol. An `observer` reads them from the catalog and collects the verified records in a
//! `history`. `search` decides the outcome of a bind, and `surface` opens the items.
//! A `machine` is the only item that all versions of an instance share.
//!
//! An advert is only a claim. Each item's tickets decide who may use and serve it.

mod advert;
mod binding;
mod canonical;
mod configuration;
mod deployment;
mod error;
mod fingerprint;
#[cfg(fuzzing)]
pub(crate) mod fuzzing;
mod history;
mod listing;
mod machine;
mod observer;
mod search;
mod server;
mod successor;
mod surface;

pub use {
    advert::Mismatch,
    binding::Binding,
    canonical::Canonical,
    configuration::{Access, Configuration, Instance},
    deployment::Deployment,
    error::{BindError, NoOperatorsRule, ServeError, SuccessorError},
    fingerprint::{DeploymentId, Fingerprint},
    listing::{Advertised, Status, advertised},
    machine::DeployedMachine,
    mosaik_macros::Configuration,
    search::BindOptions,
    successor::Successor,
};
// For the code that the macros generate.
#[doc(hidden)]
pub use {
    configuration::Fields,
    server::Serving,
    surface::{Item, ItemKind, Surface},
};
