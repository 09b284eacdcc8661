//! Functions, tested through the public API on loopback.

mod answers;
mod calls;
mod choosing;
mod errors;
mod failing;
mod hostile;
mod keys;
mod lapsing;
mod listing;
mod local;
mod lost;
mod stopping;
mod tickets;
