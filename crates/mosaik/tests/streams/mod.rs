//! Streams, tested through the public API on loopback.

mod buffers;
mod closing;
mod consumer;
mod delivery;
mod endings;
mod flow;
mod pace;
mod places;
mod resuming;
mod rtt;
mod sharing;
mod tickets;
