//! End-to-end tests of the command-line tool, using real processes on loopback.
#![cfg(unix)]

mod admission;
mod backups;
#[cfg(target_os = "linux")]
mod closed;
#[cfg(feature = "attest")]
mod collateral;
#[cfg(feature = "relay")]
mod company;
#[cfg(target_os = "linux")]
mod containers;
mod dashboard;
mod demo;
mod deployments;
#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod disks;
mod failures;
mod finding;
mod founding;
mod functions;
mod groups;
mod input;
mod inspect;
mod keys;
mod lan;
mod lifecycles;
mod lock;
mod map;
mod migrate;
mod modes;
mod pipes;
mod planted;
mod programs;
#[cfg(feature = "relay")]
mod proxy;
mod queue;
#[cfg(feature = "relay")]
mod relay;
mod released;
mod repairs;
mod secrets;
mod servers;
#[cfg(target_os = "linux")]
mod signals;
mod suspended;
mod tickets;
mod tool;
#[cfg(feature = "tui")]
mod top;
mod topics;
mod typed;
mod typed_map;
#[cfg(target_os = "linux")]
mod unread;
#[cfg(feature = "attest")]
mod zones;
