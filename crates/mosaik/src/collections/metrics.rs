//! The collections' metrics.

use {
    crate::util,
    metrics::{Counter, Gauge},
    mosaik_primitives::{Digest, ShortFmtExt},
};

const GAUGES: &[(&str, &str)] = &[
    ("mosaik.collections.map.size", "Entries of a map"),
    ("mosaik.collections.vec.size", "Values in a vector"),
    ("mosaik.collections.set.size", "Values in a set"),
    ("mosaik.collections.cell.size", "Whether a cell has a value"),
    (
        "mosaik.collections.once.size",
        "Whether a value was written",
    ),
    ("mosaik.collections.lock.size", "Locks that are held"),
    (
        "mosaik.collections.depq.size",
        "Entries of a priority queue",
    ),
];

const COUNTERS: &[(&str, &str)] = &[
    (
        "mosaik.collections.syncs.started",
        "State syncs started by this node",
    ),
    (
        "mosaik.collections.writes.displaced",
        "Writes that a merge could not carry over",
    ),
];

fn describe() {
    for (name, text) in COUNTERS {
        metrics::describe_counter!(*name, metrics::Unit::Count, *text);
    }
    for (name, text) in GAUGES {
        metrics::describe_gauge!(*name, *text);
    }
}

pub(super) struct Metrics {
    pub(super) size: Gauge,
    pub(super) syncs: Counter,
    pub(super) displaced: Counter,
    /// The value of the `group` label.
    pub(super) group: String,
}

impl core::fmt::Debug for Metrics {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str("Metrics")
    }
}

impl Metrics {
    pub(super) fn new(size: &'static str, network: &Digest, group: &Digest) -> Self {
        let (network, group) = (network.short().to_string(), group.short().to_string());
        util::late::describe_with("collections", describe);
        util::metrics(|| Self {
            size: metrics::gauge!(size, "network" => network.clone(), "group" => group.clone()),
            displaced: metrics::counter!(
                "mosaik.collections.writes.displaced",
                "network" => network.clone(), "group" => group.clone()
            ),
            group: group.clone(),
            syncs: metrics::counter!(
                "mosaik.collections.syncs.started", "network" => network, "group" => group
            ),
        })
    }
}
