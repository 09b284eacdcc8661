//! Keeps a [`CollateralStore`](mosaik_attest::tdx::CollateralStore) filled while nodes verify peers with it.
//!
//! Validators only record which families they need. `worker` gets the collateral in the background,
//! from a server and from `files`. `schedule` decides when to fetch and when to warn.

mod files;
mod schedule;
mod worker;

pub use files::COLLATERAL_ENV;
pub use worker::Supply;
