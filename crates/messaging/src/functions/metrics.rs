//! The functions' metrics.

use mosaik_peers::util::meter;

meter! {
    pub(super) struct Meter {
        handlers: Gauge("mosaik.functions.handlers.active", "Handlers on this node"),
        accepted: Counter("mosaik.functions.calls.accepted", "Calls started by this node's handlers"),
        completed: Counter("mosaik.functions.calls.completed", "Calls that handlers of this node answered"),
        failed: Counter("mosaik.functions.calls.failed", "Calls that returned an error, panicked or were cancelled"),
        inflight: Gauge("mosaik.functions.calls.inflight", "Calls running on this node"),
        attempts: Counter("mosaik.functions.calls.attempts", "Requests sent by this node's callers, including retries"),
        rejected: ByReason("mosaik.functions.calls.rejected", "Calls that this node refused before anything ran, by reason"),
    }
}
