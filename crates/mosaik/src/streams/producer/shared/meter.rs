//! [`Meter`]: a producer's metrics.

use crate::util;

pub(in crate::streams::producer) struct Meter {
    /// The number of producers that are open on this node.
    pub(in crate::streams::producer) active: metrics::Gauge,
    pub(in crate::streams::producer) consumers: metrics::Gauge,
    pub(in crate::streams::producer) accepted: metrics::Counter,
    pub(in crate::streams::producer) rejected: metrics::Counter,
    pub(in crate::streams::producer) items: metrics::Counter,
    pub(in crate::streams::producer) bytes: metrics::Counter,
    pub(in crate::streams::producer) dropped: metrics::Counter,
    pub(in crate::streams::producer) all_items: metrics::Counter,
    pub(in crate::streams::producer) all_bytes: metrics::Counter,
}

impl Meter {
    pub(in crate::streams::producer) fn new(labels: &[(&'static str, String); 2]) -> Self {
        util::metrics(|| Self::look_up(labels))
    }

    fn look_up(labels: &[(&'static str, String); 2]) -> Self {
        Self {
            active: metrics::gauge!("mosaik.streams.producers.active", &labels[..1]),
            consumers: metrics::gauge!("mosaik.streams.producer.consumers", labels),
            accepted: metrics::counter!("mosaik.streams.producer.consumers.accepted", labels),
            rejected: metrics::counter!("mosaik.streams.producer.consumers.rejected", labels),
            items: metrics::counter!("mosaik.streams.producer.items.sent", labels),
            bytes: metrics::counter!("mosaik.streams.producer.bytes.sent", labels),
            dropped: metrics::counter!("mosaik.streams.producer.items.dropped", labels),
            all_items: metrics::counter!("mosaik.streams.datums.total", labels),
            all_bytes: metrics::counter!("mosaik.streams.bytes.total", labels),
        }
    }
}
