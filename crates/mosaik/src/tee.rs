//! Trusted execution environments: admit only peers whose hardware proves what they run.
//!
//! A peer in a confidential virtual machine publishes a ticket with evidence that its processor has
//! signed. A producer, consumer, group or collection that [requires](crate::tickets) such tickets
//! admits nobody else. `docs/attestation.md` says what this proves and what it does not.
//!
//! | module | hardware | feature |
//! |---|---|---|
//! | [`snp`] | AMD SEV-SNP | `tee` |
//! | [`cca`] | Arm CCA | `tee` |
//! | `tdx` | Intel TDX | `tdx` |
//! | `testing` | none: a vendor in software, for tests and examples | `tee-testing` |

#[cfg(feature = "tee-testing")]
pub use mosaik_tee::testing;
pub use mosaik_tee::{
    Attests, KeyOrigin, MAX_LIFETIME, Machine, Platform, Refusal, Revocable, tsm,
};

pub mod cca {
    //! Arm CCA: admits peers that run in a realm with known measurements, on a known platform.
    //!
    //! [`Cca`] is the validator. A node in a realm publishes its ticket with
    //! [`install_own_ticket`](NetworkCcaOps::install_own_ticket). This code has run on published and
    //! simulated tokens only.

    pub use mosaik_tee::cca::{
        Admission, Cca, Claims, Measurement, NetworkCcaError, NetworkCcaExt, NetworkCcaOps,
        PlatformKey, Token, verify,
    };
}

pub mod snp {
    //! AMD SEV-SNP: admits peers that run in a genuine guest with a known measurement.
    //!
    //! [`Snp`] is the validator. A node in a guest publishes its ticket with
    //! [`install_own_ticket`](NetworkSnpOps::install_own_ticket):
    //!
    //! ```no_run
    //! use mosaik::{Network, tee::snp::{Firmware, NetworkSnpExt, Requirements, RevocationLists, Snp}};
    //!
    //! # async fn example(vault: &Network, measurement: &str, oldest: Firmware, lists: RevocationLists) -> Result<(), Box<dyn std::error::Error>> {
    //! // On the admitting node:
    //! let requirements = Requirements::DEFAULT.require_firmware(oldest);
    //! let policy = Snp::new().allow_measurement(measurement).with_requirements(requirements)
    //!     .with_revocation_lists(lists);
    //! let secrets = vault.streams().producer::<String>().require_ticket(policy).build()?;
    //!
    //! // In the guest:
    //! let network = Network::builder("vault").open().build().await?;
    //! network.snp().install_own_ticket()?;
    //! # Ok(())
    //! # }
    //! ```
    //!
    //! A ticket contains the certificate of the processor's key, which the guest gets from its host or
    //! from AMD's [`KeyService`]. The admitting node fetches nothing, so the program supplies AMD's
    //! [`RevocationLists`].

    pub use mosaik_tee::snp::{
        Admission, Authorities, Claims, Firmware, KeyService, KeyServiceError, MAX_CERTIFICATE,
        NetworkSnpError, NetworkSnpExt, NetworkSnpOps, Product, Report, Requirements,
        RevocationLists, SigningKey, Snp, Statement, Ticket, verify,
    };
}

#[cfg(feature = "tdx")]
pub mod tdx {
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

    pub use mosaik_tee::tdx::{
        Admission, Boot, COLLATERAL_ENV, Challenged, Claims, Collateral, CollateralService,
        CollateralStore, Event, EventLog, Family, FetchError, HostProfile, IntoMeasurement,
        MAX_BUNDLE, MAX_COLLATERAL, MAX_EVENT_LOG, MAX_FAMILIES, MAX_FIRMWARE, MAX_KERNEL,
        Measurement, Measurements, MeasurementsCriteria, NetworkTdxError, NetworkTdxExt,
        NetworkTdxOps, PageOrder, Quote, QuoteGenerationError, QuoteParseError, Requirements,
        TICKET_CLASS, Tdx, TdxTicket, TdxTicketError, TrustAnchor, predict_boot, predict_mrtd,
        verify,
    };

    #[cfg(feature = "tdx-builder")]
    pub mod build {
        //! Builds guest images that run one program, and computes their measurements.
        //!
        //! Build scripts can depend on `mosaik-image` instead, which compiles much faster.

        #[cfg(feature = "tdx-builder-alpine")]
        pub use mosaik_tee::tdx::build::{AlpineBuilder, alpine};
        pub use mosaik_tee::tdx::build::{BuilderOutput, Debian, Error, ImageBuilder, debian};
        #[cfg(feature = "tdx-builder-ubuntu")]
        pub use mosaik_tee::tdx::build::{UbuntuBuilder, ubuntu};
    }
}
