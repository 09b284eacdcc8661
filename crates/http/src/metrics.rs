//! The metrics `mosaik_http_*`. The node's exporter adds the label `network`.

use {
    crate::{problem::Problem, routes::Route},
    core::time::Duration,
    hyper::StatusCode,
    metrics::{Gauge, counter, gauge, histogram},
};

/// Counts a request whose response is about to begin.
pub(crate) fn answered(route: Option<&Route>, status: StatusCode, time: Duration) {
    let route = route.map_or("none", |it| it.operation);
    counter!("mosaik.http.requests", "route" => route, "status" => status.as_str().to_owned())
        .increment(1);
    histogram!("mosaik.http.request.seconds", "route" => route).record(time);
}

pub(crate) fn failed(problem: &Problem) {
    counter!("mosaik.http.problems", "type" => problem.kind.name()).increment(1);
}

/// Counts towards a gauge until it is dropped.
pub(crate) struct Open(Gauge);

impl Open {
    fn new(gauge: Gauge) -> Self {
        gauge.increment(1);
        Self(gauge)
    }

    pub(crate) fn connection() -> Self {
        Self::new(gauge!("mosaik.http.connections"))
    }

    pub(crate) fn stream() -> Self {
        Self::new(gauge!("mosaik.http.streams"))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
