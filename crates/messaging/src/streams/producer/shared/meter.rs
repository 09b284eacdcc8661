//! [`Meter`]: a producer's metrics.

use mosaik_peers::util::meter;

meter! {
    pub(in crate::streams::producer) struct Meter {
        active: Gauge("mosaik.streams.producers.active", "Producers on this node")[..1],
        consumers: Gauge("mosaik.streams.producer.consumers", "Consumers connected to a producer"),
        accepted: Counter("mosaik.streams.producer.consumers.accepted", "Subscriptions accepted"),
        rejected: Counter("mosaik.streams.producer.consumers.rejected", "Subscriptions refused or terminated, by reason"),
        items: Counter("mosaik.streams.producer.items.sent", "Items sent, counted once per consumer"),
        bytes: Counter("mosaik.streams.producer.bytes.sent", "Bytes of items handed to the transport", Bytes),
        dropped: Counter("mosaik.streams.producer.items.dropped", "Items that a consumer missed"),
        all_items: Counter("mosaik.streams.datums.total", "Items sent and received"),
        all_bytes: Counter("mosaik.streams.bytes.total", "Bytes of items sent and received", Bytes),
    }
}
