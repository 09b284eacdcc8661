//! Verifies evidence that others published. `docs/testing.md` says how to run these tests.

mod cca;
mod event_logs;
mod snp;
mod tdx;
