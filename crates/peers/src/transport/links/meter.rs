//! The links' metrics.

use {super::conn::Conn, crate::util::meter};

meter! {
    pub(super) struct Meter {
        opened: Counter("mosaik.network.connections.opened", "Connections made, by either side"),
        lost: Counter("mosaik.network.connections.lost", "Connections ended because the peer was silent"),
        sockets: Counter("mosaik.network.sockets.opened", "TCP connections over which this node sent a busy sub-stream to a nearby peer"),
        egress: Counter("mosaik.network.egress.bytes", "Bytes sent, all protocols", Bytes),
        ingress: Counter("mosaik.network.ingress.bytes", "Bytes received, all protocols", Bytes),
        refused: ByReason("mosaik.network.connections.refused", "Connections refused, or closed for exceeding a limit, by reason"),
        refused_substreams: ByReason("mosaik.network.substreams.refused", "Sub-streams refused at their header, by reason"),
    }
}

impl Meter {
    /// Adds a connection's traffic since the last call to the byte counters.
    pub(super) fn bytes(&self, conn: &Conn) {
        let (sent, received) = conn.take_bytes();
        self.egress.increment(sent);
        self.ingress.increment(received);
    }
}
