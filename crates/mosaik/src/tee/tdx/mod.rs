//! Intel TDX: admits peers that run in a genuine guest with known measurements.
//!
//! [`Tdx`] is the validator. A node in a guest publishes its ticket with
//! [`install_own_ticket`](NetworkTdxOps::install_own_ticket):
//!
//! ```no_run
//! use mosaik::{Network, tdx::{NetworkTdxExt, Tdx}};
//!
//! # async fn example(vault: &Network, kernel: &str, files: &str) -> Result<(), Box<dyn std::error::Error>> {
//! // On the admitting node:
//! let policy = Tdx::new().require_rtmr1(kernel).require_rtmr2(files);
//! let secrets = vault.streams().producer::<String>().require_ticket(policy).build()?;
//!
//! // In the guest:
//! let network = Network::new("vault").await?;
//! network.tdx().install_own_ticket()?;
//! # Ok(())
//! # }
//! ```
//!
//! The admitting node needs Intel's collateral for its peers' processors. Mosaik never downloads
//! collateral: add it to the [`CollateralStore`], or [accept](CollateralStore::take_offers) the
//! collateral that peers [share](NetworkTdxOps::share_collateral).

#[cfg(feature = "tdx-builder")]
pub mod build;
mod challenge;
mod collateral;
mod error;
mod network;
mod ticket;
mod validator;

pub use {
    challenge::Challenged,
    error::{NetworkTdxError, TdxTicketError},
    mosaik_attest::{
        Refusal as QuoteParseError,
        tdx::{
            Admission, Boot, Claims, Collateral, CollateralStore, Event, EventLog, HostProfile,
            IntoMeasurement, MAX_COLLATERAL, MAX_EVENT_LOG, MAX_FAMILIES, MAX_FIRMWARE, MAX_KERNEL,
            Measurement, Measurements, MeasurementsCriteria, PageOrder, Quote, Requirements, Tdx,
            TrustAnchor, predict_boot, predict_mrtd, verify,
        },
        tsm::Error as QuoteGenerationError,
    },
    network::{NetworkTdxExt, NetworkTdxOps},
    ticket::TdxTicket,
};

use mosaik_primitives::UniqueId;

/// The ticket class for TDX attestation evidence.
pub const TICKET_CLASS: UniqueId = Tdx::CLASS;
