//! Tickets: opaque credentials that peers publish, and the validators that check them.

mod denial;
mod expiration;
pub mod group_key;
mod guard;
mod jwt;
mod pending;
mod policy;
mod pool;
#[doc(hidden)]
mod rechecks;
mod revoked;
mod validator;

/// A duration that can be negative, re-exported from the `chrono` crate.
pub use chrono::Duration;
/// An alias of `chrono::Duration` that does not clash with `std::time::Duration`.
pub use chrono::Duration as ChronoDuration;

pub use validator::judge;
pub use {
    crate::peer::{Ticket, TicketClass},
    denial::Denial,
    expiration::Expiration,
    jwt::JwtTicketBuilder,
    mosaik_jwt::{
        Changes, Claims, EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es256k, Es256kSigningKey,
        Es384, Es384SigningKey, Es512, Es512SigningKey, Hs256, Hs384, Hs512, Jwt, KeyError, KeySet,
        KeySetError, Leeway, MAX_REVOCATIONS, Refusal, Revocation, Revocations, RevocationsError,
        Revoked, SigningAlgorithm, SigningKey, Subject, Unproven, VerifyingAlgorithm, VerifyingKey,
    },
    revoked::NotRevoked,
    validator::{InvalidTicket, TicketValidator},
};
pub use {
    guard::ask,
    policy::{Policy, Require, also_require},
    rechecks::RECHECK_INTERVAL,
};
pub(crate) use {guard::is_met, policy::Verdict, rechecks::Rechecks};
