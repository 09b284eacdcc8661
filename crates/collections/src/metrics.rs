//! The collections' metrics.

use {
    mosaik_peers::util::{self, label, meter},
    mosaik_primitives::Digest,
};

meter! {
    pub(super) struct Counters {
        displaced: Counter("mosaik.collections.writes.displaced", "Writes that a merge could not carry over"),
        syncs: Counter("mosaik.collections.syncs.started", "State syncs started by this node"),
    }
}

#[derive(Debug)]
pub(super) struct Metrics {
    pub(super) size: metrics::Gauge,
    pub(super) counters: Counters,
    /// The value of the `group` label.
    pub(super) group: String,
}

impl Metrics {
    pub(super) fn new(size: &'static str, network: &Digest, group: &Digest) -> Self {
        meter! {
            describe Sizes:
            Gauge("mosaik.collections.map.size", "Entries of a map"),
            Gauge("mosaik.collections.vec.size", "Values in a vector"),
            Gauge("mosaik.collections.set.size", "Values in a set"),
            Gauge("mosaik.collections.cell.size", "Whether a cell has a value"),
            Gauge("mosaik.collections.once.size", "Whether a value was written"),
            Gauge("mosaik.collections.lock.size", "Locks that are held"),
            Gauge("mosaik.collections.depq.size", "Entries of a priority queue"),
        }
        let labels = [label("network", network), label("group", group)];
        Self {
            size: util::metrics(|| metrics::gauge!(size, &labels)),
            counters: Counters::new(&labels),
            group: labels[1].1.clone(),
        }
    }
}
