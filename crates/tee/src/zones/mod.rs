//! Trust zones: private networks of attested guests, and the corridors between them.

// `trust` follows a zone's newest manifest and validates peers against it. A member's `register` is
// the replicated map with the zone's keys and groups, `custody` hands out and rotates the
// `keyring`, and `orders` executes what the owner asks for. `eviction` refuses members that stay on
// an older manifest.
mod corridor;
mod custody;
mod envelope;
mod eviction;
mod join;
mod keyring;
mod manifest;
mod member;
mod orders;
mod owner;
mod owner_key;
mod register;
mod trust;
mod zone;

pub use {
    corridor::{Corridor, CorridorError},
    join::{JoinBuilder, JoinError},
    manifest::{Grace, Image, MAX_MANIFEST, Manifest, ManifestError, Route, Rules},
    member::Member,
    orders::OrderError,
    owner::{GuestState, GuestStatus, Owner, OwnerError},
    owner_key::{InvalidKey, OwnerKey, OwnerSecret},
    zone::Zone,
};
