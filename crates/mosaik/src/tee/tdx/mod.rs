//! Intel TDX: admits peers that run in a genuine guest with known measurements.
//!
//! [`Tdx`] is the validator. A node in a guest publishes its ticket with
//! [`install_own_ticket`](NetworkTdxOps::install_own_ticket):
//!
//! ```no_run
//! use mosaik::{Network, tdx::{NetworkTdxExt, Tdx}};
//!
//! # async fn example(vault: &Network, [firmware, machine, kernel, files]: [&str; 4]) -> Result<(), Box<dyn std::error::Error>> {
//! // On the admitting node:
//! let policy = Tdx::new().require_mrtd(firmware).require_rtmr0(machine)
//!     .require_rtmr1(kernel).require_rtmr2(files);
//! let secrets = vault.streams().producer::<String>().require_ticket(policy).build()?;
//!
//! // In the guest:
//! let network = Network::builder("vault").open().build().await?;
//! network.tdx().install_own_ticket()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Collateral
//!
//! The admitting node needs Intel's [`Collateral`] for its peers' processors. It fetches it in the
//! background when the first peer of a family arrives, which waits for up to 5 s, and renews it
//! twice a day. A node with a data directory keeps it there. Missing or expiring collateral is
//! logged as a warning.
//!
//! | source | used |
//! |---|---|
//! | Intel's service | by default, under the preset `Internet` only |
//! | a caching service (PCCS) | if `MOSAIK_PCCS_URL` or [`CollateralService::supply`] names one |
//! | files from `mosaik attest collateral` | if [`MOSAIK_TDX_COLLATERAL`](COLLATERAL_ENV) names them |
//! | the program | through [`CollateralStore::add`] |
//! | peers that [share](NetworkTdxOps::share_collateral) theirs | after [`CollateralStore::take_offers`] |

#[cfg(feature = "tdx-builder")]
pub mod build;
mod challenge;
mod error;
mod network;
mod ticket;

pub use {
    challenge::Challenged,
    error::{NetworkTdxError, TdxTicketError},
    mosaik_attest::{
        Refusal as QuoteParseError,
        tdx::{
            Admission, Boot, Claims, Collateral, CollateralStore, Event, EventLog, Family,
            HostProfile, IntoMeasurement, MAX_BUNDLE, MAX_COLLATERAL, MAX_EVENT_LOG, MAX_FAMILIES,
            MAX_FIRMWARE, MAX_KERNEL, Measurement, Measurements, MeasurementsCriteria, PageOrder,
            Quote, Requirements, Tdx, TrustAnchor, predict_boot, predict_mrtd, verify,
        },
        tsm::Error as QuoteGenerationError,
    },
    mosaik_peers::attestation::tdx::{
        service::{CollateralService, FetchError},
        supply::COLLATERAL_ENV,
    },
    network::{NetworkTdxExt, NetworkTdxOps},
    ticket::TdxTicket,
};

use mosaik_primitives::UniqueId;

/// The ticket class for TDX attestation evidence.
pub const TICKET_CLASS: UniqueId = Tdx::CLASS;
