//! Functions, tested through the public API on loopback.

mod answers;
mod calls;
mod choosing;
mod errors;
mod hostile;
mod lost;
mod tickets;
