//! Verifies quotes of Intel Trust Domain Extensions (TDX) guests.
//!
//! [`verify`] checks the signature chain from a [`Quote`] to the trust anchor, and looks up the
//! processor's security status in its [`Collateral`]. `dcap-qvl` checks the signatures;
//! [`Requirements`] holds the rules for the guest's attributes and the processor's status.
//!
//! [`Tdx`] is the ticket policy, which defines the allowed [`Measurements`]. It takes collateral
//! from a [`CollateralStore`], which prevents rollback to older data.
//!
//! | register | what it measures |
//! |---|---|
//! | MRTD | the firmware, as it was loaded. Not the kernel, and not the program |
//! | RTMR0 | the machine: memory, devices, boot variables |
//! | RTMR1 | the kernel |
//! | RTMR2 | the kernel's command line and the initial file system, so also the program in it |
//! | RTMR3 | whatever the program extends it with |

mod anchor;
mod boot;
mod collateral;
mod event_log;
mod explain;
mod family;
mod firmware;
mod formats;
mod gaps;
mod held;
mod lists;
mod measurement;
mod policy;
mod quote;
mod requirements;
mod signatures;
mod store;
mod verify;

pub use {
    anchor::TrustAnchor,
    boot::{Boot, HostProfile, MAX_KERNEL, predict_boot},
    collateral::{Collateral, MAX_COLLATERAL},
    event_log::{Event, EventLog, MAX_EVENT_LOG},
    family::Family,
    firmware::{MAX_FIRMWARE, PageOrder, predict_mrtd},
    formats::{Answers, MAX_BUNDLE},
    measurement::{IntoMeasurement, Measurement, Measurements, MeasurementsCriteria},
    policy::{Admission, Tdx},
    quote::Quote,
    requirements::Requirements,
    store::{CollateralStore, MAX_FAMILIES},
    verify::{Claims, verify},
};
