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

#[cfg(feature = "bench")]
mod bench;
mod revocations;

#[cfg(feature = "tdx")]
pub use crate::tee::tdx::Tdx;
#[cfg(feature = "bench")]
pub use bench::{admitted_of, time_of_known_verdicts};
pub use {
    mosaik_node::renewal::Renewal,
    mosaik_peers::tickets::{
        Changes, ChronoDuration, Claims, Denial, Duration, EdDsa, EdDsaSigningKey, Es256,
        Es256SigningKey, Es256k, Es256kSigningKey, Es384, Es384SigningKey, Es512, Es512SigningKey,
        Expiration, Hs256, Hs384, Hs512, InvalidTicket, Jwt, JwtTicketBuilder, KeyError, KeySet,
        KeySetError, Leeway, MAX_REVOCATIONS, NotRevoked, Refusal, Revocation, Revocations,
        RevocationsError, Revoked, SigningAlgorithm, SigningKey, Subject, Ticket, TicketClass,
        TicketValidator, Unproven, VerifyingAlgorithm, VerifyingKey,
    },
    revocations::{Unreadable, revocations_from_file, revocations_from_set},
};
