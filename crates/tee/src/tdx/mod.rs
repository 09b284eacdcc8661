//! Intel TDX: admits peers that run in a genuine guest with known measurements.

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
