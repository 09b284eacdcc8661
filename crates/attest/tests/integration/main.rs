//! Verifies evidence from a simulated vendor, and predicts measurements.

mod event_logs;
mod channels;
mod collateral;
mod measured;
mod snp;
mod tdx_refusals;
mod tickets;
mod vendor;
