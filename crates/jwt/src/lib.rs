//! JSON Web Tokens (RFC 7519) in compact form (RFC 7515) that admit the holder of a key.
//!
//! A [`Jwt`] is a policy that lists the trusted keys and the required claims. [`Jwt::check`]
//! validates a token against it, and [`sign`] issues tokens. Tokens are public, so a token admits
//! only the peer that it names. The caller must authenticate that peer's key.
//!
//! A key determines its algorithms. Tokens that name another algorithm are rejected, as are unsigned
//! tokens.
//!
//! The crate `jsonwebtoken` serves only as a reference in tests: it reads the clock itself, and lacks
//! the algorithms ES256K and ES512.
//!
//! This crate does no I/O and reads no clock, except that key generation and RSA signing use the
//! operating system's entropy.

mod changes;
mod claims;
mod compact;
mod json;
mod key_set;
mod keys;
mod policy;
mod refusal;
mod revocations;

pub use {
    changes::{Changes, Listener},
    claims::{Claims, Subject},
    compact::{MAX_TOKEN, Unproven, sign},
    key_set::{KeySet, KeySetError, MAX_KEYS},
    keys::{
        EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es256k, Es256kSigningKey, Es384,
        Es384SigningKey, Es512, Es512SigningKey, Hs256, Hs384, Hs512, KeyError, SigningAlgorithm,
        SigningKey, VerifyingAlgorithm, VerifyingKey,
    },
    policy::{Jwt, Leeway},
    refusal::Refusal,
    revocations::{MAX_REVOCATIONS, Revocation, Revocations, RevocationsError, Revoked},
};
