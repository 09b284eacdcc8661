//! Tickets: opaque credentials that peers publish, and the validators that check them.
//!
//! A peer publishes its [`Ticket`]s in its discovery entry. Producers, consumers and groups can be
//! given [`TicketValidator`]s. They then admit a peer only if every validator accepts at least one
//! of the peer's tickets of its class. The admission lasts until the first of these acceptances
//! expires.
//!
//! Validators run on dedicated threads. If a validator panics or stalls, the peer is rejected. A
//! [`Denial`] gives the reason for a rejection.
//!
//! Implement your own validator, or use [`Jwt`] for JSON Web Tokens, which [`JwtTicketBuilder`]
//! issues.

mod denial;
mod expiration;
pub(crate) mod group_key;
mod guard;
mod jwt;
mod pending;
mod policy;
mod pool;
mod rechecks;
mod revoked;
mod validator;

#[cfg(feature = "bench")]
pub use crate::ext::bench::{admitted_of, time_of_known_verdicts};
/// A duration that can be negative, re-exported from the `chrono` crate.
pub use chrono::Duration;
/// An alias of `chrono::Duration` that does not clash with `std::time::Duration`.
pub use chrono::Duration as ChronoDuration;
#[cfg(feature = "tdx")]
pub use mosaik_attest::tdx::Tdx;
#[cfg(feature = "zones")]
pub(crate) use validator::judge;
pub use {
    crate::{
        ext::revocations::{Unreadable, revocations_from_file, revocations_from_set},
        network::renewal::Renewal,
        peer::{Ticket, TicketClass},
    },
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
pub(crate) use {
    guard::{ask, is_met},
    policy::{Policy, Require, Verdict, also_require},
    rechecks::{RECHECK_INTERVAL, Rechecks},
};
