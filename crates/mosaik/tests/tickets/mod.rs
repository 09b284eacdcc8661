//! Ticket checks in discovery, streams, groups and collections, on loopback.

mod discovery;
mod sources;
mod surfaces;
