//! A relay server that forwards datagrams between nodes that cannot connect directly.
//!
//! A node keeps one WebSocket connection to its relay and authenticates by signing a challenge.
//! Traffic is encrypted end to end; the relay sees only which nodes communicate and how much. The
//! server implements the iroh-relay protocol (versions 1 to 3), so any iroh endpoint can use it.
//!
//! **Networks are isolated**: each connection belongs to one network, and a datagram reaches only
//! members of its sender's network. [`Access`] defines the networks and the clients to admit.
//! Clients are revalidated when their ticket expires and when keys or revocations change.
//!
//! Internally, `server` accepts connections, `http` routes requests, `handshake` authenticates
//! clients, `session` serves one client, `registry` routes messages, `observe` reports public
//! addresses to nodes, `share` enforces per-network quotas, and `tickets` stores renewed tickets.
//!
//! Relay selection and failover are left to the nodes.

mod access;
mod config;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
mod handshake;
mod http;
mod metrics;
mod observe;
mod rate;
mod registry;
mod server;
mod session;
mod share;
mod tickets;
#[doc(hidden)]
pub mod tls;

pub use {
    access::Access,
    config::{Config, Error, Limits, TlsFiles},
    server::Relay,
};
