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

pub(crate) use {
    identity::IdentityArgs,
    node::AdmissionArgs,
    presented::{bare_token, refusal},
    required::{CollectionTickets, FunctionTickets, StreamTickets},
    role::RoleArgs,
    rule::{Rule, parse_claim},
    trust::Trust,
};

/// The section of `--help` that lists these options.
const HEADING: &str = "Identity and tickets";

/// The variables that a command's child processes must not inherit. They give away this node's
/// secret, and a child could not use that identity while this node runs.
pub(crate) const PRIVATE_VARIABLES: [&str; 3] =
    [identity::SECRET_ENV, identity::FILE_ENV, node::TICKET_ENV];

/// Returns an environment variable, unless it is unset or empty.
fn variable(name: &str) -> Option<std::ffi::OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}
