//! The options with which commands present tickets and require them of peers.
//!
//! Programs require tickets for a whole network (`node`), or for one stream, function or collection
//! (`required`). The ids of functions and collections depend on their validators, so a [`Rule`] can
//! express every setting of a `Jwt` validator that is part of its signature.

mod identity;
mod node;
mod presented;
mod required;
mod role;
mod rule;
mod trust;

pub use rule::Rule;
pub(crate) use {
    identity::IdentityArgs,
    mosaik::network::environment::bare_token,
    node::AdmissionArgs,
    presented::refusal,
    required::{CollectionTickets, FunctionTickets, StreamTickets, TopicTickets},
    role::RoleArgs,
    rule::parse_claim,
    trust::Trust,
};

/// The section of `--help` that lists these options.
const HEADING: &str = "Identity and tickets";
