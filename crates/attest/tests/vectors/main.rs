//! Verifies evidence that others published. `docs/internals/testing.md` says how to run these tests.

mod cca;
mod event_logs;
mod snp;
mod tdx;
