//! Descriptions of the streams' metrics.

use metrics::Unit;

pub(crate) const COUNTERS: &[(&str, Unit, &str)] = &[
    (
        "mosaik.streams.producer.consumers.accepted",
        Unit::Count,
        "Subscriptions accepted",
    ),
    (
        "mosaik.streams.producer.consumers.rejected",
        Unit::Count,
        "Subscriptions refused or terminated, by reason",
    ),
    (
        "mosaik.streams.producer.items.sent",
        Unit::Count,
        "Items sent, counted once per consumer",
    ),
    (
        "mosaik.streams.producer.items.dropped",
        Unit::Count,
        "Items that a consumer missed",
    ),
    (
        "mosaik.streams.producer.bytes.sent",
        Unit::Bytes,
        "Bytes of items handed to the transport",
    ),
    (
        "mosaik.streams.connections.accepted",
        Unit::Count,
        "Subscriptions of this node's consumers that a producer accepted",
    ),
    (
        "mosaik.streams.connections.rejected",
        Unit::Count,
        "Subscriptions of this node's consumers that a producer refused",
    ),
    (
        "mosaik.streams.consumer.items.received",
        Unit::Count,
        "Items received",
    ),
    (
        "mosaik.streams.consumer.bytes.received",
        Unit::Bytes,
        "Bytes of items received",
    ),
    (
        "mosaik.streams.datums.total",
        Unit::Count,
        "Items sent and received",
    ),
    (
        "mosaik.streams.bytes.total",
        Unit::Bytes,
        "Bytes of items sent and received",
    ),
];

pub(crate) const GAUGES: &[(&str, &str)] = &[
    ("mosaik.streams.producers.active", "Producers on this node"),
    (
        "mosaik.streams.producer.consumers",
        "Consumers connected to a producer",
    ),
    ("mosaik.streams.consumers.active", "Consumers on this node"),
    (
        "mosaik.streams.consumer.producers",
        "Producers a consumer is connected to",
    ),
];
