//! The links' metrics.

use {
    super::conn::Conn,
    crate::util::{self, ByReason},
    metrics::Unit,
    mosaik_primitives::{Digest, ShortFmtExt},
};

/// The metrics of one network's links, looked up once.
pub(super) struct Meter {
    pub(super) opened: metrics::Counter,
    pub(super) lost: metrics::Counter,
    pub(super) sockets: metrics::Counter,
    egress: metrics::Counter,
    ingress: metrics::Counter,
    refused: ByReason,
    refused_substreams: ByReason,
}

impl Meter {
    pub(super) fn new(network_id: &Digest) -> Self {
        util::metrics(|| Self::look_up(network_id))
    }

    fn look_up(network_id: &Digest) -> Self {
        let network = network_id.short().to_string();
        let counter = |name: &'static str| metrics::counter!(name, "network" => network.clone());
        Self {
            opened: counter("mosaik.network.connections.opened"),
            lost: counter("mosaik.network.connections.lost"),
            sockets: counter("mosaik.network.sockets.opened"),
            egress: counter("mosaik.network.egress.bytes"),
            ingress: counter("mosaik.network.ingress.bytes"),
            refused: ByReason::new("mosaik.network.connections.refused", network.clone()),
            refused_substreams: ByReason::new("mosaik.network.substreams.refused", network),
        }
    }

    pub(super) fn refused(&self, reason: &'static str) {
        self.refused.count(reason);
    }

    pub(super) fn refused_substream(&self, reason: &'static str) {
        self.refused_substreams.count(reason);
    }

    /// Adds a connection's traffic since the last call to the byte counters.
    pub(super) fn bytes(&self, conn: &Conn) {
        let (sent, received) = conn.take_bytes();
        self.egress.increment(sent);
        self.ingress.increment(received);
    }
}

pub(crate) const COUNTERS: &[(&str, Unit, &str)] = &[
    (
        "mosaik.network.connections.opened",
        Unit::Count,
        "Connections made, by either side",
    ),
    (
        "mosaik.network.connections.refused",
        Unit::Count,
        "Connections refused, or closed for exceeding a limit, by reason",
    ),
    (
        "mosaik.network.connections.lost",
        Unit::Count,
        "Connections ended because the peer was silent",
    ),
    (
        "mosaik.network.sockets.opened",
        Unit::Count,
        "TCP connections over which this node sent a busy sub-stream to a nearby peer",
    ),
    (
        "mosaik.network.substreams.refused",
        Unit::Count,
        "Sub-streams refused at their header, by reason",
    ),
    (
        "mosaik.network.egress.bytes",
        Unit::Bytes,
        "Bytes sent, all protocols",
    ),
    (
        "mosaik.network.ingress.bytes",
        Unit::Bytes,
        "Bytes received, all protocols",
    ),
];
