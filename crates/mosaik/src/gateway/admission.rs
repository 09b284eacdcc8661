//! Applies a gateway's own credentials to its callers. Each function takes a handle from
//! `Network::acting_for`.

use {mosaik_node::Network, mosaik_peers::credentials::Refused};

/// Returns whether the node has credentials without the line `report-only`. A reload can change
/// that.
pub fn enforces_credentials(network: &Network) -> bool {
    network
        .discovery()
        .access()
        .is_some_and(|access| access.enforces())
}

/// Returns whether the node admits the handle's guest. A node with `report-only` credentials always
/// does, and reports the guests that it would have refused.
pub fn admit_guest(network: &Network) -> bool {
    let checked = network
        .discovery()
        .access()
        .zip(network.functions().guest());
    checked.is_none_or(|(access, guest)| access.admit_guest(&guest.entry).is_ok())
}

/// Logs and counts a request that the gateway has refused by itself, if the node has credentials.
pub fn record_refusal(network: &Network, why: &str) {
    if let Some(access) = network.discovery().access()
        && let Some(guest) = network.functions().guest()
    {
        access.record(&guest.entry, &Refused::guest(why));
    }
}
