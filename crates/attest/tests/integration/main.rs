//! Verifies evidence from a simulated vendor, and predicts measurements.

mod measured;
mod tdx_refusals;
mod tickets;
mod vendor;
