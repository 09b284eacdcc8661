//! The counters and gauges of discovery.

use {
    crate::util::meter,
    mosaik_protocol::catalog::{EntryFault, Refusal},
};

meter! {
    pub(super) struct Metrics {
        catalog_size: Gauge("mosaik.discovery.catalog.size", "Peers in the catalog, this node included"),
        gossip_neighbors: Gauge("mosaik.discovery.gossip.neighbors", "Direct gossip neighbours"),
        syncs: Counter("mosaik.discovery.catalog.syncs", "Catalog synchronisations completed"),
        discovered: Counter("mosaik.discovery.peers.discovered", "Peers that entered the catalog"),
        updated: Counter("mosaik.discovery.peers.updated", "Entries replaced by newer ones"),
        departed: Counter("mosaik.discovery.peers.departed", "Peers that left the catalog"),
        refused: ByReason("mosaik.discovery.refused", "Discovery messages rejected, by reason"),
    }
}

impl Metrics {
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
