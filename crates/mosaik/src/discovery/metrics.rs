//! The counters and gauges of discovery.

use {
    crate::util::{self, ByReason, NetworkId},
    metrics::{Counter, Gauge, Unit, counter, gauge},
    mosaik_primitives::ShortFmtExt,
    mosaik_protocol::catalog::{EntryFault, Refusal},
};

pub(super) struct Metrics {
    refused: ByReason,
    pub(super) catalog_size: Gauge,
    pub(super) gossip_neighbors: Gauge,
    pub(super) syncs: Counter,
    pub(super) discovered: Counter,
    pub(super) updated: Counter,
    pub(super) departed: Counter,
}

impl Metrics {
    pub(super) fn new(network: &NetworkId) -> Self {
        util::metrics(|| Self::look_up(network))
    }

    fn look_up(network: &NetworkId) -> Self {
        let network = network.short().to_string();
        let label = [("network", network.clone())];
        Self {
            catalog_size: gauge!("mosaik.discovery.catalog.size", &label),
            gossip_neighbors: gauge!("mosaik.discovery.gossip.neighbors", &label),
            syncs: counter!("mosaik.discovery.catalog.syncs", &label),
            discovered: counter!("mosaik.discovery.peers.discovered", &label),
            updated: counter!("mosaik.discovery.peers.updated", &label),
            departed: counter!("mosaik.discovery.peers.departed", &label),
            refused: ByReason::new("mosaik.discovery.refused", network),
        }
    }

    pub(super) fn refused(&self, refusal: Refusal) {
        let reason = match refusal {
            Refusal::Message => "malformed",
            Refusal::EntryTooLarge => "oversized",
            Refusal::Entry(EntryFault::NotAdmitted) => "not-admitted",
            Refusal::Entry(_) | Refusal::Signature => "invalid",
            Refusal::FutureDated => "future-dated",
            Refusal::Stale => "stale",
            Refusal::Superseded => "superseded",
            Refusal::Departed => "departed",
            Refusal::CatalogFull => "catalog-full",
            Refusal::Stranger => "stranger",
            Refusal::Unannounced => "unannounced",
            Refusal::NotMine => "not-mine",
            Refusal::OfNoInterest => "of-no-interest",
            _ => "other",
        };
        self.refused.count(reason);
    }

    /// Counts a message dropped because the queue was full.
    pub(super) fn overloaded(&self) {
        self.refused.count("overloaded");
    }

    pub(super) fn violation(&self) {
        self.refused.count("protocol-violation");
    }
}

pub(crate) const COUNTERS: &[(&str, Unit, &str)] = &[
    (
        "mosaik.discovery.refused",
        Unit::Count,
        "Discovery messages rejected, by reason",
    ),
    (
        "mosaik.discovery.catalog.syncs",
        Unit::Count,
        "Catalog synchronisations completed",
    ),
    (
        "mosaik.discovery.peers.discovered",
        Unit::Count,
        "Peers that entered the catalog",
    ),
    (
        "mosaik.discovery.peers.updated",
        Unit::Count,
        "Entries replaced by newer ones",
    ),
    (
        "mosaik.discovery.peers.departed",
        Unit::Count,
        "Peers that left the catalog",
    ),
];

pub(crate) const GAUGES: &[(&str, &str)] = &[
    (
        "mosaik.discovery.catalog.size",
        "Peers in the catalog, this node included",
    ),
    (
        "mosaik.discovery.gossip.neighbors",
        "Direct gossip neighbours",
    ),
];
