//! Ticket checks in discovery, streams, groups and collections, on loopback.

mod discovery;
mod network;
mod sources;
mod surfaces;
