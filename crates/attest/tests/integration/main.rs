//! Verifies evidence from a simulated vendor, and predicts measurements.

mod cca;
mod channels;
mod collateral;
mod event_logs;
mod keys;
mod measured;
mod snp;
mod tdx_refusals;
mod tickets;
mod type_names;
mod vendor;
