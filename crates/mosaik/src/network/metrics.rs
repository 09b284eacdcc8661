//! Describes the subsystems' metrics. Their names and labels are part of the public API.

use {
    crate::{
        discovery::metrics as discovery, functions, groups::descriptions as groups,
        streams::descriptions as streams, tickets, transport::links,
    },
    metrics::{Unit, describe_counter, describe_gauge, describe_histogram},
};

/// Registers the metric descriptions. Called whenever a network starts, because a recorder
/// may have been installed since the previous call.
pub(super) fn describe() {
    let with_units = [
        links::COUNTERS,
        discovery::COUNTERS,
        tickets::COUNTERS,
        streams::COUNTERS,
    ];
    for (name, unit, text) in with_units.into_iter().flatten() {
        describe_counter!(*name, *unit, *text);
    }
    for (name, text) in groups::COUNTERS.iter().chain(functions::COUNTERS) {
        describe_counter!(*name, Unit::Count, *text);
    }
    for (name, unit, text) in groups::HISTOGRAMS {
        describe_histogram!(*name, *unit, *text);
    }
    let gauges = [
        discovery::GAUGES,
        streams::GAUGES,
        groups::GAUGES,
        functions::GAUGES,
        super::inspect::gauges::GAUGES,
    ];
    for (name, text) in gauges.into_iter().flatten() {
        describe_gauge!(*name, *text);
    }
}
