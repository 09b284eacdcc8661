//! Functions, tested through the public API on loopback.

mod answers;
mod calls;
mod choosing;
mod errors;
mod failing;
mod hostile;
mod listing;
mod lost;
mod stopping;
mod tickets;
