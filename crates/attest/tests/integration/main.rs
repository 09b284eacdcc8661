//! Verifies evidence from a simulated vendor, and predicts measurements.

mod channels;
mod collateral;
mod event_logs;
mod measured;
mod snp;
mod tdx_refusals;
mod tickets;
mod vendor;
