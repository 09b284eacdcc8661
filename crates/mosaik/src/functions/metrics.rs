//! The functions' metrics.

use {
    crate::util::{self, ByReason},
    metrics::{Counter, Gauge},
    mosaik_primitives::{Digest, ShortFmtExt},
};

/// The metric handles of one node's functions, cached to avoid a registry lookup per call.
pub(super) struct Meter {
    pub(super) handlers: Gauge,
    pub(super) accepted: Counter,
    pub(super) rejected: ByReason,
    pub(super) completed: Counter,
    pub(super) failed: Counter,
    pub(super) inflight: Gauge,
    pub(super) attempts: Counter,
}

impl Meter {
    pub(super) fn new(network_id: &Digest) -> Self {
        util::metrics(|| Self::look_up(network_id))
    }

    fn look_up(network_id: &Digest) -> Self {
        let network = network_id.short().to_string();
        let counter = |name: &'static str| metrics::counter!(name, "network" => network.clone());
        let gauge = |name: &'static str| metrics::gauge!(name, "network" => network.clone());
        Self {
            handlers: gauge("mosaik.functions.handlers.active"),
            accepted: counter("mosaik.functions.calls.accepted"),
            completed: counter("mosaik.functions.calls.completed"),
            failed: counter("mosaik.functions.calls.failed"),
            inflight: gauge("mosaik.functions.calls.inflight"),
            attempts: counter("mosaik.functions.calls.attempts"),
            rejected: ByReason::new("mosaik.functions.calls.rejected", network),
        }
    }
}

pub(crate) const COUNTERS: &[(&str, &str)] = &[
    (
        "mosaik.functions.calls.accepted",
        "Calls started by this node's handlers",
    ),
    (
        "mosaik.functions.calls.rejected",
        "Calls that this node refused before anything ran, by reason",
    ),
    (
        "mosaik.functions.calls.completed",
        "Calls that handlers of this node answered",
    ),
    (
        "mosaik.functions.calls.failed",
        "Calls that returned an error, panicked or were cancelled",
    ),
    (
        "mosaik.functions.calls.attempts",
        "Requests sent by this node's callers, including retries",
    ),
];

pub(crate) const GAUGES: &[(&str, &str)] = &[
    ("mosaik.functions.handlers.active", "Handlers on this node"),
    (
        "mosaik.functions.calls.inflight",
        "Calls running on this node",
    ),
];
